package cluster

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/starling-mail/starling/eventbus/codec"
)

// Limits on a node's metadata, in bytes. Together they stay below the limit of memberlist (512).
const (
	maxName    = 63
	maxVersion = 64
	maxAddress = 128
	maxCodecs  = 16
)

// metaVersion is the first byte of a meta.
const metaVersion = 1

// Flags of a meta.
const (
	drainingFlag = 1 << iota
	interestFlag
	requestsFlag
	batchFlag
)

var errMeta = errors.New("a member's metadata are malformed")

// A meta is the metadata of a node that gossip distributes to the other nodes.
type meta struct {
	instance uint64 // random for each process, so that a restarted node is recognised as new
	draining bool
	// The node understands announcements, and sends other nodes only the events that they listen
	// to.
	interest bool
	batch    bool          // see Options.Batch
	requests bool          // the node accepts requests
	codecs   []codec.Codec // codecs that the node can read
	version  string        // version of the program, for people
	stream   string        // host:port for streams; without a host, the host of the gossip address
	// Keys that the node accepts, starting with the key in use; empty if the node does not report
	// them.
	keys []Fingerprint
}

// append encodes m: the version, the instance, a byte of flags, then the codecs, the program's
// version, the stream address and the keys, each after a byte with its length.
func (m *meta) append(dst []byte) []byte {
	dst = append(dst, metaVersion)
	dst = binary.BigEndian.AppendUint64(dst, m.instance)
	flags := flagByte(m.draining, m.interest, m.requests, m.batch)
	dst = append(dst, flags, byte(len(m.codecs)))
	for _, c := range m.codecs {
		dst = append(dst, byte(c))
	}
	dst = append(append(dst, byte(len(m.version))), m.version...)
	dst = append(append(dst, byte(len(m.stream))), m.stream...)
	dst = append(dst, byte(len(m.keys)*len(Fingerprint{})))
	for _, k := range m.keys {
		dst = append(dst, k[:]...)
	}
	return dst
}

// parseMeta decodes metadata and ignores trailing fields of newer versions.
func parseMeta(b []byte) (m meta, err error) {
	if len(b) < 10 || b[0] != metaVersion {
		return meta{}, errMeta
	}
	m.instance = binary.BigEndian.Uint64(b[1:])
	m.draining, m.interest, m.requests, m.batch = b[9]&drainingFlag != 0, b[9]&interestFlag != 0, b[9]&requestsFlag != 0, b[9]&batchFlag != 0
	b = b[10:]
	text := func(limit int) (s []byte) {
		if err != nil || len(b) < 1 || int(b[0]) > min(limit, len(b)-1) {
			err = errMeta
			return nil
		}
		s, b = b[1:1+b[0]], b[1+b[0]:]
		return s
	}
	for _, c := range text(maxCodecs) {
		m.codecs = append(m.codecs, codec.Codec(c))
	}
	m.version, m.stream = string(text(maxVersion)), string(text(maxAddress))
	if len(b) > 0 { // older nodes do not send keys
		const size = len(Fingerprint{})
		keys := text(maxKeys * size)
		if err != nil || len(keys)%size != 0 {
			return meta{}, errMeta
		}
		for k := range slices.Chunk(keys, size) {
			m.keys = append(m.keys, Fingerprint(k))
		}
	}
	if err != nil {
		return meta{}, err
	}
	return m, nil
}

// codecFor returns the codec for sending to this node: the codec want if the node can read it,
// otherwise MessagePack.
func (m *meta) codecFor(want codec.Codec) codec.Codec {
	if slices.Contains(m.codecs, want) {
		return want
	}
	return codec.MessagePack
}
