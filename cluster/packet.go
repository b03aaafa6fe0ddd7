package cluster

import (
	"encoding/binary"
	"errors"

	"github.com/starling-mail/starling/internal/format/nodemsg"
)

const (
	// packetKind is the second byte of a packet, after messageVersion.
	packetKind = 'p'
	// maxPacket is the largest packet in bytes. With memberlist's label, checksum and encryption, it
	// stays below the 1,400 bytes of memberlist's own datagrams.
	maxPacket = 1280
	// packetOverhead is the largest number of bytes that a frame takes in a packet beyond its length.
	packetOverhead = 2
)

var errPacket = errors.New("malformed packet of broadcasts")

// isPacket tells a packet from a single broadcast and from a message, by its first bytes.
func isPacket(b []byte) bool {
	return len(b) >= 2 && b[0] == messageVersion && b[1] == packetKind
}

// packetsOf puts the frames of broadcasts into packets, each of which fits one datagram. A packet has
// two fixed bytes, and then frames, each after a uvarint with its length.
func packetsOf(frames [][]byte) [][]byte {
	var packets [][]byte
	for _, frame := range frames {
		last := len(packets) - 1
		if last < 0 || len(packets[last])+packetOverhead+len(frame) > maxPacket {
			packets = append(packets, []byte{messageVersion, packetKind})
			last++
		}
		packets[last] = binary.AppendUvarint(packets[last], uint64(len(frame)))
		packets[last] = append(packets[last], frame...)
	}
	return packets
}

// parsePacket returns the frames of a packet. They share memory with b.
func parsePacket(b []byte) ([][]byte, error) {
	if !isPacket(b) {
		return nil, errPacket
	}
	var frames [][]byte
	r := nodemsg.NewReader(b[2:])
	for r.Len() > 0 {
		frame := r.Bytes(r.Count(1))
		if r.Err() != nil || len(frame) == 0 {
			return nil, errPacket
		}
		frames = append(frames, frame)
	}
	return frames, nil
}
