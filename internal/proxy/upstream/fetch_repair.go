package upstream

import (
	"cmp"
	"io"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A repair follows a FETCH that has left messages out or incomplete. Only SEARCH can show that they
// were expunged. For the others, the repair asks again, a group at a time, in these steps: each named
// item alone, since an unreadable item hides the rest of its response; the header and then the whole
// text, from which it computes items; the sections.
type repair struct {
	left    imap.UIDSet // existing messages after group
	group   imap.UIDSet
	step    int   // of the command in progress: a named item, or one of the constants below
	refusal error // the server's NO to the first FETCH, or nil
}

const (
	stepHeader = namedItems + iota
	stepText
	stepRest
	stepEnd
)

// groupSize is the number of messages that are repaired together.
const groupSize = 128

func (r *repair) active() bool { return len(r.group)+len(r.left) > 0 }

// parses reports whether the command in progress fetches text for derive, and not for the client.
func (r *repair) parses() bool { return r.active() && (r.step == stepHeader || r.step == stepText) }

// heldLimit returns how many octets of incomplete messages may be kept. The first FETCH leaves room
// for the repair.
func (r *repair) heldLimit() int {
	if r.active() {
		return 16 * maxHeld
	}
	return 4 * maxHeld
}

// parse returns the structure of a text, or nil if the connection ends.
func (*repair) parse(text io.Reader) *message.Message {
	p := message.NewParser(message.Limits{})
	if _, err := io.Copy(p, text); err != nil {
		return nil
	}
	return p.Finish()
}

// beginRepair finds the messages of the last FETCH that exist but were not delivered. refusal is the
// server's NO, or nil.
func (a *fetchAnswer) beginRepair(refusal error) {
	if kind := mailbox.KindOf(refusal); kind == mailbox.Expunged || kind == mailbox.NonExistent {
		a.missed, refusal = withKind(refusal, mailbox.Expunged), nil
	}
	unanswered := uidset.Subtract(a.piece, a.reported)
	if len(unanswered) == 0 {
		a.failed = cmp.Or(a.failed, refusal)
		return
	}
	a.received, a.repair = true, repair{refusal: refusal}
	var existing imap.UIDSet
	for uid, m := range a.incomplete.byUID {
		if m.count == a.request.count && !m.blank { // it has only waited for its turn
			existing = append(existing, imap.UIDRange{Start: uid, Stop: uid})
		}
	}
	err := imapclient.IgnoreRefusal(a.lease.Do(a.ctx, &imapclient.Noop{})) // until then SEARCH may find expunged messages
	for set := range imapclient.Pieces(unanswered, maxSet) {
		var found imap.UIDSet
		if err == nil {
			found, err = a.selection.search(a.ctx, set, imapwire.SearchAnd{})
		}
		existing = append(existing, found...)
	}
	a.repair.left = uidset.Merge(existing)
	switch {
	case mailbox.KindOf(err) != mailbox.Other: // of the selection
		a.err = err
	case imapclient.IgnoreRefusal(err) != nil: // the connection has ended
		a.failed = Fault("fetch", err, false)
	case err != nil:
		a.failed = cmp.Or(a.failed, refusal, errUnreadable)
	}
}

var errUnreadable error = &mailbox.Error{
	Kind: mailbox.Unavailable,
	Op:   "fetch",
	Text: "the server has not sent all data of some messages",
}

// errUndecodable gives the client UNKNOWN-CTE, after which it can ask for BODY instead of BINARY.
var errUndecodable error = &mailbox.Error{Kind: mailbox.Cannot, Op: "fetch", Err: message.ErrUnknownEncoding}

// askAgain does the next step of the repair: it sends a FETCH, or ends a group.
func (a *fetchAnswer) askAgain() {
	r := &a.repair
	r.step++
	if len(r.group) == 0 {
		r.group, _ = first(r.left, groupSize)
		r.left, r.step = uidset.Subtract(r.left, r.group), 0
	}
	waiting := uidset.List(uidset.Subtract(r.group, a.reported))
	if r.step == stepEnd {
		a.endGroup(waiting)
		return
	}
	items, slots := a.request.step(r.step)
	var uids imap.UIDSet
	for _, uid := range waiting {
		m := a.incomplete.byUID[uid]
		if slices.ContainsFunc(slots, func(slot int) bool { return m == nil || !m.got[slot] }) {
			uidset.Add(&uids, uid)
		}
	}
	if len(uids) > 0 {
		a.messages = a.lease.Fetch(a.ctx, imapclient.Fetch{UIDs: uids, Items: "UID" + items})
	}
}

// step returns the items to fetch in a step of a repair, and the requested slots that they can fill.
func (q *request) step(step int) (items string, slots []int) {
	fills := []int{step}
	switch step {
	case stepHeader:
		items, fills = " BODY.PEEK[HEADER]", []int{itemEnvelope, itemInternalDate}
	case stepText:
		items, fills = " BODY.PEEK[]", []int{itemBody, itemBodyStructure, itemSize}
	case stepRest:
		for slot := namedItems; slot < q.firstSection()+len(q.sections); slot++ {
			slots = append(slots, slot)
		}
		return q.rest, slots
	default:
		items = " " + itemNames[step]
	}
	return items, slices.DeleteFunc(fills, func(slot int) bool { return !q.named[slot] })
}

// derive fills the current message's empty slots from its parsed header or text. A message without
// any date gets the beginning of 1970, so that all nodes give the same answer.
func (a *fetchAnswer) derive(parsed *message.Message) {
	_, slots := a.request.step(a.repair.step)
	for _, slot := range slots {
		if a.current.got[slot] {
			continue
		}
		a.current.setValue(slot, itemNames[slot], func(e *imapwire.Encoder) {
			switch slot {
			case itemEnvelope:
				e.Buf = append(e.Buf, parsed.Envelope...)
			case itemInternalDate:
				e.DateTime(cmp.Or(parsed.Date, time.Unix(0, 0).UTC()))
			case itemSize:
				e.Number(uint64(parsed.Size))
			default:
				e.Buf = parsed.AppendBodyStructure(e.Buf, slot == itemBodyStructure)
			}
		})
	}
}

// endGroup delivers the rest of a group as the server has sent it. The answer fails if items are
// missing, or if the server has explained a NIL by a refusal.
func (a *fetchAnswer) endGroup(uids []imap.UID) {
	for _, uid := range uids {
		m := a.incomplete.remove(uid)
		switch {
		case m != nil && m.isFinal && a.repair.refusal == nil && a.request.lacksOnlyBinary(m):
			a.omitted = errUndecodable
		case m == nil || m.count < a.request.count || m.blank && a.repair.refusal != nil:
			a.failed = cmp.Or(a.failed, a.repair.refusal, errUnreadable)
		}
		if m != nil && m.count > 0 {
			a.ready = append(a.ready, m)
		}
		a.reported.AddNum(uid)
	}
	a.repair.group = nil
}

// lacksOnlyBinary reports whether m has all items except some BINARY or BINARY.SIZE. Cyrus 3.6 omits
// these if it cannot decode the part, and answers OK.
func (q *request) lacksOnlyBinary(m *heldMessage) bool {
	lacking := 0
	for i, section := range q.sections {
		isBinary := section.Kind == imapwire.SectionBinary || section.Kind == imapwire.SectionBinarySize
		if isBinary && !m.got[q.firstSection()+i] {
			lacking++
		}
	}
	return lacking > 0 && m.count+lacking == q.count
}
