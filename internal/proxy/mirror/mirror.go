// Package mirror numbers the changes of a mailbox whose backend lacks QRESYNC
// (docs/internals/design/connections.md#watching). It has no I/O: package upstream sends the
// commands, and passes the responses on.
//
// A [List] collects the UIDs and flags of a listing. A [Mirror] keeps the complete list, and turns
// later responses and listings into Changes. A [Baseline] is a copy with which the next listing begins.
package mirror

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// ErrBackwards means that the mailbox was probably restored from a backup.
var ErrBackwards = errors.New("mailbox has gone back in time")

const (
	// maxChangeRanges bounds the ranges of UIDs in a Change. A larger Change is Truncated, since a
	// Snapshot is shorter. There is room for all messages that a STORE changes in one round trip, because
	// after a Snapshot clients get the flags of the whole mailbox.
	maxChangeRanges = 1 << 16
	// maxMergedRanges is that bound for a Change that combines several commits.
	maxMergedRanges = 4096
	// maxLogRanges bounds the ranges in a mirror's log, at eight octets each.
	maxLogRanges = 4 * maxMergedRanges
)

// Options describe the mailbox of a Mirror.
type Options struct {
	Mailbox     mailbox.ID
	Account     mailbox.AccountID
	UIDValidity uint32
	Start       mailbox.ModSeq // mod-sequence of the first complete listing; at least 1
	// HasLabels means that the server also reports changes of labels. The mirror does not keep them,
	// so each reported message counts as changed, and sessions fetch its labels.
	HasLabels bool
}

// A Mirror is a watcher's copy of the UIDs and flags of a mailbox whose server does not number
// changes. It needs about eight octets for each message. It begins with a complete listing: the
// watcher fetches the UIDs and flags of all messages. The mirror numbers the changes itself, in an
// epoch that ends with the mirror.
//
// The first number is the time at which the mirror was created, in microseconds. So the numbers are
// higher than those of all earlier mirrors of the mailbox, unless the clock was set back.
// The mirror therefore recognises and rejects a request with a number of an earlier epoch.
//
// Responses of the server change the mirror immediately, but the changes get a number only when the
// method Commit is called. So a snapshot or a page may already contain a part of the next Change.
// That is harmless, because a Change has the resulting flags and can be applied twice.
type Mirror struct {
	o     Options
	epoch uint64

	mu       sync.Mutex
	messages List
	modseq   mailbox.ModSeq // of the last commit; 0: the mailbox was not listed yet
	// floor is the lowest UID of the first listing. Yahoo and Gmail may show only the newest messages of a
	// large mailbox, so older ones appear after expunges. They would change the clients' numbers, so
	// the mirror hides them, as the server does until the next SELECT.
	floor  imap.UID
	gone   []imap.UID // expunged since the last commit
	next   imap.UID   // messages.next at the last commit
	log    []logEntry // the last changes, up to modseq
	ranges int        // number of ranges in log
}

// A logEntry has the data of an earlier Change that the mirror's current state does not show.
type logEntry struct {
	from    imap.UID    // messages with at least this UID were new
	touched imap.UIDSet // new messages, and those with new flags
	gone    imap.UIDSet
}

// New returns an empty Mirror with a random epoch.
func New(o Options) *Mirror {
	return &Mirror{o: o, epoch: rand.Uint64()}
}

// Epoch returns the Line of the mirror's Changes.
func (m *Mirror) Epoch() uint64 { return m.epoch }

// ModSeq returns the number of the last commit, or 0 if the mailbox was not listed yet.
func (m *Mirror) ModSeq() mailbox.ModSeq {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.modseq
}

// UIDNext returns UIDNEXT at the last commit, or 0 if the mailbox was not listed yet.
func (m *Mirror) UIDNext() imap.UID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.next
}

// Update applies an unsolicited response. The result news reports whether there are changes to
// commit, or new messages to fetch.
func (m *Mirror) Update(u *imapclient.Update) (news bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if u.Kind == imapclient.Fetched && m.messages.isNext(u.Row.Num) {
		return true, m.messages.AddRow(&u.Row)
	}
	err = m.messages.Update(u, m.expunged)
	if err == nil && u.Kind == imapclient.Fetched && m.o.HasLabels {
		m.markChanged(u.Row.Num)
	}
	return m.messages.exists > m.messages.n || m.dirty(), err
}

// markChanged adds the message with this sequence number to the next Change. mu is held.
func (m *Mirror) markChanged(num uint32) {
	num = m.messages.number(num)
	if num == 0 || num > m.messages.n {
		return
	}
	b, i := m.messages.at(num)
	m.messages.blocks[b].entries[i].flagSet |= changed
	m.messages.blocks[b].changed = true
}

// AddRow handles a row of a listing, like List.AddRow.
func (m *Mirror) AddRow(r *imapclient.Row) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.messages.AddRow(r)
}

// Known returns the number of messages with known UIDs, the number of all messages, and the highest
// known UID.
func (m *Mirror) Known() (n, exists uint32, last imap.UID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.messages.Known()
}

func (m *Mirror) expunged(uid imap.UID) { m.gone = append(m.gone, uid) }

// dirty reports whether there are changes to commit.
func (m *Mirror) dirty() bool {
	return len(m.gone) > 0 || m.messages.next != m.next || slices.ContainsFunc(m.messages.blocks, func(b block) bool { return b.changed })
}

// Replace replaces the mirror's messages by a complete listing. If a new message has a UID below
// the known UIDNEXT, the server has used a UID twice, and the error is ErrBackwards.
func (m *Mirror) Replace(s *List) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	// same translates the mirror's numbers of flag combinations: same[n]-1 is the number of
	// combination n in s. If same[n] is 0, the number was not looked up yet.
	same := make([]uint32, len(m.messages.flags.list))
	gone := len(m.gone)
	b, i := 0, 0 // position of the next message to compare
	for k := range s.blocks {
		s.blocks[k].changed = false
		for j := range s.blocks[k].entries {
			e := &s.blocks[k].entries[j]
			for ; b < len(m.messages.blocks) && m.messages.blocks[b].entries[i].uid < e.uid; b, i = m.messages.after(b, i) {
				m.expunged(m.messages.blocks[b].entries[i].uid)
			}
			if b == len(m.messages.blocks) || m.messages.blocks[b].entries[i].uid != e.uid {
				if e.uid < m.floor && s.n >= LargeMailbox {
					e.flagSet &^= changed
					continue
				}
				if e.uid < m.messages.next {
					m.gone = m.gone[:gone]
					return ErrBackwards
				}
				e.flagSet |= changed
				s.blocks[k].changed = true
				continue
			}
			old := m.messages.blocks[b].entries[i].flagSet
			if n := old &^ changed; same[n] == 0 {
				same[n] = s.flags.intern(m.messages.flags.list[n]) + 1
			}
			e.flagSet &^= changed
			if same[old&^changed] != e.flagSet+1 || old&changed != 0 {
				e.flagSet |= changed
				s.blocks[k].changed = true
			}
			b, i = m.messages.after(b, i)
		}
	}
	for ; b < len(m.messages.blocks); b, i = m.messages.after(b, i) {
		m.expunged(m.messages.blocks[b].entries[i].uid)
	}
	if m.modseq == 0 && s.n > 0 {
		m.floor = s.blocks[0].entries[0].uid
	}
	s.next = max(s.next, m.messages.next)
	m.messages = *s
	return nil
}

// Unreported returns the part of uids about which the server has reported nothing since the last
// commit. This includes UIDs that no message has had so far.
func (m *Mirror) Unreported(uids imap.UIDSet) (set imap.UIDSet) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range uids {
		for e := range m.messages.within(r) {
			if e.flagSet&changed == 0 {
				uidset.Add(&set, e.uid)
			}
		}
		if r.Stop >= m.messages.next {
			set = append(set, imap.UIDRange{Start: max(r.Start, m.messages.next), Stop: r.Stop})
		}
	}
	return set
}

// Commit numbers the changes since the last commit, and returns them as one Change, or nil if
// nothing has changed. The first commit only numbers the listed mailbox, and returns nil.
func (m *Mirror) Commit() *mailbox.Change {
	m.mu.Lock()
	defer m.mu.Unlock()
	first := m.modseq == 0
	if !first && !m.dirty() {
		return nil
	}
	m.modseq = max(m.modseq+1, m.o.Start)
	c := m.change(m.modseq - 1)
	e := logEntry{from: m.next, gone: uidset.Of(m.gone...)}
	g := NewGrouping(e.from)
	for k := range m.messages.blocks {
		b := &m.messages.blocks[k]
		if !b.changed {
			continue
		}
		b.changed = false
		for j := range b.entries {
			if x := &b.entries[j]; x.flagSet&changed != 0 {
				x.flagSet &^= changed
				if !first && g.ranges <= maxChangeRanges {
					uidset.Add(&e.touched, x.uid)
					g.Add(x.uid, m.messages.flags.list[x.flagSet])
				}
			}
		}
	}
	m.gone, m.next = nil, m.messages.next
	if first {
		return nil
	}
	if g.ranges+len(e.gone) > maxChangeRanges {
		c.Truncated = true
		m.log, m.ranges = nil, 0
		return c
	}
	c.Added, c.Flags, c.Expunged = g.Added, g.Flags, e.gone
	m.remember(e)
	return c
}

// CommitFlags sets flags that the server has reported to a client, and commits them. It returns nil
// if the mailbox was not listed yet, or nothing has changed.
func (m *Mirror) CommitFlags(flags []mailbox.FlagChange) *mailbox.Change {
	if m.ModSeq() == 0 {
		return nil
	}
	m.mu.Lock()
	for _, f := range flags {
		for _, r := range f.UIDs {
			b, i := m.messages.from(r.Start)
			for ; b < len(m.messages.blocks) && m.messages.blocks[b].entries[i].uid <= r.Stop; b, i = m.messages.after(b, i) {
				m.messages.setFlags(b, i, f.Flags)
			}
		}
	}
	m.mu.Unlock()
	return m.Commit()
}

// remember adds e to the log, and drops the oldest entries beyond maxLogRanges.
func (m *Mirror) remember(e logEntry) {
	m.log = append(m.log, e)
	m.ranges += e.size()
	n := 0
	for ; m.ranges > maxLogRanges; n++ {
		m.ranges -= m.log[n].size()
	}
	m.log = slices.Delete(m.log, 0, n)
}

// size returns how many ranges e takes of the limit maxLogRanges. Even an entry without ranges
// takes memory, for example if only UIDNEXT has changed.
func (e *logEntry) size() int { return len(e.touched) + len(e.gone) + 8 }

// change returns a Change that begins at the mod-sequence since and ends at the last commit. The
// caller must add the changed messages.
func (m *Mirror) change(since mailbox.ModSeq) *mailbox.Change {
	return &mailbox.Change{
		Mailbox: m.o.Mailbox,
		Account: m.o.Account,
		Line:    m.epoch,
		Prev:    since,
		ModSeq:  m.modseq,
		Counts:  m.counts(),
	}
}

// counts returns the counts of the messages that clients see.
func (m *Mirror) counts() mailbox.Counts {
	c := m.serverCounts()
	for e := range m.messages.all(0) {
		if e.uid >= m.floor {
			break
		}
		flags := m.messages.flags.list[e.flagSet&^changed].System
		c.Messages--
		if flags&mailbox.Seen == 0 {
			c.Unseen--
		}
		if flags&mailbox.Deleted != 0 {
			c.Deleted--
		}
	}
	return c
}

// serverCounts returns the counts of all messages. Sizes are not known.
func (m *Mirror) serverCounts() mailbox.Counts {
	return mailbox.Counts{
		Messages: m.messages.n,
		Unseen:   m.messages.n - m.messages.flags.count(mailbox.Seen),
		Deleted:  m.messages.flags.count(mailbox.Deleted),
		UIDNext:  m.messages.next,
	}
}

// ChangesSince works like ChangesSince of mailstore.Mailboxes.
func (m *Mirror) ChangesSince(since mailbox.ModSeq) (*mailbox.Change, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if since > m.modseq || m.modseq-since > mailbox.ModSeq(len(m.log)) || m.modseq == 0 {
		return nil, false
	}
	c := m.change(since)
	missing := m.log[len(m.log)-int(m.modseq-since):]
	if len(missing) == 0 {
		return c, true
	}
	c.Merged = len(missing) > 1
	limit := maxChangeRanges
	if c.Merged {
		limit = maxMergedRanges
	}
	var touched, gone imap.UIDSet
	for _, e := range missing {
		touched, gone = append(touched, e.touched...), append(gone, e.gone...)
	}
	c.Expunged = uidset.Merge(gone)
	g := NewGrouping(missing[0].from)
	for e := range m.messages.within(uidset.Merge(touched)...) {
		if g.ranges > limit {
			break
		}
		g.Add(e.uid, m.messages.flags.list[e.flagSet&^changed])
	}
	if g.ranges+len(c.Expunged) > limit {
		return nil, false
	}
	c.Added, c.Flags = g.Added, g.Flags
	return c, true
}

// Snapshot works like Snapshot of mailstore.Mailboxes. It leaves out the name and other properties
// unrelated to messages.
func (m *Mirror) Snapshot() *mailstore.Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &mailstore.Snapshot{
		ID:          m.o.Mailbox,
		Account:     m.o.Account,
		UIDValidity: m.o.UIDValidity,
		ModSeq:      m.modseq,
		Counts:      m.counts(),
		Line:        m.epoch,
		Keywords:    m.messages.flags.keywords(),
		Floor:       m.modseq - mailbox.ModSeq(len(m.log)),
	}
	for e := range m.messages.all(m.floor) {
		uidset.Add(&s.UIDs, e.uid)
		if s.FirstUnseen == 0 && m.messages.flags.list[e.flagSet&^changed].System&mailbox.Seen == 0 {
			s.FirstUnseen = e.uid
		}
	}
	return s
}

// Page appends at most limit rows with the flags of messages in uids. The mirror does not know the
// mod-sequence of a single message. So each row has the mailbox's mod-sequence, which is at least
// as high.
func (m *Mirror) Page(uids imap.UIDSet, limit int, p *mailstore.Page) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p.ModSeq, p.More = m.modseq, false
	limit += len(p.Rows)
	for e := range m.messages.within(uids...) {
		if e.uid < m.floor {
			continue
		}
		if len(p.Rows) == limit {
			p.More = true
			return
		}
		p.Newer = p.Newer || e.flagSet&changed != 0
		p.Rows = append(p.Rows, mailstore.Row{
			UID:    e.uid,
			ModSeq: m.modseq,
			Flags:  m.messages.flags.list[e.flagSet&^changed],
		})
	}
}

// Shows reports whether an update would change none of the messages in uids, which must not be empty.
func (m *Mirror) Shows(uids imap.UIDSet, u mailstore.FlagUpdate) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for e := range m.messages.within(uids...) {
		flags := m.messages.flags.list[e.flagSet&^changed]
		if e.flagSet&changed != 0 || semantics.Apply(flags, u.Op, u.Flags) != flags {
			return false
		}
	}
	return m.modseq > 0 && uids[len(uids)-1].Stop < m.next
}

// Lacks reports whether the mailbox was listed, and the server's STATUS shows another state.
func (m *Mirror) Lacks(st *imapclient.StatusData) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.serverCounts()
	otherFlags := st.Has&imapclient.StatusUnseen != 0 && c.Unseen != st.Unseen
	return m.modseq > 0 && (c.Messages != st.Messages || otherFlags || st.UIDNext > c.UIDNext)
}
