package codec

import (
	"math"

	"github.com/emersion/go-imap/v2"
	"github.com/tinylib/msgp/msgp"

	"github.com/starling-mail/starling/mailbox"
)

// An unpacker decodes MessagePack from b. It checks every length against the remaining bytes before
// it allocates memory. After a failure, the unpacker returns zero values.
type unpacker struct {
	b        []byte // the rest
	failed   bool
	trailing bool // elements unknown to this version were skipped
}

func decodePacked(b []byte) (f Frame, ok bool) {
	u := &unpacker{b: b}
	extra := u.list(frameFields)
	f.Origin = u.uint(math.MaxUint64)
	f.First = u.uint(math.MaxUint64)
	n := u.list(0)
	if n > MaxList {
		return Frame{}, false
	}
	for range n {
		u.trailing = false
		e, known := u.event()
		if u.failed || !f.add(e, known, u.trailing) {
			return Frame{}, false
		}
	}
	u.skip(extra)
	return f, !u.failed && len(u.b) == 0
}

// add adds or counts a decoded event. It returns false for an invalid one.
func (f *Frame) add(e mailbox.Event, known, trailing bool) bool {
	if !known {
		f.Unknown++
		return true
	}
	if trailing {
		f.Trailing++
	}
	f.Events = append(f.Events, e)
	return valid(&e)
}

// event decodes one event. If the kind is unknown, event skips the rest and returns false.
func (u *unpacker) event() (e mailbox.Event, ok bool) {
	fields := u.list(0)
	u.check(fields >= 1)
	kind := u.uint(math.MaxUint64)
	if !known(kind) {
		u.skip(fields - 1)
		return e, false
	}
	u.check(fields >= eventFields)
	e.Kind = mailbox.EventKind(kind)
	e.Account = u.id()
	e.Mailbox = u.id()
	e.Name = u.text()
	e.OldName = u.text()
	e.User = u.id()
	if !u.absent() {
		e.Change = u.change()
	}
	extra := fields - eventFields
	if e.Kind == mailbox.EventQuotaWarning && extra > 0 {
		e.Warning = u.warning()
		extra--
	}
	u.rest(extra)
	return e, !u.failed
}

func (u *unpacker) warning() *mailbox.QuotaWarning {
	extra := u.list(warningFields)
	w := &mailbox.QuotaWarning{Resource: u.text(), Percent: int(u.uint(math.MaxInt32)), Usage: int64(u.uint(math.MaxInt64)), Limit: int64(u.uint(math.MaxInt64)), Root: u.text()}
	u.rest(extra)
	return w
}

func (u *unpacker) change() *mailbox.Change {
	extra := u.list(changeFields)
	c := &mailbox.Change{
		Line:     u.uint(math.MaxUint64),
		Prev:     mailbox.ModSeq(u.uint(math.MaxInt64)),
		ModSeq:   mailbox.ModSeq(u.uint(math.MaxInt64)),
		Added:    u.uids(),
		Expunged: u.uids(),
	}
	n := u.list(0)
	u.check(n <= MaxList)
	for range n {
		extra := u.list(flagsFields)
		f := mailbox.FlagChange{Flags: mailbox.Flags{System: mailbox.SystemFlags(u.uint(math.MaxUint8)), Keywords: u.text()}, User: u.id(), UIDs: u.uids()}
		u.rest(extra)
		if u.failed {
			return c
		}
		c.Flags = append(c.Flags, f)
	}
	more := u.list(countsFields)
	c.Counts = mailbox.Counts{
		Messages: uint32(u.uint(math.MaxUint32)), Unseen: uint32(u.uint(math.MaxUint32)), Deleted: uint32(u.uint(math.MaxUint32)),
		Size: int64(u.uint(math.MaxInt64)), DeletedSize: int64(u.uint(math.MaxInt64)), UIDNext: imap.UID(u.uint(math.MaxUint32)),
	}
	u.rest(more)
	c.Truncated = u.bool()
	if extra > 0 {
		c.Merged = u.bool()
		extra--
	}
	u.rest(extra)
	return c
}

func (u *unpacker) uids() imap.UIDSet {
	n := u.list(0)
	if u.check(n%2 == 0); u.failed || n == 0 {
		return nil
	}
	set := make(imap.UIDSet, 0, n/2)
	last := uint64(0)
	for range n / 2 {
		start := last + u.uint(math.MaxUint32)
		stop := start + u.uint(math.MaxUint32)
		if u.check(follows(last, start, stop)); u.failed {
			return nil
		}
		set = append(set, uidRange(start, stop))
		last = stop
	}
	return set
}

// check records a failure if ok is false.
func (u *unpacker) check(ok bool) {
	if !ok {
		u.failed = true
	}
}

// read decodes the next value with a function of the library.
func read[T any](u *unpacker, decode func([]byte) (T, []byte, error)) (zero T) {
	// With 32 bits, the library would take the length of a huge string or extension for negative.
	const bin32, ext32, str32 = 0xc6, 0xc9, 0xdb
	if u.check(len(u.b) < 2 || u.b[1] == 0 || u.b[0] != bin32 && u.b[0] != ext32 && u.b[0] != str32); u.failed {
		return zero
	}
	v, rest, err := decode(u.b)
	if u.check(err == nil); u.failed {
		return zero
	}
	u.b = rest
	return v
}

// list reads the head of an array, which must have at least the given number of elements. It
// returns the number of additional elements.
func (u *unpacker) list(least int) int {
	n := int64(read(u, msgp.ReadArrayHeaderBytes))
	if u.check(n >= int64(least) && n <= int64(len(u.b))); u.failed { // an element takes at least one byte
		return 0
	}
	return int(n) - least
}

// uint reads a number of at most limit.
func (u *unpacker) uint(limit uint64) uint64 {
	v := read(u, msgp.ReadUint64Bytes)
	u.check(v <= limit)
	return min(v, limit)
}

func (u *unpacker) text() string { return read(u, msgp.ReadStringBytes) }
func (u *unpacker) bool() bool   { return read(u, msgp.ReadBoolBytes) }

// id decodes an id. If it is nil, the result is zero.
func (u *unpacker) id() (id [16]byte) {
	if !u.absent() {
		b := read(u, msgp.ReadBytesZC)
		u.check(len(b) == len(id))
		copy(id[:], b)
	}
	return id
}

// absent reports whether the next value is nil, and skips this nil. After a failure it returns
// true.
func (u *unpacker) absent() bool {
	if !msgp.IsNil(u.b) {
		return u.failed
	}
	u.b = u.b[1:]
	return true
}

// skip skips n values of any type. Unlike the library's Skip it does not recurse for nested values.
func (u *unpacker) skip(n int) {
	for left := int64(n); left > 0 && !u.failed; left-- {
		switch msgp.NextType(u.b) {
		case msgp.ArrayType:
			left += int64(read(u, msgp.ReadArrayHeaderBytes))
		case msgp.MapType:
			left += 2 * int64(read(u, msgp.ReadMapHeaderBytes))
		default:
			read(u, func(b []byte) (any, []byte, error) {
				rest, err := msgp.Skip(b)
				return nil, rest, err
			})
		}
	}
}

// rest skips n elements that this version does not know.
func (u *unpacker) rest(n int) {
	if n > 0 {
		u.trailing = true
	}
	u.skip(n)
}
