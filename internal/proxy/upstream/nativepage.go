package upstream

import (
	"cmp"
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// maxSpan limits the UIDs that are fetched without a SEARCH for the existing messages. A FETCH of
// more UIDs could return many messages for which the page has no room.
const maxSpan = 1 << 16

// page implements changeSource.
func (n *nativeSource) page(ctx context.Context, uids imap.UIDSet, limit int, p *mailstore.Page) error {
	err := n.box.session.Run(ctx, n.box.want(true).need(), func(c *imapclient.Conn) error { return n.readPage(ctx, c, uids, limit, p) })
	return n.box.fault(n.host, "read flags", err)
}

// readPage fills p with the flags of the messages in uids. The page has the mod-sequence that
// EXAMINE reported before the FETCH. Some flags may be newer, and the next Change contains them
// again. The page must not have a higher mod-sequence, even if a row has one: Dovecot reports new
// flags of known messages while it still hides a message that arrived before.
//
// Unless c is up to date, readPage selects the mailbox again. A NOOP in the same write would not be
// enough, because Dovecot looks for new messages only after the next command.
func (n *nativeSource) readPage(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, limit int, p *mailstore.Page) error {
	*p = mailstore.Page{Rows: p.Rows[:0]}
	s := &imapclient.Select{Mailbox: n.box.name, ReadOnly: !isWritable(c, n.box.name)}
	before := []imapclient.Command{s}
	known := c.ModSeq()
	upToDate := len(uids) > 0 && n.isUpToDate(c)
	if upToDate {
		before = nil
	}
	for piece := range imapclient.Pieces(uids, maxSet) {
		if len(p.Rows) == limit {
			p.More = true
			break
		}
		if uidset.Count(piece) > maxSpan {
			live := imapclient.Search{Key: imapwire.SearchSet{Set: piece}}
			if err := c.Do(ctx, append(before, &live)...); err != nil {
				return err
			}
			before = nil
			var wanted imap.UIDSet
			wanted, p.More = first(live.UIDs, limit-len(p.Rows))
			piece = uidset.Join(wanted, piece)
		}
		expected := min(uidset.Count(piece), c.Exists(), maxSpan)
		p.Rows = slices.Grow(p.Rows, min(int(expected), limit-len(p.Rows)))
		if err := n.fetch(ctx, c, piece, p, before); err != nil {
			return err
		}
		before = nil
		if len(p.Rows) > limit {
			p.Rows, p.More = p.Rows[:limit], true
		}
		if p.More {
			break
		}
	}
	if before != nil {
		return nil // there was nothing to read
	}
	p.ModSeq = known
	if !upToDate {
		// The page has its own mod-sequence, so it may be older than the latest state that this node
		// knows. The caller decides whether the page is recent enough.
		if err := n.check(s); err != nil {
			return err
		}
		p.ModSeq = s.HighestModSeq
	}
	for i := range p.Rows {
		p.Newer = p.Newer || p.Rows[i].ModSeq > p.ModSeq
		// A client assumes that it knows all changes up to the highest MODSEQ that it has received
		// (RFC 7162 §3.1).
		p.Rows[i].ModSeq = min(p.Rows[i].ModSeq, p.ModSeq)
	}
	return nil
}

// isUpToDate reports whether c has the mailbox selected, and has reported all changes that this session
// knows. SELECT can cost the server a scan of the whole mailbox, too much for each page of its flags.
func (n *nativeSource) isUpToDate(c *imapclient.Conn) bool {
	w := n.box.currentWatcher()
	at := c.ModSeq()
	want := n.box.want(true)
	if w == nil || at == 0 || !want.suits(c.Selected()) {
		return false
	}
	return at >= max(n.at().modseq, w.syncer.at().modseq)
}

// fetch appends the existing messages of uids to p.
func (n *nativeSource) fetch(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, p *mailstore.Page, before []imapclient.Command) error {
	if len(uids) == 0 {
		return c.Do(ctx, before...)
	}
	// The rows arrive in the page's spare capacity. The last loop moves them only towards the front.
	rows := p.Rows[len(p.Rows):]
	m := c.Fetch(ctx, imapclient.Fetch{UIDs: uids, Items: "UID FLAGS MODSEQ"}, before...)
	for m.Next() {
		if r := m.Row(); r.UID > 0 && r.HasFlags {
			rows = append(rows, mailstore.Row{UID: r.UID, ModSeq: r.ModSeq, Flags: r.Flags})
		}
		if len(rows) > 2*maxSpan || !m.Keep() {
			c.Close()
			return &imapclient.ProtocolError{Msg: "more messages than were asked for, or more keywords than there is memory for"}
		}
	}
	gaps, err := closeListing(m)
	if gaps && err == nil {
		rows, err = completeRows(ctx, c, uids, rows, m.Err)
	}
	if err != nil {
		return err
	}
	slices.SortStableFunc(rows, func(a, b mailstore.Row) int { return cmp.Compare(a.UID, b.UID) })
	for i, r := range rows {
		for len(uids) > 0 && uids[0].Stop < r.UID {
			uids = uids[1:]
		}
		last := i+1 == len(rows) || rows[i+1].UID != r.UID // only the last row of a message is used
		if last && len(uids) > 0 && uids[0].Start <= r.UID {
			p.Rows = append(p.Rows, r)
		}
	}
	return nil
}

// first returns the first n UIDs of a set without "*", and whether there are more. n must be
// positive.
func first(set imap.UIDSet, n int) (imap.UIDSet, bool) {
	if int(uidset.Count(set)) > n {
		for some := range uidset.Chunks(set, uint32(n)) {
			return some, true
		}
	}
	return set, false
}
