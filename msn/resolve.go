package msn

import (
	"cmp"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// A Selection is the messages that a command names. A command resolves its set once, at its start.
type Selection struct {
	Live   imap.UIDSet // live messages, ascending
	Gone   imap.UIDSet // expunged messages that the client still counts, ascending
	Beyond bool        // the set has a number beyond the last message, an error (RFC 9051 §9)
}

// Resolve returns the messages whose numbers are in set. `*` is the last message that the client
// was told of. Ranges may have any order, may overlap, and may begin with their higher end. Numbers
// beyond the last message are ignored, but the result then has Beyond set to true.
func (v *View) Resolve(x *Index, set imap.SeqSet) Selection {
	reach, beyond := v.Reach(x, set)
	sel := v.selection(x, reach)
	sel.Beyond = beyond
	return sel
}

// Reach returns ascending UID ranges that contain all messages of set, and no other message that
// the client counts. Each range of set gives one UID range, from its first to its last message. So
// the result has no more ranges than set, however many messages were expunged in between. The
// result beyond is the same as Selection.Beyond.
func (v *View) Reach(x *Index, set imap.SeqSet) (uids imap.UIDSet, beyond bool) {
	count := v.Count(x)
	for _, r := range set {
		lo, hi := ends(r.Start, r.Stop, count)
		beyond = beyond || hi > count || lo == 0
		lo, hi = max(lo, 1), min(hi, count)
		if lo <= hi {
			uids = append(uids, imap.UIDRange{Start: imap.UID(lo), Stop: imap.UID(hi)})
		}
	}
	uids = uidset.Merge(uids) // still numbers, so that adjacent ones are joined
	for i, r := range uids {
		uids[i].Start, _, _ = v.UID(x, uint32(r.Start))
		uids[i].Stop, _, _ = v.UID(x, uint32(r.Stop))
	}
	return uids, beyond
}

// ResolveUIDs returns the messages whose UIDs are in set. `*` is the last message that the client
// was told of. So n:* always includes this message, even if its UID is less than n (RFC 9051
// §6.4.9). UIDs that do not exist, or that the client was not told of, are ignored. The caller must
// replace a saved search result ($) by its UIDs first.
func (v *View) ResolveUIDs(x *Index, set imap.UIDSet) Selection {
	return v.selection(x, v.ReachUIDs(x, set))
}

// ReachUIDs is the same as Reach, for a set of UIDs.
func (v *View) ReachUIDs(x *Index, set imap.UIDSet) (uids imap.UIDSet) {
	last, _, ok := v.UID(x, v.Count(x))
	if !ok {
		return nil
	}
	for _, r := range set {
		if lo, hi := ends(r.Start, r.Stop, last); lo <= v.told {
			uids = append(uids, imap.UIDRange{Start: lo, Stop: min(hi, v.told)})
		}
	}
	return uidset.Merge(uids)
}

// selection returns the messages in uids that the client was told of.
func (v *View) selection(x *Index, uids imap.UIDSet) (sel Selection) {
	for _, r := range uids {
		sel.Live = x.AppendRuns(sel.Live, r.Start, r.Stop)
		sel.Gone = v.gone().AppendRuns(sel.Gone, r.Start, r.Stop)
	}
	return sel
}

// ends returns the lower and the higher end of a range. Its ends may have any order, and 0 means `*`.
func ends[T ~uint32](a, b, star T) (lo, hi T) {
	a, b = cmp.Or(a, star), cmp.Or(b, star)
	return min(a, b), max(a, b)
}
