package node

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// A server or a subcommand waits for the lock of the data directory, since another process may have
// it for a short time: a subcommand, or a server that starts or stops.
const (
	LockTimeout = 10 * time.Second
	LockRetry   = 50 * time.Millisecond
)

// awaitLock repeats open while another process has the data directory, for up to LockTimeout. It does
// not wait for a server that answers on the control socket.
func awaitLock(ctx context.Context, log zerolog.Logger, socket string, open func() (localStore, error)) (localStore, error) {
	store, err := open()
	if mailbox.KindOf(err) != mailbox.InUse {
		return store, err
	}
	waiting, cancel := context.WithTimeout(ctx, LockTimeout)
	defer cancel()
	if serverAnswers(waiting, socket) {
		return nil, err
	}
	log.Info().Msg("waiting for another process to close the data directory")
	for mailbox.KindOf(err) == mailbox.InUse && pause.Sleep(waiting, LockRetry) == nil {
		store, err = open()
	}
	return store, err
}

func serverAnswers(ctx context.Context, socket string) bool {
	client, err := admin.Dial(ctx, socket)
	if err != nil {
		return false
	}
	_ = client.Close() // nothing was sent
	return true
}
