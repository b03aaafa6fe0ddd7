package cluster

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/starling-mail/starling/internal/format/nodemsg"
)

const (
	// messageVersion and messageKind are the first two bytes of a message. In a broadcast, the second
	// byte is the codec.
	messageVersion = 1
	messageKind    = 'd'
	// messageSize is the size in bytes from which a message gets no further frame. It is well below
	// the limit of a gossip connection, so larger requests and replies take several messages.
	messageSize = 512 << 10
)

// Flags of a message.
const (
	pingFlag = 1 << iota
	pongFlag
)

var errMessage = errors.New("malformed message")

// A message is one of memberlist's reliable messages, between two messengers.
type message struct {
	ping     bool   // the sender waits for a pong
	pong     bool   // the sender has received a ping in this session
	from, to uint64 // instances
	session  uint64
	number   uint64 // of the sender's earlier messages in this session
	frames   []byte // rpcFrames, each after its length as on a stream
}

// isMessage tells a message from a broadcast, by its first bytes.
func isMessage(b []byte) bool {
	return len(b) >= 2 && b[0] == messageVersion && b[1] == messageKind
}

// append encodes m: two fixed bytes, a byte of flags, both instances in eight bytes each, the
// session, the number, the length of the frames, and the frames.
func (m *message) append(dst []byte) []byte {
	dst = append(dst, messageVersion, messageKind, flagByte(m.ping, m.pong))
	dst = binary.BigEndian.AppendUint64(dst, m.from)
	dst = binary.BigEndian.AppendUint64(dst, m.to)
	dst = binary.AppendUvarint(dst, m.session)
	dst = binary.AppendUvarint(dst, m.number)
	dst = binary.AppendUvarint(dst, uint64(len(m.frames)))
	return append(dst, m.frames...)
}

// parseMessage decodes a message and ignores trailing fields of newer versions. The frames in the
// result share memory with b.
func parseMessage(b []byte) (message, error) {
	if !isMessage(b) {
		return message{}, errMessage
	}
	r := nodemsg.NewReader(b[2:])
	flags := r.Byte()
	m := message{ping: flags&pingFlag != 0, pong: flags&pongFlag != 0}
	m.from = r.Uint64()
	m.to = r.Uint64()
	m.session = r.Uvarint(math.MaxInt64) // leaves room for later sessions
	m.number = r.Uvarint(math.MaxUint64)
	m.frames = r.Bytes(r.Count(1))
	if r.Err() != nil {
		return message{}, errMessage
	}
	return m, nil
}

// rpcFrames decodes the frames of m. Their data share memory with m.
func (m *message) rpcFrames() ([]rpcFrame, error) {
	var list []rpcFrame
	for rest := m.frames; len(rest) > 0; {
		if len(rest) < frameHead {
			return nil, errMessage
		}
		size := binary.BigEndian.Uint32(rest)
		rest = rest[frameHead:]
		if uint64(size) > uint64(len(rest)) {
			return nil, errMessage
		}
		frame, err := parseRPCFrame(rest[:size])
		if err != nil {
			return nil, err
		}
		list = append(list, frame)
		rest = rest[size:]
	}
	return list, nil
}
