package upstream

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// A mirrorSource is the changeSource of a mailbox whose server does not number changes. The
// mailbox's watcher numbers them in a mirror, so the mailbox can be read only while it is watched.
type mirrorSource struct {
	store *Store
	box   *box
}

// snapshot implements changeSource. A tracker may replace data of another epoch by the snapshot, and
// epochs do not show which data are newer. So the snapshot must not be older than the call.
func (o *mirrorSource) snapshot(ctx context.Context, client *clientSelect) (*mailstore.Snapshot, error) {
	read := o.resynced
	if client != nil && client.opening != nil && client.opening.lists {
		read = o.listed // the listing has begun with the client's command, or later
	}
	m, err := read(ctx, "read mailbox")
	if err != nil {
		return nil, err
	}
	s := m.Snapshot()
	s.Name = toLocalName(o.box.name, o.box.session.delimiter)
	return s, nil
}

// changesSince implements changeSource.
func (o *mirrorSource) changesSince(ctx context.Context, since mailbox.ModSeq, _ *clientSelect) (*mailbox.Change, bool, error) {
	m, err := o.listed(ctx, "read changes")
	if err != nil {
		return nil, false, err
	}
	change, ok := m.ChangesSince(since)
	return change, ok, nil
}

// page implements changeSource.
func (o *mirrorSource) page(ctx context.Context, uids imap.UIDSet, limit int, p *mailstore.Page) error {
	m, err := o.listed(ctx, "read flags")
	if err != nil {
		return err
	}
	*p = mailstore.Page{Rows: p.Rows[:0]}
	m.Page(uids, limit, p)
	if p.Newer {
		o.box.resync(ctx, nil) // so that changesSince has these flags too
	}
	return nil
}

// listed returns the mirror, and waits until the watcher has listed the mailbox.
func (o *mirrorSource) listed(ctx context.Context, op string) (*mirror.Mirror, error) {
	if _, m := o.box.mirror(); m != nil && m.ModSeq() > 0 {
		return m, nil
	}
	return o.resynced(ctx, op)
}

// resynced returns the mirror after a resync.
func (o *mirrorSource) resynced(ctx context.Context, op string) (*mirror.Mirror, error) {
	w, m := o.box.mirror()
	err := errStopped
	if w != nil {
		tracing.AskServer(ctx)
		err = connpool.WaitWhileBusy(ctx, func(time.Time) error {
			_, _, err := w.requestResync(ctx, nil)
			return err
		})
	}
	switch {
	case err == nil:
		return m, nil
	case !o.store.isCurrent(o.box):
		return nil, errNoBox(op)
	}
	return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err}
}

// newSyncer implements changeSource. Each syncer has a new mirror, and so a new epoch.
func (o *mirrorSource) newSyncer() syncer { return newMirrorSyncer(o.box, o.store.cache) }

func newMirrorSyncer(b *box, c *cache) *mirrorSyncer {
	m := mirror.New(mirror.Options{
		Mailbox:     b.ID,
		Account:     b.Account,
		UIDValidity: b.uidValidity,
		Start:       mailbox.ModSeq(time.Now().UnixMicro()),
		HasLabels:   b.session.can(capGmail),
	})
	return &mirrorSyncer{box: b, m: m, cache: c}
}

// mirror returns the mailbox's watcher and mirror, or nil if the session does not watch it.
func (b *box) mirror() (*mailboxWatcher, *mirror.Mirror) {
	if w := b.currentWatcher(); w != nil {
		if f, ok := w.syncer.(*mirrorSyncer); ok {
			return w, f.m
		}
	}
	return nil, nil
}

// mirrorLacks reports whether the session watches the mailbox, and the mirror shows another state than the
// server's STATUS.
func (b *box) mirrorLacks(st *imapclient.StatusData) bool {
	_, m := b.mirror()
	return m != nil && m.Lacks(st)
}
