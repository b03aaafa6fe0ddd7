package upstream

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// A backend implements mailstore.Backend for the clients of one session.
type backend struct {
	remote
	*fetcher
	*searcher
	accountReceiver
}

// A remote has the methods of a backend that concern mailboxes.
type remote struct {
	store   *Store
	id      mailbox.AccountID
	client  mailbox.Credential
	session *session // nil if the session had ended when the remote was made
}

// newRemote returns the remote for the clients with a credential. If that is nil, its requests fail.
func (s *Store) newRemote(account mailbox.AccountID, credential mailbox.Credential) remote {
	return remote{store: s, id: account, client: credential, session: s.sessionOf(credential, account)}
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

// CachedMailbox implements mailstore.Backend.
func (r remote) CachedMailbox(name string, writes bool) (mailstore.Info, bool) {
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

// PermanentFlags implements mailstore.Backend.
func (r remote) PermanentFlags(id mailbox.ID) (permanent []imap.Flag, readOnly bool) {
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

// Clients returns the number of the session's clients.
func (r remote) Clients() int {
	if r.session == nil {
		return 0
	}
	return r.session.Clients()
}

// PollSelected implements mailstore.Backend.
func (r remote) PollSelected(ctx context.Context, id mailbox.ID) *mailbox.Change {
	b, err := r.store.box(r.context(ctx), id, "read changes")
	if err != nil {
		return nil
	}
	return b.resync(ctx, nil)
}

// Poll implements mailstore.Backend. A client's NOOP must show what a direct NOOP would show. So the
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
