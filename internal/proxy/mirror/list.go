package mirror

import (
	"cmp"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// ErrContradiction means that the server's sequence numbers contradict its earlier responses, so
// that the mailbox must be listed again.
var ErrContradiction = errors.New("the server's message sequence numbers contradict each other")

const (
	// blockEntries limits the messages in one block of a List. With small blocks, finding a
	// sequence number is slow, because it passes all earlier blocks. With large blocks, removing a
	// message is slow, because it moves half a block on average.
	blockEntries = 512
	// maxFlagSets limits the number of different combinations of flags in a List, and
	// maxKeywordBytes the total size of their keywords. If a new combination would exceed a limit,
	// its messages appear without keywords.
	maxFlagSets     = 1 << 16
	maxKeywordBytes = 8 << 20
	// maxEarly limits List.early. A listing with more rows out of order needs several attempts.
	maxEarly = 1 << 20
	// EntrySize is the size of a listed message in memory, in octets.
	EntrySize = 8
	// changed is a bit of listedMessage.flagSet. It marks messages that are new, or have new flags,
	// since the last Mirror.Commit.
	changed = 1 << 31
)

// A List has the UIDs and flags of a mailbox's messages, in the order of their sequence
// numbers on one connection (RFC 9051 §2.3.1.2).
//
// The UIDs ascend. The list has only the first n messages of the mailbox: the UIDs of the others
// are not known yet.
type List struct {
	blocks []block
	n      uint32   // entries in all blocks
	exists uint32   // all messages in the mailbox
	next   imap.UID // higher than every UID that was ever in the list
	flags  flagTable
	// early has the rows that a listing has sent before their turn, by their numbers above n.
	early map[uint32]listedMessage
	// phantoms are sequence numbers of the server, ascending, that it counts but that belong to no
	// message. All other numbers of the list leave them out.
	phantoms []uint32
	shifted  bool // the server has reported new or expunged messages
}

// NewList returns a List for a mailbox with this number of messages, none of which is known yet.
func NewList(exists uint32, uidNext imap.UID) *List {
	return &List{exists: exists, next: uidNext}
}

// A block is a part of a List, never empty.
type block struct {
	entries []listedMessage
	changed bool // at least one message is marked with the constant changed
}

// A listedMessage is one message of a List.
type listedMessage struct {
	uid     imap.UID
	flagSet uint32 // index in flagTable.list, combined with the constant changed
}

// A flagTable numbers combinations of flags.
type flagTable struct {
	list   []mailbox.Flags
	uses   []uint32 // number of messages with each combination
	number map[mailbox.Flags]uint32
	bytes  int // total size of the keywords
	// lossy is set if some messages have lost their keywords because of the limits.
	lossy bool
}

// intern returns the number of the combination f. If f is new, it gets a number.
func (t *flagTable) intern(f mailbox.Flags) uint32 {
	if i, ok := t.number[f]; ok {
		return i
	}
	if f.Keywords != "" && (len(t.list) >= maxFlagSets || t.bytes+len(f.Keywords) > maxKeywordBytes) {
		t.lossy = true
		return t.intern(mailbox.Flags{System: f.System}) // there are few combinations of system flags
	}
	if t.number == nil {
		t.number = map[mailbox.Flags]uint32{}
	}
	i := uint32(len(t.list))
	t.list, t.uses = append(t.list, f), append(t.uses, 0)
	t.number[f] = i
	t.bytes += len(f.Keywords)
	return i
}

// count returns the number of messages with a system flag in mask.
func (t *flagTable) count(mask mailbox.SystemFlags) (n uint32) {
	for i, f := range t.list {
		if f.System&mask != 0 {
			n += t.uses[i]
		}
	}
	return n
}

// keywords returns all keywords ever used, in the order of their first use.
func (t *flagTable) keywords() []string {
	var list []string
	had := map[string]bool{}
	for _, f := range t.list {
		for _, k := range f.KeywordList() {
			if !had[k] {
				had[k] = true
				list = append(list, k)
			}
		}
	}
	return list
}

// add appends a message.
func (s *List) add(uid imap.UID, f mailbox.Flags, isChanged bool) {
	if k := len(s.blocks); k == 0 || len(s.blocks[k-1].entries) == blockEntries {
		s.blocks = append(s.blocks, block{})
	}
	b := &s.blocks[len(s.blocks)-1]
	e := listedMessage{uid: uid, flagSet: s.flags.intern(f)}
	s.flags.uses[e.flagSet]++
	if isChanged {
		e.flagSet |= changed
		b.changed = true
	}
	if len(b.entries) == cap(b.entries) {
		// Blocks grow step by step, so that small mailboxes take little memory.
		b.entries = slices.Grow(b.entries, min(max(len(b.entries), 8), blockEntries-len(b.entries)))
	}
	b.entries = append(b.entries, e)
	s.n++
	s.exists = max(s.exists, s.n)
	s.next = max(s.next, uid+1)
}

// Known returns the number of messages with known UIDs, the number of all messages, and the highest
// known UID.
func (s *List) Known() (n, exists uint32, last imap.UID) { return s.n, s.exists, s.last() }

// UIDNext returns a UID that is higher than all that were ever in the list.
func (s *List) UIDNext() imap.UID { return s.next }

// UID returns the UID of the message with a sequence number, if it is known.
func (s *List) UID(num uint32) (uid imap.UID, known bool) {
	if num == 0 || num > s.n {
		return 0, false
	}
	b, i := s.at(num)
	return s.blocks[b].entries[i].uid, true
}

// last returns the highest known UID, or 0 if there is none.
func (s *List) last() imap.UID {
	if len(s.blocks) == 0 {
		return 0
	}
	e := s.blocks[len(s.blocks)-1].entries
	return e[len(e)-1].uid
}

// at returns the position of the message with a sequence number between 1 and n.
func (s *List) at(num uint32) (b, i int) {
	i = int(num - 1)
	for b = range s.blocks {
		k := len(s.blocks[b].entries)
		if i < k {
			break
		}
		i -= k
	}
	return b, i
}

// from returns the position of the first message with at least this UID. b is len(s.blocks) if
// there is none.
func (s *List) from(uid imap.UID) (b, i int) {
	b, _ = slices.BinarySearchFunc(s.blocks, uid, func(b block, uid imap.UID) int {
		return cmp.Compare(b.entries[len(b.entries)-1].uid, uid)
	})
	if b < len(s.blocks) {
		i, _ = slices.BinarySearchFunc(s.blocks[b].entries, uid, func(e listedMessage, uid imap.UID) int { return cmp.Compare(e.uid, uid) })
	}
	return b, i
}

// setFlags sets the flags of a message.
func (s *List) setFlags(b, i int, f mailbox.Flags) {
	e := &s.blocks[b].entries[i]
	old := e.flagSet &^ changed
	if s.flags.list[old] == f {
		return
	}
	set := s.flags.intern(f)
	if set == old {
		return
	}
	s.flags.uses[old]--
	s.flags.uses[set]++
	e.flagSet = set | changed
	s.blocks[b].changed = true
}

// remove removes a message and returns its UID.
func (s *List) remove(b, i int) imap.UID {
	e := s.blocks[b].entries[i]
	s.flags.uses[e.flagSet&^changed]--
	s.blocks[b].entries = slices.Delete(s.blocks[b].entries, i, i+1)
	s.n--
	s.exists--
	s.tidy(b)
	return e.uid
}

// tidy merges a small block with its neighbour.
func (s *List) tidy(b int) {
	k := len(s.blocks[b].entries)
	if k == 0 {
		s.blocks = slices.Delete(s.blocks, b, b+1)
		return
	}
	if k > blockEntries/4 {
		return
	}
	if b+1 == len(s.blocks) {
		b--
	}
	if b < 0 || len(s.blocks[b].entries)+len(s.blocks[b+1].entries) > blockEntries {
		return
	}
	s.blocks[b].entries = append(s.blocks[b].entries, s.blocks[b+1].entries...)
	s.blocks[b].changed = s.blocks[b].changed || s.blocks[b+1].changed
	s.blocks = slices.Delete(s.blocks, b+1, b+2)
}

// all returns an iterator over the messages with at least this UID.
func (s *List) all(uid imap.UID) iter.Seq[listedMessage] {
	return s.within(imap.UIDRange{Start: uid, Stop: math.MaxUint32})
}

// within returns an iterator over the messages in some ranges.
func (s *List) within(ranges ...imap.UIDRange) iter.Seq[listedMessage] {
	return func(yield func(listedMessage) bool) {
		for _, r := range ranges {
			for b, i := s.from(r.Start); b < len(s.blocks) && s.blocks[b].entries[i].uid <= r.Stop; b, i = s.after(b, i) {
				if !yield(s.blocks[b].entries[i]) {
					return
				}
			}
		}
	}
}

// Update applies an unsolicited response, and calls the function gone for each removed message.
// After ErrContradiction the mailbox must be listed again, because the server's sequence numbers
// cannot be understood any more.
func (s *List) Update(u *imapclient.Update, gone func(imap.UID)) error {
	switch u.Kind {
	case imapclient.Exists:
		// Only an expunge lowers the count (RFC 9051 §7.4.1). A phantom at the end may have become a
		// message.
		phantoms := uint32(len(s.phantoms))
		if u.Num < s.exists+phantoms || s.endsWithPhantom() {
			return ErrContradiction
		}
		s.exists, s.shifted = u.Num-phantoms, s.shifted || u.Num-phantoms != s.exists
	case imapclient.Expunged:
		s.early, s.shifted = nil, true
		switch {
		case u.Num == 0 || u.Num > s.exists || len(s.phantoms) > 0:
			return ErrContradiction
		case u.Num > s.n:
			s.exists--
		default:
			gone(s.remove(s.at(u.Num)))
		}
	case imapclient.Vanished:
		s.early = nil
		s.shifted = true
		if u.Truncated || len(s.phantoms) > 0 {
			return ErrContradiction
		}
		return s.vanished(u.UIDs, gone)
	case imapclient.Fetched:
		return s.fetched(&u.Row)
	}
	return nil
}

// vanished applies a VANISHED response, which lists exactly the expunged messages (RFC 7162
// §3.2.10.2).
func (s *List) vanished(uids imap.UIDSet, gone func(imap.UID)) error {
	// UIDs above the last known one must belong to messages that were counted but not listed yet.
	unknown := uidset.Count(uidset.Above(uids, s.last()))
	if unknown > s.exists-s.n {
		return ErrContradiction
	}
	s.exists -= unknown
	for _, r := range uids {
		for b, i := s.from(r.Start); b < len(s.blocks) && s.blocks[b].entries[i].uid <= r.Stop; b, i = s.from(r.Start) {
			gone(s.remove(b, i))
		}
	}
	return nil
}

// number translates a sequence number of the server. It returns 0 for a phantom.
func (s *List) number(theirs uint32) uint32 {
	before, phantom := slices.BinarySearch(s.phantoms, theirs)
	if phantom {
		return 0
	}
	return theirs - uint32(before)
}

// isNext reports whether the server's sequence number is that of the first message that it has counted,
// but not listed.
func (s *List) isNext(theirs uint32) bool { return s.n < s.exists && s.number(theirs) == s.n+1 }

// fetched applies the flags of a FETCH response.
func (s *List) fetched(r *imapclient.Row) error {
	num := s.number(r.Num)
	switch {
	case num == 0:
		return ErrContradiction
	case num > s.n: // not listed yet: a later listing will have its flags
		if e, ok := s.early[num]; ok && r.HasFlags {
			s.early[num] = listedMessage{e.uid, s.flags.intern(r.Flags)}
		}
		return nil
	}
	b, i := s.at(num)
	if r.UID != 0 && s.blocks[b].entries[i].uid != r.UID {
		return ErrContradiction
	}
	if r.HasFlags {
		s.setFlags(b, i, r.Flags)
	}
	return nil
}

// AddRow handles a row of a listing that begins after the last known message. It applies new flags
// of known messages, and appends the others as soon as all before them are known. Rows may come in
// any order. If one is missing, its message was probably expunged.
func (s *List) AddRow(r *imapclient.Row) error {
	num := s.number(r.Num)
	switch {
	case r.Num == 0: // it leaves a gap, see FillGaps
		return nil
	case num <= s.n || !r.HasFlags || r.UID == 0:
		return s.fetched(r)
	case num > s.n+1:
		if s.early == nil {
			s.early = map[uint32]listedMessage{}
		}
		if len(s.early) < maxEarly {
			s.early[num] = listedMessage{r.UID, s.flags.intern(r.Flags)}
		}
		return nil
	}
	for uid, flags := r.UID, r.Flags; ; {
		if uid <= s.last() {
			return ErrContradiction
		}
		s.add(uid, flags, true)
		delete(s.early, s.n)
		e, ok := s.early[s.n+1]
		if !ok {
			break
		}
		uid, flags = e.uid, s.flags.list[e.flagSet]
	}
	if len(s.early) == 0 {
		s.early = nil
	}
	return nil
}

// after returns the position of the next message. If there is none, the returned block is
// len(s.blocks).
func (s *List) after(b, i int) (int, int) {
	if i+1 < len(s.blocks[b].entries) {
		return b, i + 1
	}
	return b + 1, 0
}
