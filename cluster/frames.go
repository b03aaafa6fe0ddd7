package cluster

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/starling-mail/starling/eventbus/codec"
)

// The format of a stream. The node that opened the stream sends frames, each preceded by its length
// in four bytes. The first frame is a hello. The others contain events (package codec),
// announcements, requests or replies.
//
// The other node sends answers of eight bytes. It answers each complete announcement with the
// announcement's number, marked by interest.AnswerBit. All other answers are the number of the next
// event that the node expects. The node sends them after the hello and after each heartbeat, which
// is a frame of events without any event. While other frames keep arriving, it sends one such
// answer every heartbeat interval. An idle stream skips heartbeats, see pacemaker.

const (
	frameHead  = 4
	answerSize = 8
	helloSize  = 36
	maxHello   = 1 << 10 // including fields of newer versions
)

// helloMagic begins a hello. Its last byte is the version of the stream format.
var helloMagic = [4]byte{'S', 'T', 'S', 1}

var (
	errHello    = errors.New("the first frame of the stream is not a valid hello for this node")
	errTooLarge = errors.New("frame is too large")
)

// A hello identifies both nodes and the numbers of the events that follow.
type hello struct {
	to       uint64 // instance of the receiver
	instance uint64 // instance of the sender
	epoch    uint64 // identifies the sender's queue; numbers of different epochs are unrelated
	next     uint64 // number of the first event that follows
}

func (h *hello) append(dst []byte) []byte {
	dst = append(dst, helloMagic[:]...)
	for _, v := range []uint64{h.to, h.instance, h.epoch, h.next} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return dst
}

func parseHello(b []byte) (h hello, err error) {
	if len(b) < helloSize || [4]byte(b) != helloMagic {
		return hello{}, errHello
	}
	b = b[len(helloMagic):]
	for i, v := range []*uint64{&h.to, &h.instance, &h.epoch, &h.next} {
		*v = binary.BigEndian.Uint64(b[8*i:])
	}
	return h, nil
}

// flagByte encodes up to eight flags, the first one in the lowest bit.
func flagByte(flags ...bool) (b byte) {
	for i, set := range flags {
		if set {
			b |= 1 << i
		}
	}
	return b
}

// appendFrame appends a frame: its length, then the bytes that the function write appends.
func appendFrame(dst []byte, write func([]byte) []byte) []byte {
	at := len(dst)
	dst = write(append(dst, 0, 0, 0, 0))
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-frameHead))
	return dst
}

// readFrame reads one frame into buf, or into a larger buffer if buf is too small.
func readFrame(r *bufio.Reader, buf []byte, limit int) ([]byte, error) {
	head, err := r.Peek(frameHead)
	if err != nil {
		return buf[:0], err
	}
	size := binary.BigEndian.Uint32(head)
	if uint64(size) > uint64(limit) {
		return buf[:0], errTooLarge
	}
	r.Discard(frameHead) // cannot fail after Peek
	if cap(buf) < int(size) {
		buf = make([]byte, size, min(2*int(size), codec.MaxFrame))
	}
	buf = buf[:size]
	_, err = io.ReadFull(r, buf)
	return buf, err
}
