package watch

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// A message is a request that announces the mailboxes watched by its sender. Its format is:
//
//   - kind, 1 byte
//   - instance, 8 bytes
//   - number and base
//   - flags, 1 byte
//   - with flagView: the number of names, and each name after its length of 1 byte
//   - the number of entries, and for each entry 16 bytes of mailbox ID and 1 byte of state
//
// Numbers without a size are uvarints.
type message struct {
	instance uint64
	number   uint64 // increases with each request of an instance
	base     uint64 // the entries include all changes since the request of this number; 0: they begin the whole list
	whole    bool   // the list is complete with this message
	hasView  bool
	view     []string // names of the nodes that the sender sees
	raw      []byte   // the entries
}

const (
	flagWhole = 1 << 0
	flagView  = 1 << 1
	entrySize = 17
	maxName   = 255  // of a node's name, as in package cluster
	maxView   = 4096 // nodes in a view
)

var errMessage = errors.New("watch: invalid request")

// append appends the message without its entries. The caller must then append the given number of
// entries.
func (m *message) append(b []byte, entries int) []byte {
	b = slices.Grow(b, 64+entries*entrySize)
	b = append(b, nodemsg.Watched)
	b = binary.BigEndian.AppendUint64(b, m.instance)
	b = binary.AppendUvarint(b, m.number)
	b = binary.AppendUvarint(b, m.base)
	flags := byte(0)
	if m.whole {
		flags |= flagWhole
	}
	if m.hasView {
		flags |= flagView
	}
	b = append(b, flags)
	if m.hasView {
		b = binary.AppendUvarint(b, uint64(len(m.view)))
		for _, name := range m.view {
			b = append(b, byte(len(name)))
			b = append(b, name...)
		}
	}
	return binary.AppendUvarint(b, uint64(entries))
}

func appendEntry(b []byte, box mailbox.ID, s state) []byte {
	return append(append(b, box[:]...), byte(s))
}

// decode reads a message. The result refers to b.
func decode(b []byte) (*message, error) {
	r := nodemsg.NewReader(b)
	m := new(message)
	kind := r.Byte()
	m.instance = r.Uint64()
	m.number = r.Uvarint(math.MaxUint64)
	m.base = r.Uvarint(math.MaxUint64)
	flags := r.Byte()
	m.whole = flags&flagWhole != 0
	m.hasView = flags&flagView != 0
	if m.hasView {
		m.view = readView(r)
	}
	m.raw = r.Bytes(r.Count(entrySize) * entrySize)
	if r.End() != nil || kind != nodemsg.Watched || m.base >= m.number {
		return nil, errMessage
	}
	for _, s := range m.entries {
		if s > able {
			return nil, errMessage
		}
	}
	return m, nil
}

// entries yields the mailboxes in m with their states.
func (m *message) entries(yield func(mailbox.ID, state) bool) {
	for e := range slices.Chunk(m.raw, entrySize) {
		if !yield(mailbox.ID(e[:16]), state(e[16])) {
			return
		}
	}
}

// readView returns the names of a view, sorted and without duplicates.
func readView(r *nodemsg.Reader) []string {
	count := r.Count(1)
	if count > maxView {
		r.Fail()
		return nil
	}
	names := make([]string, count)
	for i := range names {
		size := int(r.Byte())
		names[i] = string(r.Bytes(size))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
