package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// reloadRequests passes the requests of "imapd reload" to Server.Run, which also gets SIGHUP. So
// reloads overlap neither with each other nor with a stop.
type reloadRequests struct {
	queue  chan chan<- admin.ReloadResult // each request is the channel for its result
	closed chan struct{}
	close  func() // refuses all waiting and later requests
}

func newReloadRequests() *reloadRequests {
	closed := make(chan struct{})
	return &reloadRequests{
		queue:  make(chan chan<- admin.ReloadResult),
		closed: closed,
		close:  sync.OnceFunc(func() { close(closed) }),
	}
}

// Reload implements admin.Reloader.
func (r *reloadRequests) Reload(ctx context.Context) (admin.ReloadResult, error) {
	result := make(chan admin.ReloadResult, 1)
	select {
	case r.queue <- result:
		return <-result, nil
	case <-r.closed:
		return admin.ReloadResult{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "reload", Text: "the server is stopping"}
	case <-ctx.Done():
		return admin.ReloadResult{}, context.Cause(ctx)
	}
}

// reloadResult describes the last reload.
func (s *Server) reloadResult() admin.ReloadResult {
	last := s.status.lastReload()
	return admin.ReloadResult{Error: last.Error, NeedRestart: last.NeedRestart, Warnings: s.secrets.failures()}
}

// failures describes the new secrets that do not work.
func (h *secretHolders) failures() (list []string) {
	h.mu.Lock()
	outcomes := h.outcomes
	h.mu.Unlock()
	for _, table := range slices.Sorted(maps.Keys(outcomes)) {
		err := outcomes[table]()
		if err != nil {
			list = append(list, fmt.Sprintf("the new secret of %s does not work, so the old one stays in use: %v", table, err))
		}
	}
	return list
}
