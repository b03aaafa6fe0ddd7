package watch

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/starling-mail/starling/internal/ask"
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
	b = append(b, ask.Watched)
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
	r := reader{b: b}
	kind := r.bytes(1)[0]
	m := &message{instance: binary.BigEndian.Uint64(r.bytes(8)), number: r.uvarint(), base: r.uvarint()}
	flags := r.bytes(1)[0]
	m.whole, m.hasView = flags&flagWhole != 0, flags&flagView != 0
	if m.hasView {
		m.view = r.names()
	}
	entries := r.uvarint()
	if r.failed || kind != ask.Watched || m.base >= m.number || entries != uint64(len(r.b)/entrySize) || len(r.b)%entrySize != 0 {
		return nil, errMessage
	}
	m.raw = r.b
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

// A reader reads from b. If b is too short, it fails, and returns zeros from then on.
type reader struct {
	b      []byte
	failed bool
}

func (r *reader) bytes(n int) []byte {
	if n > len(r.b) {
		r.b, r.failed = nil, true
		return make([]byte, n)
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.b, r.failed = nil, true
		return 0
	}
	r.bytes(n)
	return v
}

// names reads a view. It returns the names sorted, without duplicates.
func (r *reader) names() []string {
	n := r.uvarint()
	if n > min(maxView, uint64(len(r.b))) {
		r.b, r.failed = nil, true
		return nil
	}
	names := make([]string, n)
	for i := range names {
		size := r.bytes(1)[0]
		names[i] = string(r.bytes(int(size)))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
