package upstream

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A clientSelect is one SELECT or EXAMINE of a client, on its way through Find and a tracker. It implements
// mailstore.Selection. Only the client's goroutine uses it.
type clientSelect struct {
	remote  remote
	writes  bool     // SELECT, not EXAMINE
	opening *opening // nil until the server has answered
	foundIn *box     // by Find, until a tracker has taken the answer
}

// BeginSelect implements mailstore.Backend.
func (r remote) BeginSelect(writes bool) mailstore.Selection {
	return &clientSelect{remote: r, writes: writes}
}

func (client *clientSelect) Find(ctx context.Context, name string) (mailstore.Info, error) {
	r := client.remote
	o := opening{client: client}
	o.sel.ReadOnly = !client.writes
	return r.store.lookupByOpening(r.context(ctx), r.id, name, &o)
}

func (client *clientSelect) Snapshot(ctx context.Context, id mailbox.ID) (*mailstore.Snapshot, error) {
	return client.remote.store.snapshot(ctx, id, client)
}

func (client *clientSelect) ChangesSince(ctx context.Context, id mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	return client.remote.store.changesSince(ctx, id, since, client)
}

func (client *clientSelect) FirstUnseen() (number, messages uint32) {
	if client.opening == nil {
		return 0, 0
	}
	return client.opening.sel.FirstUnseen, client.opening.sel.Exists
}

// take returns the opening with which Find has found b, once. client may be nil.
func (client *clientSelect) take(b *box) *opening {
	if client == nil || client.foundIn != b {
		return nil
	}
	client.foundIn = nil
	return client.opening
}
