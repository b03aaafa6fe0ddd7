package nodemsg

import (
	"encoding/binary"
	"errors"
)

// ErrMalformed is the error of a Reader that has failed.
var ErrMalformed = errors.New("malformed message from another node")

// A Reader reads the fields of one message in order. It checks each length against the remaining
// input, so a message cannot cause an allocation that is larger than itself.
//
// After the first failure all methods return zero values. So a caller reads all fields, and then
// checks End before it uses any of them.
type Reader struct {
	rest []byte
	err  error
}

// NewReader returns a Reader of message, which must not change while it is read.
func NewReader(message []byte) *Reader { return &Reader{rest: message} }

// Fail marks the message as malformed. Callers use it for values that they find invalid.
func (r *Reader) Fail() {
	r.rest = nil
	r.err = ErrMalformed
}

// Err returns ErrMalformed after a failure, and otherwise nil.
func (r *Reader) Err() error { return r.err }

// End is Err for the end of a message: unread input is a failure too.
func (r *Reader) End() error {
	if len(r.rest) > 0 {
		r.Fail()
	}
	return r.err
}

// Len returns the number of unread bytes. It is 0 after a failure.
func (r *Reader) Len() int { return len(r.rest) }

// Bytes reads n bytes. The result is a part of the message, not a copy.
func (r *Reader) Bytes(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.Fail()
		return nil
	}
	field := r.rest[:n]
	r.rest = r.rest[n:]
	return field
}

// Fill reads len(field) bytes into field.
func (r *Reader) Fill(field []byte) { copy(field, r.Bytes(len(field))) }

// Byte reads one byte.
func (r *Reader) Byte() byte {
	var field [1]byte
	r.Fill(field[:])
	return field[0]
}

// Uint32 reads a big-endian integer of 4 bytes.
func (r *Reader) Uint32() uint32 {
	var field [4]byte
	r.Fill(field[:])
	return binary.BigEndian.Uint32(field[:])
}

// Uint64 reads a big-endian integer of 8 bytes.
func (r *Reader) Uint64() uint64 {
	var field [8]byte
	r.Fill(field[:])
	return binary.BigEndian.Uint64(field[:])
}

// Uvarint reads an integer of variable length. A value above limit is a failure.
func (r *Reader) Uvarint(limit uint64) uint64 {
	value, size := binary.Uvarint(r.rest)
	if size <= 0 || value > limit {
		r.Fail()
		return 0
	}
	r.rest = r.rest[size:]
	return value
}

// Count reads a uvarint with the number of following items, each of which has at least itemSize
// bytes. It fails if the message is too short for them.
func (r *Reader) Count(itemSize int) int {
	return int(r.Uvarint(uint64(len(r.rest) / itemSize)))
}

// Text reads a string after a uvarint with its length.
func (r *Reader) Text() string { return string(r.Bytes(r.Count(1))) }
