package upstream

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A nativeSource is the changeSource of a mailbox whose server has QRESYNC (RFC 7162): the server
// numbers the changes, and can report all changes since a given mod-sequence. Each node asks the
// server itself.
type nativeSource struct {
	host host
	box  *box

	mu          sync.Mutex
	highest     mailbox.ModSeq // the highest mod-sequence that the server has reported
	highestKey  uint64         // box.continuity at that time
	confirmed   mailbox.ModSeq // the highest one that the server has reported other than by STATUS
	behindSince time.Time      // since when the server has reported lower mod-sequences; zero: it has not
	counts      mailbox.Counts // the mailbox's counts at the mod-sequence counted
	counted     mailbox.ModSeq
	inexact     bool // counts may contain later changes, or lack some items
}

// newNative returns the source of b, and sets the epoch of b, which never changes and is the same
// on all nodes.
func newNative(h host, b *box) *nativeSource {
	b.Line = nativeLine(b.ID)
	return &nativeSource{host: h, box: b}
}

func nativeLine(box mailbox.ID) uint64 {
	id := hash("starling upstream line", string(box[:]))
	return max(binary.BigEndian.Uint64(id[:]), 1)
}

// errUnnumbered means that only STATUS has reported a mod-sequence. Dovecot does so with INDEX=MEMORY.
var errUnnumbered = errors.New("the mailbox has a mod-sequence in STATUS, but none in SELECT")

// errBehind means that the server has answered with an older state than before.
var errBehind = errors.New("server answers with an older state than before")

// errCount means that SEARCH and EXAMINE found different numbers of messages. This happens, for
// example, if a message arrives in between.
var errCount = fmt.Errorf("%w: SEARCH and EXAMINE differ in the number of messages", errBehind)

// Number of attempts, and pause between them, while the server answers with an old state.
const (
	behindTries = 15
	behindPause = 20 * time.Millisecond
)

// run runs f on a connection, and repeats f while the server answers with an old state.
func (n *nativeSource) run(ctx context.Context, f func(c *conn.Conn) error) error {
	return retryWhileBehind(ctx, func() error { return n.box.account.Run(ctx, n.box.want(!n.box.writes.Load()), true, f) })
}

// retryWhileBehind calls ask, and repeats the call while the server answers with an old state. If
// the server consists of several processes or machines, some may know changes a moment later than
// others.
func retryWhileBehind(ctx context.Context, ask func() error) error {
	for try := 1; ; try++ {
		err := ask()
		if try == behindTries || !errors.Is(err, errBehind) && !errors.Is(err, ErrBackwards) {
			return err
		}
		_ = pause.Sleep(ctx, behindPause)
	}
}

// minModSeq returns the lowest mod-sequence that an answer to a new request should have.
func (n *nativeSource) minModSeq() mailbox.ModSeq {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.highest
}

// check checks the answer to an EXAMINE, and may raise its mod-sequence. It returns an error if the
// mailbox was replaced or has no mod-sequences any more, or if its mod-sequence is below minimum.
func (n *nativeSource) check(s *conn.Select, minimum mailbox.ModSeq) error {
	reported := s.HighestModSeq
	n.mu.Lock()
	// At Stalwart, STATUS is ahead after any change in the account, such as a new mailbox.
	sameMessages := s.Exists == n.counts.Messages && s.UIDNext == n.counts.UIDNext
	if sameMessages && reported != 0 && reported >= n.confirmed {
		s.HighestModSeq = max(reported, n.counted)
	}
	n.mu.Unlock()
	return n.checkState(s, reported, minimum)
}

// checkState is check for a state whose mod-sequence may be from STATUS. Other responses have
// confirmed the mod-sequence reported.
//
// One of several machines of a server may not know the latest changes yet. But a mod-sequence that is
// too low counts if the server may have lost its index or been restored meanwhile, or if it stays
// for Options.BackoffMax.
func (n *nativeSource) checkState(s *conn.Select, reported, minimum mailbox.ModSeq) error {
	switch {
	case s.UIDValidity != n.box.uidValidity:
		return ErrUIDValidity
	case s.NoModSeq && n.minModSeq() == 0:
		return errUnnumbered
	case s.NoModSeq || s.HighestModSeq == 0:
		return ErrNoModSeq
	}
	key := n.box.continuity()
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case s.HighestModSeq >= n.highest:
	case s.HighestModSeq >= minimum:
		return nil
	case key == n.highestKey && n.behindSince.IsZero():
		n.behindSince = time.Now()
		return errBehind
	case key == n.highestKey && time.Since(n.behindSince) < n.box.account.server.o.Current().BackoffMax:
		return errBehind
	default:
		n.confirmed, n.counted = 0, 0
	}
	n.highest, n.highestKey = s.HighestModSeq, key
	n.confirmed = max(n.confirmed, reported)
	n.behindSince = time.Time{}
	return nil
}

// count records the mailbox's counts from the answers to EXAMINE and to the STATUS after it. The
// mailbox may have changed in between.
func (n *nativeSource) count(s *conn.Select, status *conn.StatusData) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.HighestModSeq < n.counted {
		return
	}
	n.counts = counts(s, status)
	n.counted = s.HighestModSeq
	n.inexact = status.HighestModSeq != s.HighestModSeq
}

// startWatcherAt lets a new watcher begin at the state that a tracker has just read. So it publishes
// all later changes, and need not select the mailbox again.
func (n *nativeSource) startWatcherAt(modseq mailbox.ModSeq) {
	counted, uidNext := n.at()
	w := n.box.currentWatcher()
	if w == nil || counted != modseq {
		return
	}
	if f, ok := w.syncer.(*nativeSyncer); ok {
		f.startAt(Known{UIDValidity: n.box.uidValidity, ModSeq: modseq, UIDNext: uidNext})
	}
}

// examine sends EXAMINE, or SELECT if readOnly is false, and the following commands in one
// write. It ignores refusals of the following commands: the caller must check their results.
// If since is not 0, the answer has the changes after that mod-sequence.
func (n *nativeSource) examine(
	ctx context.Context, c *conn.Conn, readOnly bool, since mailbox.ModSeq, following ...conn.Command,
) (*conn.Select, error) {
	least := n.minModSeq()
	s := &conn.Select{Mailbox: n.box.name, ReadOnly: readOnly, CondStore: true}
	if since > 0 {
		s.Since = &conn.Since{UIDValidity: n.box.uidValidity, ModSeq: since}
	}
	err := c.Do(ctx, append([]conn.Command{s}, following...)...)
	if s.Err != nil {
		return nil, s.Err
	}
	if err != nil && c.Err() != nil {
		return nil, err
	}
	return s, n.check(s, least)
}

// open is examine on behalf of a client that opens the mailbox.
func (n *nativeSource) open(ctx context.Context, c *conn.Conn, since mailbox.ModSeq, following ...conn.Command) (*conn.Select, error) {
	recent := conn.Search{Key: wire.SearchFlag(wire.FlagRecent), Lowest: true}
	again := isWritable(c, n.box.name)
	s, err := n.examine(ctx, c, !n.box.writes.Load(), since, append(following, &recent)...)
	if s != nil {
		n.box.opened(&opening{s, recent, again})
	}
	return s, err
}

// statusCommand asks for the counts that EXAMINE does not send, and for their mod-sequence.
func (n *nativeSource) statusCommand() *conn.Status {
	items := n.box.account.statusItems() | conn.StatusHighestModSeq
	if last := n.box.status.Load(); last != nil && last.Has&conn.StatusSize == 0 {
		items &^= conn.StatusSize // the server has refused it for this mailbox
	}
	return &conn.Status{Mailbox: n.box.name, Items: items}
}

// snapshotTries bounds how often snapshot reads a mailbox that changes during each attempt.
const snapshotTries = 5

// snapshot implements changeSource. If the mailbox changes between EXAMINE and SEARCH, snapshot
// reads it again. If it changes during every attempt, snapshot uses the result of the last attempt,
// without the messages that arrived after EXAMINE. Messages expunged since EXAMINE may be missing,
// and the next Change reports these expunges again. But a SEARCH that lacks an existing message is
// never used, since no Change would add that message.
func (n *nativeSource) snapshot(ctx context.Context) (*mailstore.Snapshot, error) {
	const op = "read mailbox"
	var snapshot *mailstore.Snapshot
	err := n.run(ctx, func(c *conn.Conn) error {
		var all, unseen conn.Search
		var status *conn.Status
		var s *conn.Select
		var uids imap.UIDSet
		unchanged := false // no message came or went between EXAMINE and STATUS
		whole := false     // uids lacks no existing message
		for try := 0; try < snapshotTries && !(unchanged && whole); try++ {
			all = conn.Search{Key: wire.SearchAnd{}}
			unseen = conn.Search{Key: wire.SearchNot{Key: wire.SearchFlag(imap.FlagSeen)}, Lowest: true}
			status = n.statusCommand()
			var err error
			s, err = n.open(ctx, c, 0, &all, &unseen, status)
			if err := cmp.Or(err, all.Err, unseen.Err); err != nil {
				return err
			}
			sameMessages := status.Data.Messages == s.Exists && status.Data.UIDNext == s.UIDNext
			unchanged = status.Data.HighestModSeq == s.HighestModSeq || sameMessages
			found := uidset.Count(all.UIDs)
			uids = below(all.UIDs, s.UIDNext)
			whole = uidset.Count(uids) == s.Exists || !unchanged && status.Err == nil && found >= status.Data.Messages
			if unchanged && !whole && !all.Truncated && try == snapshotTries-1 { // the server counts wrongly
				uids, err = recount(ctx, c, s, all.UIDs)
				if err != nil {
					return err
				}
				whole = true
			}
		}
		switch count := uidset.Count(uids); {
		case count > s.Exists && !all.Truncated: // after EXAMINE these messages can only become fewer
			return errCount
		case count > n.box.maxMessages() || all.Truncated:
			return &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "mailbox is too large"}
		case !whole:
			return errCount
		}
		snapshot = &mailstore.Snapshot{
			Info: mailstore.Info{
				ID:          n.box.ID,
				Account:     n.box.Account,
				Name:        swapDelimiters(n.box.name, n.box.account.delimiter),
				UIDValidity: s.UIDValidity,
				ModSeq:      s.HighestModSeq,
				Counts:      counts(s, &status.Data),
			},
			Line:     n.box.Line,
			UIDs:     uids,
			Keywords: keywords(s.Flags),
			// The server can report changes since any mod-sequence. If it has forgotten the
			// expunges since then, it lists more vanished UIDs than necessary (RFC 7162 §3.2.5.1).
			Floor: 1,
		}
		n.count(s, &status.Data)
		n.startWatcherAt(s.HighestModSeq)
		if len(unseen.UIDs) > 0 && unseen.UIDs[0].Start < s.UIDNext {
			snapshot.FirstUnseen = unseen.UIDs[0].Start
		}
		return nil
	})
	if err != nil {
		return nil, n.box.fault(n.host, op, err)
	}
	return snapshot, nil
}

// below returns the UIDs of a set that are lower than uidNext, or all if uidNext is 0.
func below(set imap.UIDSet, uidNext imap.UID) imap.UIDSet {
	if uidNext == 0 {
		return set
	}
	return uidset.Intersect(set, imap.UIDSet{{Start: 1, Stop: uidNext - 1}})
}

// keywords returns the flags that are not system flags.
func keywords(flags []imap.Flag) (list []string) {
	for _, f := range flags {
		if len(f) > 0 && f[0] != '\\' {
			list = append(list, string(f))
		}
	}
	return list
}

// changesSince implements changeSource.
func (n *nativeSource) changesSince(ctx context.Context, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	var change *mailbox.Change
	if since == 0 {
		return nil, false, nil
	}
	err := n.run(ctx, func(c *conn.Conn) (err error) {
		if same, err := n.unchanged(ctx, c, since); same || err != nil {
			change = &mailbox.Change{Mailbox: n.box.ID, Account: n.box.Account, Line: n.box.Line, Prev: since, ModSeq: since}
			return err
		}
		status := n.statusCommand()
		s, err := n.open(ctx, c, since, status)
		if err != nil {
			return err
		}
		n.count(s, &status.Data)
		change, err = n.box.Delta(Known{UIDValidity: n.box.uidValidity, ModSeq: since}, s, &status.Data)
		return err
	})
	switch {
	case errors.Is(err, ErrBackwards):
		return nil, false, nil // the mod-sequence is too high: the caller needs a Snapshot
	case err != nil:
		return nil, false, n.box.fault(n.host, "read changes", err)
	}
	n.startWatcherAt(change.ModSeq)
	return change, !change.Truncated, nil
}

// near is the longest round trip to a server for which it is worth while to ask twice, with commands
// that cost the server little.
const near = 5 * time.Millisecond

// unchanged reports whether the mailbox still has the mod-sequence since. NOOP shows this if c has
// the mailbox selected and has reported all changes so far. It costs the server much less than
// EXAMINE. But if the mailbox has changed, EXAMINE must follow, so unchanged does not ask distant
// servers. NOOP does not show whether the user may still open the mailbox.
func (n *nativeSource) unchanged(ctx context.Context, c *conn.Conn, since mailbox.ModSeq) (bool, error) {
	want := n.box.want(true)
	if at := c.ModSeq(); !want.Suits(c.Selected()) || at == 0 || at > since || c.RoundTrip() > near || !n.box.rightsKnown() {
		return false, nil
	}
	err := c.Do(ctx, &conn.Noop{})
	return err == nil && c.ModSeq() == since, err
}

// newSyncer implements changeSource.
func (n *nativeSource) newSyncer() syncer { return &nativeSyncer{n: n} }

// maxSpan limits the UIDs that are fetched without a SEARCH for the existing messages. A FETCH of
// more UIDs could return many messages for which the page has no room.
const maxSpan = 1 << 16

// page implements changeSource.
func (n *nativeSource) page(ctx context.Context, uids imap.UIDSet, limit int, p *mailstore.Page) error {
	err := n.box.account.Run(ctx, n.box.want(true), true, func(c *conn.Conn) error { return n.readPage(ctx, c, uids, limit, p) })
	return n.box.fault(n.host, "read flags", err)
}

// readPage fills p with the flags of the messages in uids. The page has the mod-sequence that
// EXAMINE reported before the FETCH. Some flags may be newer, and the next Change contains them
// again. The page must not have a higher mod-sequence, even if a row has one: Dovecot reports new
// flags of known messages while it still hides a message that arrived before.
//
// Unless c is up to date, readPage selects the mailbox again. A NOOP in the same write would not be
// enough, because Dovecot looks for new messages only after the next command.
func (n *nativeSource) readPage(ctx context.Context, c *conn.Conn, uids imap.UIDSet, limit int, p *mailstore.Page) error {
	*p = mailstore.Page{Rows: p.Rows[:0]}
	s := &conn.Select{Mailbox: n.box.name, ReadOnly: !isWritable(c, n.box.name), CondStore: true}
	before := []conn.Command{s}
	known := c.ModSeq()
	upToDate := len(uids) > 0 && n.isUpToDate(c)
	if upToDate {
		before = nil
	}
	for piece := range conn.Pieces(uids, maxSet) {
		if len(p.Rows) == limit {
			p.More = true
			break
		}
		if uidset.Count(piece) > maxSpan {
			live := conn.Search{Key: wire.SearchSet{Set: piece}}
			if err := c.Do(ctx, append(before, &live)...); err != nil {
				return err
			}
			before = nil
			piece, p.More = first(live.UIDs, limit-len(p.Rows))
		}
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
		if err := n.check(s, 0); err != nil {
			return err
		}
		p.ModSeq = s.HighestModSeq
	}
	for i := range p.Rows {
		// A client assumes that it knows all changes up to the highest MODSEQ that it has received
		// (RFC 7162 §3.1).
		p.Rows[i].ModSeq = min(p.Rows[i].ModSeq, p.ModSeq)
	}
	return nil
}

// isUpToDate reports whether c has the mailbox selected, and has reported all changes that this session
// knows. SELECT can cost the server a scan of the whole mailbox, too much for each page of its flags.
func (n *nativeSource) isUpToDate(c *conn.Conn) bool {
	w := n.box.currentWatcher()
	at := c.ModSeq()
	want := n.box.want(true)
	if w == nil || at == 0 || !want.Suits(c.Selected()) {
		return false
	}
	return at >= max(n.minModSeq(), w.syncer.at().modseq)
}

// fetch appends the existing messages of uids to p.
func (n *nativeSource) fetch(ctx context.Context, c *conn.Conn, uids imap.UIDSet, p *mailstore.Page, before []conn.Command) error {
	if len(uids) == 0 {
		return c.Do(ctx, before...)
	}
	var rows []mailstore.Row
	m := c.Fetch(ctx, conn.Fetch{UIDs: uids, Items: "UID FLAGS MODSEQ"}, before...)
	for m.Next() {
		if r := m.Row(); r.UID > 0 && r.HasFlags {
			rows = append(rows, mailstore.Row{UID: r.UID, ModSeq: r.ModSeq, Flags: r.Flags})
		}
		if len(rows) > 2*maxSpan || !m.Keep() {
			c.Close()
			return &conn.ProtocolError{Msg: "more messages than were asked for, or more keywords than there is memory for"}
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
