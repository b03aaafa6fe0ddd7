package imapclient_test

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/network/park"
	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// withLockedInbox returns a connection that has selected INBOX, and another Holder with its lock.
func withLockedInbox(t *testing.T) (i *idling, other *courier.Holder) {
	i = &idling{T: t, result: make(chan error, 1)}
	i.connect(imapclient.Plain)
	var locks courier.Locks
	i.conn.Locks = locks.NewHolder("ada")
	i.say("s1 OK selected\r\n")
	i.must(i.conn.Do(t.Context(), &imapclient.Select{Mailbox: "INBOX"}))
	_, err := i.lines.ReadString('\n')
	i.must(err)
	other = locks.NewHolder("ada")
	i.lockInbox(other)
	return i, other
}

func (i *idling) lockInbox(h *courier.Holder) {
	i.Helper()
	ctx, cancel := context.WithTimeout(i.Context(), testTimeout)
	defer cancel()
	i.must(h.Lock(ctx, []string{"INBOX"}))
}

func TestIdleLocksOnlyAtStartAndEnd(t *testing.T) {
	for _, parked := range []bool{true, false} {
		lot := park.NewLot(0)
		t.Cleanup(func() { lot.Close() })
		i, other := withLockedInbox(t)
		until, stop := context.WithCancel(t.Context())
		if parked {
			i.conn.StartIdle(t.Context(), until, lot, nil, func(err error) { i.result <- err })
		} else {
			go func() { i.result <- i.conn.Idle(t.Context(), until) }()
		}
		testwait.Until(t, "IDLE waits", i.conn.Locks.Waits)
		other.Unlock()
		i.hear("s2 IDLE")
		i.say("+ idling\r\n")

		i.lockInbox(other)
		stop()
		testwait.Until(t, "DONE waits", i.conn.Locks.Waits)
		other.Unlock()
		i.hear("DONE")
		i.say("s2 OK done\r\n")
		i.must(<-i.result)
		i.lockInbox(other)
	}
}

func TestCloseEndsWaitForLock(t *testing.T) {
	i, _ := withLockedInbox(t)
	go func() { i.result <- i.conn.Do(t.Context(), &imapclient.Noop{}) }()
	testwait.Until(t, "NOOP waits", i.conn.Locks.Waits)
	i.conn.Close()
	if err := <-i.result; !errors.Is(err, imapclient.ErrClosed) {
		t.Errorf("got %v, want %v", err, imapclient.ErrClosed)
	}
}
