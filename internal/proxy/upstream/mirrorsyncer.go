package upstream

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

// listTries bounds the attempts to complete a listing from which the server has omitted messages.
const listTries = 3

// A mirrorSyncer maintains the mirror of a mailbox whose server does not number changes. It
// trusts unsolicited responses and fetches new messages. It lists the whole mailbox, that is, it
// fetches the UIDs and flags of all messages, when responses contradict each other, and for regular
// comparisons.
type mirrorSyncer struct {
	box   *box
	m     *mirror.Mirror
	cache *cache

	// Only the watcher's goroutine uses these fields.
	building   *messageListing // in progress; sequence numbers refer to it
	refreshing bool            // begin or refresh is running, and handles news itself
	desynced   bool            // sequence numbers are not understood: list all again
	// byNumber means that the mirror has taken flags by sequence number alone since the last listing.
	byNumber bool
	// listedModSeq is the server's HIGHESTMODSEQ when the last complete listing began. Messages
	// whose mod-sequence is not higher still have the listed flags. listedModSeq is 0 if the server
	// has no mod-sequences.
	listedModSeq mailbox.ModSeq
	owner        uint64        // session.cacheOwner at the last listing
	fetchedAll   time.Time     // when the flags of all messages were last fetched
	defined      mailbox.Flags // in the mailbox, at the last listing
}

func (f *mirrorSyncer) begin(ctx context.Context, c *imapclient.Conn) (*mailbox.Change, error) {
	f.refreshing = true
	defer func() { f.refreshing = false }()
	if err := f.list(ctx, c, !f.desynced); err != nil {
		return nil, err
	}
	return f.m.Commit(), nil
}

func (f *mirrorSyncer) update(u imapclient.Update) bool {
	if f.desynced || f.building != nil && !f.building.isOpen() { // sequence numbers mean nothing now
		return false
	}
	f.byNumber = f.byNumber || u.Kind == imapclient.Fetched && u.Row.UID == 0
	var news bool
	var err error
	switch {
	case u.Kind == imapclient.Notice && u.Code == "UIDVALIDITY":
		err = mirror.ErrContradiction // UIDVALIDITY has changed, or was not reported by EXAMINE
	case f.building != nil:
		err = f.building.update(&u)
	default:
		news, err = f.m.Update(&u)
	}
	f.desynced = f.desynced || err != nil
	return (news || f.desynced) && !f.refreshing
}

func (f *mirrorSyncer) at() progress { return progress{f.m.Epoch(), f.m.ModSeq()} }

func (f *mirrorSyncer) refresh(ctx context.Context, c *imapclient.Conn, scope refreshScope, written imap.UIDSet) (*mailbox.Change, error) {
	f.refreshing = true
	defer func() { f.refreshing = false }()
	full := scope == allChanges
	var err error
	switch {
	case f.desynced:
	case !full:
		err = f.catchUp(ctx, c, f.m)
	case f.listedModSeq > 0 || f.isLarge(): // the comparison begins with the mirror
		err = f.catchUp(ctx, c, f.m, &imapclient.Noop{})
	}
	if !f.desynced && !full && err == nil {
		full, err = f.fetchWritten(ctx, c, written)
	}
	if full && err == nil || f.desynced || errors.Is(err, mirror.ErrContradiction) {
		err = f.list(ctx, c, err == nil && !f.desynced)
	}
	if err != nil {
		return nil, err
	}
	return f.m.Commit(), nil
}

// fetchWritten fetches the written messages for which the server has not reported any change. A
// server may report new flags late, or never, on connections other than the writer's. The result
// all is true if the whole mailbox must be listed, because some messages were not found.
func (f *mirrorSyncer) fetchWritten(ctx context.Context, c *imapclient.Conn, written imap.UIDSet) (all bool, err error) {
	for set := range imapclient.Pieces(f.m.Unreported(written), maxSet) {
		n, _, _ := f.m.Known()
		r := &uidRecorder{rowTarget: f.m, limit: 2 * (int(n) + maxWritten)}
		if err := f.fetch(ctx, c, r, imapclient.Fetch{UIDs: set}, nil); err != nil {
			return false, err
		}
		if err := f.catchUp(ctx, c, f.m); err != nil {
			return false, err
		}
		all = all || len(f.m.Unreported(uidset.Subtract(set, uidset.Merge(r.uids)))) > 0
	}
	return all, nil
}

// A uidRecorder is a rowTarget that records the UIDs of its rows.
type uidRecorder struct {
	rowTarget
	uids  imap.UIDSet
	limit int // number of rows accepted
}

func (r *uidRecorder) AddRow(row *imapclient.Row) error {
	if len(r.uids) == r.limit {
		return mirror.ErrContradiction
	}
	r.uids = append(r.uids, imap.UIDRange{Start: row.UID, Stop: row.UID})
	return r.rowTarget.AddRow(row)
}

// A rowTarget receives the rows of a listing. It is a messageListing, its mirror.List, or a mirror.Mirror.
type rowTarget interface {
	// Known returns the number of messages with known UIDs, the number of all messages, and the
	// highest known UID.
	Known() (n, exists uint32, last imap.UID)
	// AddRow handles a row of a listing that begins after the highest known UID.
	AddRow(r *imapclient.Row) error
}

// catchUp runs the preceding commands. Then it lists the messages that are not known
// yet. It returns mirror.ErrContradiction if the server's sequence numbers are impossible.
func (f *mirrorSyncer) catchUp(ctx context.Context, c *imapclient.Conn, to rowTarget, preceding ...imapclient.Command) error {
	for try := 1; ; try++ {
		n, exists, last := to.Known()
		switch {
		case n == exists && len(preceding) == 0:
			return nil
		case n == exists:
			if err := c.Do(ctx, preceding...); err != nil {
				return err
			}
		case try > listTries || last == math.MaxUint32:
			if list, whole := to.(*mirror.List); whole && !f.desynced {
				if err := completeList(ctx, c, list); err != nil || !f.desynced {
					return err
				}
			}
			return mirror.ErrContradiction
		default:
			if err := f.fetch(ctx, c, to, imapclient.Fetch{UIDs: imap.UIDSet{{Start: last + 1}}}, preceding); err != nil {
				return err
			}
		}
		if f.desynced {
			return mirror.ErrContradiction
		}
		preceding = nil
		n, exists, _ = to.Known()
		if n < exists && try > 1 {
			// The listing has omitted an expunged message. NOOP allows the server to report the
			// expunge (RFC 9051 §7.5.1).
			preceding = []imapclient.Command{&imapclient.Noop{}}
		}
	}
}

// fetch sends the preceding commands, followed by a FETCH, in one write. It passes
// the received rows to the rowTarget.
func (f *mirrorSyncer) fetch(ctx context.Context, c *imapclient.Conn, to rowTarget, what imapclient.Fetch, preceding []imapclient.Command) error {
	most := f.box.maxMessages()
	what.Items = "UID FLAGS"
	m := c.Fetch(ctx, what, preceding...)
	var fault error
	rows := 0
	for ; fault == nil && !f.desynced && m.Next(); rows++ {
		if row := m.Row(); !f.desynced {
			fault = to.AddRow(&row)
		}
		if n, _, _ := to.Known(); n > most {
			c.Close()
			return &mailbox.Error{Kind: mailbox.Limit, Op: "list messages", Text: "mailbox is too large"}
		}
	}
	for m.Next() { // Close would end the connection rather than read a long listing
	}
	// catchUp notices gaps by the count. But without any row, the refusal concerns the whole command.
	if gaps, err := closeListing(m); err != nil {
		return err
	} else if n, exists, _ := to.Known(); gaps && (what.ChangedSince > 0 || n == 0 && rows == 0 && exists > 1) {
		return cmp.Or(m.Err, mirror.ErrContradiction)
	}
	return fault
}
