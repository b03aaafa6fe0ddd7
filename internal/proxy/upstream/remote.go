package upstream

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/contract"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// A remote implements contract.Mailboxes for the clients of one session.
type remote struct {
	store   *Store
	id      mailbox.AccountID
	client  mailbox.Credential
	session *session // nil if the session had ended when For was called
}

// A changed signature must not compile, because imapserver would silently use a fallback.
var (
	_ mailstore.CredentialScoped = remote{}
	_ contract.Mailboxes         = remote{}
	_ contract.Batcher           = remote{}
	_ contract.Messages          = (*fetcher)(nil)
	_ contract.Answer            = (*fetchAnswer)(nil)
	_ contract.Passer            = (*Store)(nil)
)

// For implements mailstore.CredentialScoped.
func (r remote) For(credential mailbox.Credential) mailstore.Remote {
	r.client, r.session = credential, r.store.sessionOf(credential, r.id)
	return r
}

// context binds ctx to the session.
func (r remote) context(ctx context.Context) context.Context {
	return mailbox.WithCredential(ctx, r.client)
}

// TrackedID returns the ID under which a tracker must open a mailbox for the session's clients.
func (r remote) TrackedID(id mailbox.ID) mailbox.ID {
	if r.session == nil {
		return mailbox.ID{}
	}
	return r.session.trackedID(id)
}

// Owner implements mailstore.Owned. TrackedID and ContentKey already keep the owners of a name apart.
func (remote) Owner() uint64 { return 0 }

// Known implements mailstore.Remote.
func (r remote) Known(name string, writes bool) (mailstore.Info, bool) {
	if r.session == nil || mailbox.CheckName(name) != nil {
		return mailstore.Info{}, false
	}
	r.store.mu.Lock()
	b := r.session.boxes[r.session.serverName(name)]
	r.store.mu.Unlock()
	if b == nil {
		return mailstore.Info{}, false
	}
	if writes {
		b.writes.Store(true)
	}
	return r.session.info(b, b.status.Load()), true
}

// Names implements mailstore.Remote.
func (r remote) Names(ctx context.Context) ([]mailstore.Info, error) {
	return r.store.Names(r.context(ctx), r.id)
}

// Find implements mailstore.Remote.
func (r remote) Find(ctx context.Context, name string, writes bool) (mailstore.Info, error) {
	var o opening
	o.sel.ReadOnly = !writes
	return r.store.lookupByOpening(r.context(ctx), r.id, name, &o)
}

// ForwardsSelect implements contract.Mailboxes.
func (remote) ForwardsSelect() bool { return true }

// BeginSelect returns the context for the calls that serve one SELECT or EXAMINE of a client. The server
// then gets this command once.
func (remote) BeginSelect(ctx context.Context, writes bool) context.Context {
	return context.WithValue(ctx, clientSelectKey{}, &clientSelect{writes: writes})
}

// FirstUnseen returns the server's UNSEEN for the command of BeginSelect, and the number of messages
// that it refers to. number is 0 if the server has not sent it.
func (remote) FirstUnseen(ctx context.Context) (number, messages uint32) {
	client := clientSelectOf(ctx)
	if client == nil || client.opening == nil {
		return 0, 0
	}
	return client.opening.sel.FirstUnseen, client.opening.sel.Exists
}

// Answer implements mailstore.Remote.
func (r remote) Answer(id mailbox.ID) (permanent []imap.Flag, readOnly bool) {
	b, err := r.store.box(r.context(context.Background()), id, "select mailbox")
	if err != nil {
		return nil, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rights == nil {
		return nil, false
	}
	return b.rights.permanent, b.rights.readOnly
}

// Parallel implements mailstore.Remote.
func (r remote) Parallel() bool { return r.session != nil && r.session.Parallel() }

// Clients returns the number of the session's clients.
func (r remote) Clients() int {
	if r.session == nil {
		return 0
	}
	return r.session.Clients()
}

// Look implements mailstore.Remote.
func (r remote) Look(ctx context.Context, id mailbox.ID) *mailbox.Change {
	b, err := r.store.box(r.context(ctx), id, "read changes")
	if err != nil {
		return nil
	}
	return b.resync(ctx, nil)
}

// Poll implements mailstore.Poller. A client's NOOP must show what a direct NOOP would show. So the
// mailbox's watcher sends NOOP itself, and publishes the reported changes before the client gets its
// answer.
func (r remote) Poll(ctx context.Context, id mailbox.ID) (*mailbox.Change, error) {
	const op = "poll mailbox"
	b, err := r.store.box(r.context(ctx), id, op)
	if err != nil {
		return nil, err
	}
	w := b.currentWatcher()
	if w == nil {
		return nil, unavailable(errStopped)
	}
	tracing.AskServer(ctx)
	var at progress
	err = connpool.WaitWhileBusy(ctx, func(time.Time) (err error) {
		at, err = w.requestPoll(ctx)
		return err
	})
	switch {
	case err == nil:
		return b.progressChange(at), nil
	case !r.store.isCurrent(b):
		return nil, errNoBox(op)
	}
	return nil, err
}

// IsPolled reports whether this node learns of a mailbox's changes only by polling.
func (r remote) IsPolled(ctx context.Context, id mailbox.ID) bool {
	b, err := r.store.box(r.context(ctx), id, "poll mailbox")
	return err == nil && (!b.session.idles() || b.isPolled())
}

// Size returns the octets of a mailbox's messages. For that, a server may have to read them all.
func (r remote) Size(ctx context.Context, id mailbox.ID) (int64, error) {
	const op = "find size of mailbox"
	ctx = r.context(ctx)
	b, err := r.store.box(ctx, id, op)
	if err != nil {
		return 0, err
	}
	var st imapclient.Status
	err = b.session.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error {
		st = imapclient.Status{Mailbox: b.name, Items: imapclient.StatusSize}
		return c.Do(ctx, append(r.store.beforeStatus(ctx, b.session, c, b.name), &st)...)
	})
	return st.Data.Size, boxFault(op, b.name, err)
}
