package election

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// maxEntries limits the entries of one request.
const maxEntries = 4096

// An operation is the meaning of an entry.
type operation byte

const (
	opClaim   operation = 1 // to the home: let me lead, if nobody does or the named node; who leads?
	opRelease operation = 2 // to the home: I no longer claim the mailbox
	opCheck   operation = 3 // to the leader: answer with your name if you lead
	opReclaim operation = 4 // to a watching node: the leader has changed, so claim the mailbox again
)

// An entry is a message about one mailbox.
type entry struct {
	op       operation
	box      mailbox.ID
	node     string // for opClaim: the leader to replace, if any
	question uint64 // see candidacy.question; not sent
}

// An answer is the result of an entry. Most fields are empty for most operations.
type answer struct {
	leader  string
	watched time.Duration // for opCheck: how long the leader has watched the mailbox
}

// A request carries entries to a node. Its format is the kind, the instance in 8 bytes, the number,
// the count of entries, and for each entry the operation, the mailbox and the node. The reply has
// the leader and the nanoseconds of each answer. Names follow their lengths; numbers are uvarints.
type request struct {
	instance uint64
	number   uint64 // grows with each request of an instance
	entries  []entry
}

// minEntrySize is the size of an entry without a node.
const minEntrySize = 1 + len(mailbox.ID{}) + 1

// masked converts the mailboxes of a request between this node's IDs and those in messages. Nodes
// with Options.Separate send other IDs, so they meet only each other at the homes.
func (e *Election) masked(r request) request {
	if !e.o.Separate {
		return r
	}
	r.entries = slices.Clone(r.entries)
	for i := range r.entries {
		r.entries[i].box[0] ^= 0xff
	}
	return r
}

func (r request) encode() []byte {
	b := []byte{nodemsg.Publishers}
	b = binary.BigEndian.AppendUint64(b, r.instance)
	b = binary.AppendUvarint(b, r.number)
	b = binary.AppendUvarint(b, uint64(len(r.entries)))
	for _, n := range r.entries {
		b = append(b, byte(n.op))
		b = append(b, n.box[:]...)
		b = appendName(b, n.node)
	}
	return b
}

func (a answer) appendTo(b []byte) []byte {
	b = appendName(b, a.leader)
	return binary.AppendUvarint(b, uint64(a.watched))
}

func appendName(b []byte, name string) []byte {
	b = binary.AppendUvarint(b, uint64(len(name)))
	return append(b, name...)
}

func decodeRequest(b []byte) (request, error) {
	in := nodemsg.NewReader(b)
	in.Byte() // the kind
	var r request
	r.instance = in.Uint64()
	r.number = in.Uvarint(math.MaxUint64)
	count := in.Count(minEntrySize)
	if count > maxEntries {
		return request{}, nodemsg.ErrMalformed
	}
	r.entries = make([]entry, count)
	for i := range r.entries {
		n := &r.entries[i]
		n.op = operation(in.Byte())
		in.Fill(n.box[:])
		n.node = in.Text()
	}
	return r, in.End()
}

func decodeReply(b []byte, entries int) ([]answer, error) {
	in := nodemsg.NewReader(b)
	answers := make([]answer, entries)
	for i := range answers {
		answers[i].leader = in.Text()
		answers[i].watched = time.Duration(in.Uvarint(math.MaxInt64))
	}
	return answers, in.End()
}
