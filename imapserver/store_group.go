package imapserver

import (
	"cmp"
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/proxy/clientcommand"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A storeGroup has the flag updates that go to the store together: chunks of one STORE, or the commands of a
// batch. One Change may have the effects of several, so only the group knows whether it has any of others.
type storeGroup struct {
	conn    *conn
	chunks  []storeChunk
	results []mailstore.Result[mailstore.Flagged] // for the first chunks

	before     []tracker.FlagRow // see isOnlyEffect
	foreign    imap.UIDSet       // changed by others, so that the client may have other flags than those of before
	changed    imap.UIDSet       // by all Changes of the results
	modSeq     mailbox.ModSeq    // of the latest of them
	lacksFlags bool              // a Change does not have the exact flags and mod-sequences
	rows       []tracker.FlagRow // see readRows
}

// A storeChunk is a part of a STORE's messages. No two chunks of a group have the same message.
type storeChunk struct {
	storer *storer
	uids   imap.UIDSet
	stored imap.UIDSet // the messages for which the client has got its responses
}

func (chunk *storeChunk) request() mailstore.StoreRequest {
	s := chunk.storer
	return mailstore.StoreRequest{UIDs: s.spans(s.which.named, chunk.uids), Update: s.update}
}

func (g *storeGroup) add(s *storer, uids imap.UIDSet) {
	g.chunks = append(g.chunks, storeChunk{storer: s, uids: uids})
}

// send updates the first chunks, and returns their number. to may be nil.
func (g *storeGroup) send(ctx context.Context, to mailstore.Batcher) int {
	c := g.conn
	c.session.view.BeginStore()
	g.readEarlierFlags(ctx)
	if to == nil {
		request := g.chunks[0].request()
		done, err := c.srv.opts.Store.UpdateFlags(ctx, c.session.box, request.UIDs, request.Update)
		g.results = []mailstore.Result[mailstore.Flagged]{{Value: done, Err: err}}
	} else {
		requests := make([]mailstore.StoreRequest, len(g.chunks))
		for i := range g.chunks {
			requests[i] = g.chunks[i].request()
		}
		g.results = to.StoreAll(ctx, c.session.box, requests)
	}
	g.chunks = g.chunks[:len(g.results)]
	return len(g.results)
}

// readEarlierFlags sets g.before for the silent updates. That is worth a round trip only for a client with
// CONDSTORE, which would otherwise always get an echo.
func (g *storeGroup) readEarlierFlags(ctx context.Context) {
	var uids imap.UIDSet
	for _, chunk := range g.chunks {
		if chunk.storer.mayHide() {
			uids = append(uids, chunk.uids...)
		}
	}
	if len(uids) == 0 {
		return
	}
	uids = uidset.Merge(uids)
	c := g.conn
	if c.loadsFlags() && !c.sendsModSeq() {
		g.before = c.session.view.CachedFlags(uids)
	} else {
		g.before, _ = c.session.view.Flags(clientcommand.Without(ctx), uids, nil) // without them, there may be an echo
	}
	g.foreign = c.session.view.UntoldFlags()
}

// respond writes the responses for the chunk with this index. It must be called in the order of the chunks.
func (g *storeGroup) respond(i int) error {
	if i == 0 {
		g.reachChanges()
	}
	err := g.writeChunk(&g.chunks[i], g.results[i])
	if i == len(g.chunks)-1 {
		g.suppressEchoes()
		g.deriveFlags()
	}
	if err != nil { // after NO the client must learn which flags have changed
		g.conn.session.view.TellAgain(g.chunks[i].storer.suppressed)
		g.conn.session.derived = nil
	}
	return err
}

// reachChanges brings the view up to the effects of all chunks.
func (g *storeGroup) reachChanges() {
	c := g.conn
	for _, result := range g.results {
		change := result.Value.Change
		g.lacksFlags = g.lacksFlags || change == nil || change.Truncated || change.Merged
		if result.Err != nil || change == nil || c.session.behind {
			continue
		}
		c.reachWritten(change)
		g.changed = append(g.changed, changedBy(change)...)
		g.modSeq = max(g.modSeq, change.ModSeq)
	}
	g.changed = uidset.Merge(g.changed)
}

func (g *storeGroup) writeChunk(chunk *storeChunk, result mailstore.Result[mailstore.Flagged]) error {
	if result.Err != nil {
		return result.Err
	}
	s := chunk.storer
	done := result.Value
	s.modified.AddSet(uidset.Intersect(done.Modified, chunk.uids))
	if s.session.behind {
		return nil // the view has the old flags; the new ones are reported later
	}
	stored := uidset.Subtract(chunk.uids, done.Modified)
	changed := uidset.Intersect(g.changed, chunk.uids)
	gone, err := s.writeStored(g, stored, changed)
	if isFatal(err) {
		return err
	}
	if err != nil {
		s.fallBehind(err)
		return nil
	}
	s.missed = s.missed || gone
	if done.Change != nil && s.mayHide() {
		g.foreign.AddSet(s.writeUndone(uidset.Subtract(stored, changed)))
	}
	chunk.stored = stored
	return nil
}

// readRows is conn.readFlags. If the backend may have to be asked, it reads the flags of all chunks at once.
func (g *storeGroup) readRows(uids imap.UIDSet) error {
	c := g.conn
	if len(g.chunks) == 1 || !g.lacksFlags {
		return c.readFlags(uids)
	}
	if g.rows == nil {
		var all imap.UIDSet
		for _, chunk := range g.chunks {
			all = append(all, chunk.uids...)
		}
		if err := c.readFlags(uidset.Merge(all)); err != nil {
			return err
		}
		g.rows = slices.Clone(c.rows)
	}
	c.rows = appendRowsOf(c.rows[:0], g.rows, uids)
	return nil
}

// suppressEchoes keeps the view from reporting the Changes whose flags the client knows.
func (g *storeGroup) suppressEchoes() {
	if g.conn.session.behind {
		return
	}
	for i, result := range g.results {
		change := result.Value.Change
		if change == nil {
			continue
		}
		isSuppressed := g.conn.session.suppressEcho(change, g.knownToClient(change))
		if s := g.chunks[i].storer; isSuppressed && s.suppressed == 0 {
			s.suppressed = change.ModSeq
		}
	}
}

// deriveFlags adds to session.derived. It covers the Changes that cannot be suppressed as a whole: those with
// the flags of others, and those that the mailbox's watcher has found while the command ran.
func (g *storeGroup) deriveFlags() {
	session := g.conn.session
	if len(g.before) == 0 || !session.view.HasNews() {
		return
	}
	for _, chunk := range g.chunks {
		update := chunk.storer.update
		for _, earlier := range appendRowsOf(nil, g.before, uidset.Subtract(chunk.stored, g.foreign)) {
			row := tracker.FlagRow{UID: earlier.UID, Flags: semantics.Apply(earlier.Flags, update.Op, update.Flags)}
			if g.changed.Contains(row.UID) {
				row.ModSeq = g.modSeq
			}
			session.derived = append(session.derived, row)
		}
	}
	slices.SortFunc(session.derived, func(a, b tracker.FlagRow) int { return cmp.Compare(a.UID, b.UID) })
}

// knownToClient returns the messages whose flags in a Change the client has got, or can derive.
func (g *storeGroup) knownToClient(change *mailbox.Change) (known imap.UIDSet) {
	for _, chunk := range g.chunks {
		s := chunk.storer
		if !s.mayHide() || s.isOnlyEffect(change, chunk.stored, g.before, s.update) {
			known = append(known, chunk.stored...)
		}
	}
	return uidset.Merge(known)
}
