package cluster

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/internal/format/nodemsg"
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

// Flags of a meta. Do not reuse the blank bits, which nodes of 0.17.0 set.
const (
	drainingFlag = 1 << iota
	interestFlag
	requestsFlag
	batchFlag
	_
	messagesFlag
	_
	closedFlag
)

// The second byte of flags.
const (
	_ = 1 << iota
	listenersFlag
)

var errMeta = errors.New("a member's metadata are malformed")

// A meta is the metadata of a node that gossip distributes to the other nodes.
type meta struct {
	instance uint64 // random for each process, so that a restarted node is recognised as new
	draining bool
	closed   bool // the node is in Close, so it has no clients
	// The node understands announcements, and sends other nodes only the events that they listen
	// to.
	interest  bool
	batch     bool          // see Options.Batch
	requests  bool          // the node accepts requests
	messages  bool          // the node exchanges requests by messages, see messenger
	listeners bool          // see Options.Listeners
	codecs    []codec.Codec // codecs that the node can read
	version   string        // version of the program, for people
	stream    string        // host:port for streams; without a host, the host of the gossip address
	// Keys that the node accepts, starting with the key in use.
	keys []Fingerprint
}

// append encodes m: the version, the instance, a byte of flags, then the codecs, the program's
// version, the stream address and the keys, each after a byte with its length, and a second byte
// of flags.
func (m *meta) append(dst []byte) []byte {
	dst = append(dst, metaVersion)
	dst = binary.BigEndian.AppendUint64(dst, m.instance)
	flags := flagByte(m.draining, m.interest, m.requests, m.batch, false, m.messages, false, m.closed)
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
	return append(dst, flagByte(false, m.listeners))
}

// parseMeta decodes metadata and ignores trailing fields of newer versions.
func parseMeta(b []byte) (meta, error) {
	r := nodemsg.NewReader(b)
	if version := r.Byte(); version != metaVersion {
		return meta{}, errMeta
	}
	m := meta{instance: r.Uint64()}
	flags := r.Byte()
	m.draining = flags&drainingFlag != 0
	m.interest = flags&interestFlag != 0
	m.requests = flags&requestsFlag != 0
	m.batch = flags&batchFlag != 0
	m.messages = flags&messagesFlag != 0
	m.closed = flags&closedFlag != 0
	for _, c := range metaField(r, maxCodecs) {
		m.codecs = append(m.codecs, codec.Codec(c))
	}
	m.version = string(metaField(r, maxVersion))
	m.stream = string(metaField(r, maxAddress))
	const keySize = len(Fingerprint{})
	keys := metaField(r, maxKeys*keySize)
	m.listeners = r.Byte()&listenersFlag != 0
	if r.Err() != nil || len(keys)%keySize != 0 {
		return meta{}, errMeta
	}
	for key := range slices.Chunk(keys, keySize) {
		m.keys = append(m.keys, Fingerprint(key))
	}
	return m, nil
}

// metaField reads at most limit bytes, after a byte with their number.
func metaField(r *nodemsg.Reader, limit int) []byte {
	size := int(r.Byte())
	if size > limit {
		r.Fail()
	}
	return r.Bytes(size)
}

// codecFor returns the codec for sending to this node: the codec want if the node can read it,
// otherwise MessagePack.
func (m *meta) codecFor(want codec.Codec) codec.Codec {
	if slices.Contains(m.codecs, want) {
		return want
	}
	return codec.MessagePack
}
