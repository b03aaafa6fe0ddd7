package upstream

import (
	"bytes"
	"io"
	"slices"
	"strconv"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// maxHeld limits the octets of one message's sections in memory. Further sections go to the spool.
const maxHeld = 1 << 20

// A heldMessage collects the items of a message until all have arrived. A server may send them in
// any order, and in several responses (RFC 9051 §7.5.2). The last one, usually the body, is not held:
// the client reads it from the server's connection.
type heldMessage struct {
	uid   imap.UID                // 0: not known yet
	items []mailstore.RelayedItem // by slot
	got   []bool
	count int // of the items
	// blank is set if a section that every message has is NIL. That is valid, but it is also Dovecot's
	// answer for an expunged message.
	blank  bool
	buf    []byte // memory of the items
	drafts []mailstore.Draft
	// isFinal is set if the latest response was an intact answer to the repair's FETCH of the sections.
	isFinal bool

	flags    mailbox.Flags
	hasFlags bool
}

func newHeldMessage(q *request) *heldMessage {
	slots := q.firstSection() + len(q.sections)
	return &heldMessage{items: make([]mailstore.RelayedItem, slots), got: make([]bool, slots)}
}

func (m *heldMessage) reset() {
	for _, d := range m.drafts {
		d.Discard()
	}
	clear(m.got)
	*m = heldMessage{items: m.items, got: m.got, buf: m.buf[:0]}
}

func (m *heldMessage) set(slot int, item mailstore.RelayedItem) {
	m.items[slot], m.got[slot] = item, true
	m.count++
}

// setValue sets a slot to the value that write encodes.
func (m *heldMessage) setValue(slot int, name string, write func(*imapwire.Encoder)) {
	e, start := imapwire.Encoder{Buf: m.buf}, len(m.buf)
	write(&e)
	m.buf = e.Buf
	m.set(slot, mailstore.RelayedItem{Name: name, Value: m.buf[start:]})
}

// merge takes over the items of an earlier response, which may be nil.
func (m *heldMessage) merge(earlier *heldMessage) {
	if earlier == nil {
		return
	}
	for slot, got := range earlier.got {
		if !got || m.got[slot] {
			continue
		}
		if item := earlier.items[slot]; item.Section == nil {
			m.setValue(slot, item.Name, func(e *imapwire.Encoder) { e.Buf = append(e.Buf, item.Value...) })
		} else if data, inMemory := item.Data.(*bytes.Reader); inMemory {
			item.Data, _ = m.buffer(data, item.Size) // memory does not fail
			m.set(slot, item)
		} else {
			m.set(slot, item)
		}
	}
	if !m.hasFlags {
		m.flags, m.hasFlags = earlier.flags, earlier.hasFlags
	}
	m.blank, m.drafts = m.blank || earlier.blank, append(m.drafts, earlier.drafts...)
}

// buffer reads a section into memory.
func (m *heldMessage) buffer(data io.Reader, size int64) (io.Reader, error) {
	start := len(m.buf)
	m.buf = slices.Grow(m.buf, int(size))[:start+int(size)]
	_, err := io.ReadFull(data, m.buf[start:])
	return bytes.NewReader(m.buf[start:]), err
}

// size returns the approximate cost of keeping m, in octets.
func (m *heldMessage) size() int { return cap(m.buf) + 96*len(m.items) + maxHeld*len(m.drafts) }

// incomplete has the messages that wait for further responses.
type incomplete struct {
	byUID map[imap.UID]*heldMessage
	// at has the UIDs of these messages by their imapclient.Messages.Position, for responses without a
	// UID.
	at map[uint64]imap.UID
	// unnamed is the last response whose UID is unknown, and unnamedAt its position.
	unnamed   *heldMessage
	unnamedAt uint64
	size      int // of the messages in byUID
	// damaged is set if one of the messages certainly needs a repair.
	damaged bool
}

// remove removes a message and returns it, or nil.
func (in *incomplete) remove(uid imap.UID) *heldMessage {
	m := in.byUID[uid]
	if m != nil {
		delete(in.byUID, uid)
		in.size -= m.size()
	}
	return m
}

// add keeps m, unless all messages would then exceed limit octets. A repair asks for the items again.
func (in *incomplete) add(m *heldMessage, position uint64, limit int) {
	switch {
	case m.uid == 0:
		in.setUnnamed(m, position)
	case in.size+m.size() > limit:
		m.reset()
	default:
		if in.byUID == nil {
			in.byUID = map[imap.UID]*heldMessage{}
		}
		if in.at == nil || len(in.at) > 2*len(in.byUID) {
			in.at = map[uint64]imap.UID{}
		}
		in.byUID[m.uid], in.at[position] = m, m.uid
		in.size += m.size()
	}
}

func (in *incomplete) setUnnamed(m *heldMessage, position uint64) {
	if in.unnamed != nil {
		in.unnamed.reset()
	}
	in.unnamed, in.unnamedAt = m, position
}

func (in *incomplete) clear() {
	for _, m := range in.byUID {
		m.reset()
	}
	in.setUnnamed(nil, 0)
	*in = incomplete{}
}

// readResponse reads the current FETCH response into a.current, and reports whether this message is
// complete. Otherwise a.current is empty afterwards. first is the item that was read last, or nil.
func (a *fetchAnswer) readResponse(first *imapclient.Item) bool {
	m, position := a.current, a.messages.Position()
	var parsed *message.Message
	last := -1 // slot of the last item
	invalid := false
	for i := first; i != nil; i = a.messages.Item() {
		switch {
		case i.Name == "UID":
			if !a.identify(imap.UID(i.Number), position) {
				m.reset()
				return false
			}
		case i.Name == "FLAGS":
			m.flags, m.hasFlags = i.Flags, true
		case a.repair.parses():
			if i.Body != nil && i.Body.Size() > 0 {
				parsed = a.repair.parse(i.Body)
			}
		default:
			slot := a.request.slot(i.Name, m.got)
			if slot < 0 {
				continue
			}
			last = slot
			switch {
			case i.TooBig || i.Invalid || last < cachedItems && bytes.EqualFold(i.Raw, []byte("NIL")):
				invalid = true
			case last < a.request.firstSection():
				a.readValue(last, i)
			case a.readSection(last, i) || a.err != nil:
				return a.err == nil
			}
		}
	}
	if a.messages.Damaged() && last >= 0 && m.got[last] {
		m.got[last] = false // a stray parenthesis or a wrong length may have cut it short
		m.count--
	}
	if uid := a.incomplete.at[position]; m.uid == 0 && uid != 0 && !a.identify(uid, position) {
		m.reset()
		return false
	}
	if parsed != nil && m.uid != 0 && !a.messages.Damaged() {
		a.derive(parsed)
	}
	if m.uid != 0 && m.count == a.request.count && !m.blank && !a.waitsForRepair(0) {
		return true
	}
	a.setAside(position, invalid)
	return false
}

// setAside keeps the incomplete current message for later responses, and begins a new one.
func (a *fetchAnswer) setAside(position uint64, hasInvalidItem bool) {
	m := a.current
	isIntact := !hasInvalidItem && !m.blank && !a.messages.Damaged()
	if !isIntact {
		a.incomplete.damaged = true
	}
	m.isFinal = isIntact && a.repair.active() && a.repair.step == stepRest
	if m.uid != 0 || m.count > 0 {
		a.incomplete.add(m, position, a.repair.heldLimit())
		a.current = newHeldMessage(a.request)
	}
}

// waitsForRepair reports whether the current message, with a further section of this size, is held
// until earlier messages are repaired. This keeps the server's order, as far as memory allows.
func (a *fetchAnswer) waitsForRepair(size int64) bool {
	m, in := a.current, &a.incomplete
	room := min(a.repair.heldLimit()-in.size-2*m.size()-maxHeld, maxHeld-len(m.buf)) // buffers grow in steps
	return (in.damaged || a.repair.active()) && size <= int64(room/2) && room > 0
}

// identify gives the current message its UID and its earlier items. It returns false if the message
// was not requested, or was delivered already.
func (a *fetchAnswer) identify(uid imap.UID, position uint64) bool {
	m, in := a.current, &a.incomplete
	if !a.piece.Contains(uid) || a.reported.Contains(uid) || m.uid != 0 && m.uid != uid {
		return false
	}
	m.uid = uid
	m.merge(in.remove(uid))
	if in.unnamedAt == position {
		m.merge(in.unnamed)
		in.unnamed = nil
	}
	return true
}

// readValue adds an item that is no section to the current message.
func (a *fetchAnswer) readValue(slot int, i *imapclient.Item) {
	a.current.setValue(slot, i.Name, func(e *imapwire.Encoder) {
		switch slot {
		case itemSize:
			e.Buf = strconv.AppendInt(e.Buf, i.Number, 10)
		case itemInternalDate:
			e.DateTime(i.Time)
		default:
			e.Buf = append(e.Buf, i.Raw...)
		}
	})
}

// readSection adds a section to the current message. It returns true if this completes the message
// and the content is still unread.
func (a *fetchAnswer) readSection(slot int, i *imapclient.Item) (streams bool) {
	m, s := a.current, &a.request.sections[slot-a.request.firstSection()]
	item := mailstore.RelayedItem{Section: s, Size: i.Number}
	if i.Body == nil {
		m.blank = m.blank || everyMessageHas(s)
		m.set(slot, item)
		return false
	}
	// The form of the literal matters to clients only with BINARY (RFC 3516 §4.3).
	item.Data, item.Size, item.Binary = i.Body, i.Body.Size(), s.Kind == imapwire.SectionBinary && i.Body.Binary()
	if p := s.Partial; p != nil && p.Offset == 0 && item.Size > p.Size { // the server has ignored the length
		item.Data, item.Size = io.LimitReader(i.Body, p.Size), p.Size
	}
	var err error
	streams = m.uid != 0 && m.count+1 == a.request.count && !a.isEarly && !a.waitsForRepair(item.Size)
	switch {
	case streams:
	case item.Size <= int64(maxHeld-len(m.buf)):
		item.Data, err = m.buffer(item.Data, item.Size)
	default:
		var spooled mailstore.Draft
		spooled, err = a.fetcher.receiver.Receive(a.ctx, item.Data, item.Size)
		if err == nil {
			m.drafts, item.Data = append(m.drafts, spooled), spooled.(*draft).Reader()
		}
	}
	m.set(slot, item)
	a.err = Fault("fetch", err, false)
	return streams
}
