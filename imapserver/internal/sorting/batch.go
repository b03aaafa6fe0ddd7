package sorting

import (
	"hash/maphash"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
)

// A Batch collects values of messages that are missing in a Table.
type Batch struct {
	keys    []Key
	columns [keys]column
	bytes   int
	buf     []byte
	texts   map[string]string // the texts so far: many messages have equal ones
}

// NewBatch returns an empty Batch for the values of these keys.
func NewBatch(keys []Key) *Batch { return &Batch{keys: keys, texts: map[string]string{}} }

// Bytes returns the approximate memory that the values need.
func (b *Batch) Bytes() int { return b.bytes }

// A Message has the data from which a Batch computes the values of a message. A field may be zero
// if the Batch has no key that needs it.
type Message struct {
	UID      imap.UID
	Received time.Time         // INTERNALDATE, for Arrival and Sent
	Size     int64             // for Size
	Header   *message.SortData // for all other keys
}

// Add adds a message.
func (b *Batch) Add(m Message) {
	for _, key := range b.keys {
		c := &b.columns[key]
		c.uids = append(c.uids, m.UID)
		switch key {
		case Arrival:
			c.Numbers = append(c.Numbers, m.Received.Unix())
		case Sent:
			sent := m.Header.Date
			if sent.IsZero() {
				sent = m.Received
			}
			c.Numbers = append(c.Numbers, sent.Unix())
		case Size:
			c.Numbers = append(c.Numbers, m.Size)
		case Ancestors:
			c.Links = append(c.Links, b.links(m.Header))
			b.bytes += 40
		default:
			c.Texts = append(c.Texts, b.text(key, m.Header))
			b.bytes += 8
		}
		b.bytes += 12
	}
}

// text returns the value of a key whose values are Texts.
func (b *Batch) text(key Key, h *message.SortData) string {
	b.buf = b.buf[:0]
	switch key {
	case Subject:
		base, _ := BaseSubject(string(h.Subject))
		b.buf = AppendCollated(b.buf, base)
	case From:
		b.local(h, message.EnvelopeFrom)
	case To:
		b.local(h, message.EnvelopeTo)
	case Cc:
		b.local(h, message.EnvelopeCc)
	case DisplayFrom:
		b.display(h, message.EnvelopeFrom)
	case DisplayTo:
		b.display(h, message.EnvelopeTo)
	}
	text, ok := b.texts[string(b.buf)]
	if !ok {
		text = string(b.buf)
		b.texts[text] = text
		b.bytes += len(text)
	}
	return text
}

// local appends the part before the @ of the first address.
func (b *Batch) local(h *message.SortData, member int) {
	a, _ := h.Address(member)
	b.buf = AppendCollated(b.buf, message.DecodeHeader(string(a.Mailbox)))
}

// display appends the name in the first address, or else the address itself (RFC 5957 §3).
func (b *Batch) display(h *message.SortData, member int) {
	a, _ := h.Address(member)
	name := message.DecodeHeader(string(a.Name))
	if name == "" {
		name = message.DecodeHeader(string(a.Mailbox))
		if a.Host != nil {
			name += "@" + message.DecodeHeader(string(a.Host))
		}
	}
	b.buf = AppendCollated(b.buf, name)
}

// links returns the hashes of the message's ids. If the message has no References, its first
// In-Reply-To counts as its only reference (RFC 5256 §3).
func (b *Batch) links(h *message.SortData) Links {
	var l Links
	_, l.Reply = BaseSubject(string(h.Subject))
	if len(h.MessageID) > 0 {
		l.ID = hashID(h.MessageID)
	}
	references := h.References
	if len(references) == 0 && len(h.InReplyTo) > 0 {
		references = [][]byte{h.InReplyTo}
	}
	if len(references) > 0 {
		l.References = make([]uint64, len(references))
		b.bytes += 8 * len(references)
	}
	for i, id := range references {
		l.References[i] = hashID(id)
	}
	return l
}

// seed makes the hashes unpredictable, so that nobody can write a message id that has the hash of
// another one. By chance, two of a million ids have the same hash once in 37 million mailboxes.
var seed = maphash.MakeSeed()

// hashID returns the hash of a message id, which is never 0.
func hashID(id []byte) uint64 { return max(maphash.Bytes(seed, message.NormalMessageID(id)), 1) }
