package imapserver_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// deliveries notes whether the last appended message was a delivery.
type deliveries struct {
	mailstore.Store
	last atomic.Bool
}

func (d *deliveries) Append(ctx context.Context, box mailbox.ID, list []mailstore.Incoming) (mailstore.Appended, error) {
	d.last.Store(list[0].Delivery)
	return d.Store.Append(ctx, box, list)
}

// TestFilterDelivers: only the APPEND of a filter's administrator is a delivery, so a migration by
// another administrator makes no notices.
func TestFilterDelivers(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	store := &deliveries{Store: h.store}
	h.options.Store, h.options.Filters = store, []string{"sieve", "Filter@example.org", "alice"}
	login := h.shaped()
	for agent, want := range map[string]bool{"sieve@example.org": true, "filter@example.org": true, "filter@example.net": false, "root": false, "": false} {
		c := login(func(l *auth.Login) {
			if agent == "" {
				return
			}
			admin, err := h.store.AddUser(t.Context(), mailbox.User{Name: agent, Admin: true}, nil)
			if err != nil {
				t.Error(err)
			}
			l.Agent = &auth.Agent{Name: admin.Name, Account: admin.Account}
		})
		c.ok("APPEND INBOX {4+}\r\nText")
		if store.last.Load() != want {
			t.Errorf("%q: want delivery = %v", agent, want)
		}
	}
}
