package upstream

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// There are two ways to ask for the changes since a mod-sequence. SELECT always works (RFC 7162
// §3.2.5). FETCH (§3.2.6) is much cheaper for a large mailbox, but does not return the mailbox's
// mod-sequence. So it is used if the server has reported that already.

// near is the longest round trip to a server for which it is worth while to ask twice, with commands
// that cost the server little.
const near = 5 * time.Millisecond

// changesSince implements changeSource.
func (n *nativeSource) changesSince(ctx context.Context, since mailbox.ModSeq, client *clientSelect) (*mailbox.Change, bool, error) {
	const op = "read changes"
	if since == 0 {
		return nil, false, nil
	}
	s, err := n.readForTracker(ctx, op, client, func(c *imapclient.Conn) (*imapclient.Select, error) {
		return n.askChanges(ctx, c, since, client)
	})
	if err != nil {
		return nil, false, err
	}
	if s.HighestModSeq < since {
		return nil, false, nil // the caller needs a Snapshot
	}
	change, err := n.box.Delta(Known{UIDValidity: n.box.uidValidity, ModSeq: since}, s, nil)
	if err != nil {
		return nil, false, n.box.fault(n.host, op, err)
	}
	return change, !change.Truncated, nil
}

// askChanges returns the present state of the mailbox, with the changes after since.
func (n *nativeSource) askChanges(
	ctx context.Context, c *imapclient.Conn, since mailbox.ModSeq, client *clientSelect,
) (*imapclient.Select, error) {
	mustSelect := client != nil && client.opening == nil
	opened := client.take(n.box)
	switch {
	case opened != nil && opened.sel.HighestModSeq <= since:
		return &opened.sel, n.check(&opened.sel)
	case opened != nil:
	case mustSelect || c.RoundTrip() > near || n.reportedOn(c) == 0:
		return n.selectSince(ctx, c, since, client)
	default:
		if err := c.Do(ctx, &imapclient.Noop{}); err != nil {
			return nil, err
		}
	}
	if n.reportedOn(c) == since && since >= n.at().modseq {
		return n.reportedState(c), nil
	}
	s, err := n.fetchChanges(ctx, c, since)
	if s != nil || err != nil {
		return s, err
	}
	return n.selectSince(ctx, c, since, client)
}

func (n *nativeSource) selectSince(
	ctx context.Context, c *imapclient.Conn, since mailbox.ModSeq, client *clientSelect,
) (*imapclient.Select, error) {
	o := opening{client: client}
	o.sel.Since = &imapclient.Since{UIDValidity: n.box.uidValidity, ModSeq: since}
	return &o.sel, n.open(ctx, c, &o)
}

// reportedOn returns the mod-sequence up to which the server has reported the mailbox's changes on c,
// or 0 if that is not known.
func (n *nativeSource) reportedOn(c *imapclient.Conn) mailbox.ModSeq {
	want := n.box.want(true)
	if !want.suits(c.Selected()) || c.ModSeq() != c.LatestModSeq() {
		return 0
	}
	return c.ModSeq()
}

// reportedState returns the state at reportedOn, which must not be older than the known one. UIDNEXT is
// too low if the last messages were expunged before they were fetched.
func (n *nativeSource) reportedState(c *imapclient.Conn) *imapclient.Select {
	s := &imapclient.Select{
		UIDValidity:   c.Selected().UIDValidity,
		HighestModSeq: c.ModSeq(),
		Exists:        c.Exists(),
		UIDNext:       c.UIDNext(),
	}
	if known := n.at(); known.modseq <= s.HighestModSeq {
		s.UIDNext = max(s.UIDNext, known.uidNext)
	}
	return s
}

// fetchTries bounds the attempts to fetch the changes of a mailbox that keeps changing.
const fetchTries = 3

// fetchChanges returns the same data as a SELECT with QRESYNC, or nil if only SELECT can.
//
// The result must have no changes after its mod-sequence. Otherwise clients and other nodes that rely
// on the mod-sequence would miss existing messages. So it counts only if the server has reported
// nothing newer during the FETCH.
func (n *nativeSource) fetchChanges(ctx context.Context, c *imapclient.Conn, since mailbox.ModSeq) (*imapclient.Select, error) {
	for range fetchTries {
		modseq := n.reportedOn(c)
		if modseq < max(since, n.at().modseq) {
			break
		}
		exists := c.Exists()
		all := imap.UIDSet{{Start: 1}}
		m := c.Fetch(ctx, imapclient.Fetch{UIDs: all, Items: "UID FLAGS MODSEQ", ChangedSince: since, EarlierToo: true})
		rows, truncated := changedRows(m)
		if err := imapclient.IgnoreRefusal(m.Close()); err != nil {
			return nil, err
		}
		if m.Err != nil {
			break
		}
		if n.reportedOn(c) == modseq && c.Exists() == exists {
			s := n.reportedState(c)
			s.Changed = rows
			s.Vanished = m.Vanished
			s.Truncated = truncated || m.Truncated || m.Unreadable > 0
			return s, nil
		}
	}
	return nil, nil
}

// changedRows reads all rows of m, and returns those for which there is memory.
func changedRows(m *imapclient.Messages) (rows []imapclient.Row, truncated bool) {
	for m.Next() {
		row := m.Row()
		truncated = truncated || len(rows) == maxSpan || !m.Keep()
		if !truncated {
			rows = append(rows, row)
		}
	}
	return rows, truncated
}
