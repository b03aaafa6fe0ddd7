package cluster

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
)

// maxRPCData is the largest number of bytes of a request or a reply in one frame. Larger requests
// and replies are split, so that events, heartbeats and other requests need not wait for them.
const maxRPCData = 64 << 10

// The kinds of an rpcFrame, which are its second byte. In a frame of events, the second byte is the
// codec.
const (
	requestFrame = 'q'
	replyFrame   = 'r'
	cancelFrame  = 'w'
)

// rpcVersion is the first byte of an rpcFrame.
const rpcVersion = 1

var errRPCFrame = errors.New("malformed piece of a request or a reply")

// An rpcFrame carries a part of a request or of a reply, or cancels a request. The frames of one
// request are sent in order, mixed with frames of other requests.
type rpcFrame struct {
	kind    byte
	last    bool          // the last part
	failed  bool          // the reply is an error, see appendFailure
	caller  uint64        // instance of the node that sent the request
	number  uint64        // of the request; unique and ascending for each caller
	offset  uint64        // number of bytes in the parts before this one
	timeout time.Duration // in a request: how long the caller waits, in whole milliseconds; 0: unknown
	data    []byte
}

const (
	lastFlag = 1 << iota
	failedFlag
)

// isRPCFrame reports whether a frame holds an rpcFrame, by its first bytes.
func isRPCFrame(b []byte) bool {
	return len(b) >= 2 && b[0] == rpcVersion && (b[1] == requestFrame || b[1] == replyFrame || b[1] == cancelFrame)
}

// append encodes p: the two bytes that begin each frame, a byte of flags, the caller in eight
// bytes, the number, the offset, the timeout, the length of the data, and the data.
func (p *rpcFrame) append(dst []byte) []byte {
	dst = append(dst, rpcVersion, p.kind, flagByte(p.last, p.failed))
	dst = binary.BigEndian.AppendUint64(dst, p.caller)
	for _, v := range []uint64{p.number, p.offset, uint64(p.timeout.Milliseconds()), uint64(len(p.data))} {
		dst = binary.AppendUvarint(dst, v)
	}
	return append(dst, p.data...)
}

// parseRPCFrame decodes an rpcFrame and ignores trailing fields of newer versions. The data in the
// result share memory with b.
func parseRPCFrame(b []byte) (rpcFrame, error) {
	if !isRPCFrame(b) {
		return rpcFrame{}, errRPCFrame
	}
	r := nodemsg.NewReader(b[1:]) // after rpcVersion
	p := rpcFrame{kind: r.Byte()}
	flags := r.Byte()
	p.last = flags&lastFlag != 0
	p.failed = flags&failedFlag != 0
	p.caller = r.Uint64()
	p.number = r.Uvarint(math.MaxUint64)
	p.offset = r.Uvarint(math.MaxUint64)
	const maxMilliseconds = uint64(24 * time.Hour / time.Millisecond) // keeps the Duration from overflowing
	milliseconds := min(r.Uvarint(math.MaxUint64), maxMilliseconds)
	p.timeout = time.Duration(milliseconds) * time.Millisecond
	p.data = r.Bytes(r.Count(1))
	if r.Err() != nil {
		return rpcFrame{}, errRPCFrame
	}
	return p, nil
}
