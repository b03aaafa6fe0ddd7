package incoming

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// An Encoding is the way in which a stored body is compressed. Databases contain these numbers, so
// none is ever reused.
type Encoding byte

// The encodings.
const (
	Plain Encoding = 0
	Zstd  Encoding = 1 // zstd frames (RFC 8878)
	S2    Encoding = 2 // one S2 block, an extension of Snappy's format
	// Frames is for bodies with a blob, which is in zstd's seekable format. The data in the database
	// are the size of the blob (8 bytes, big-endian), then the bytes of the message that precede the
	// content of the blob. So the messages of several recipients can have the same blob.
	Frames Encoding = 3
)

// MaxInline is the largest size in bytes of a body that a store may keep together with its
// metadata. Larger bodies are blobs.
const MaxInline = 1 << 20

// Small is the size in bytes up to which the data about a message need nearly as much space as the
// message itself, and Zstd takes little time. The structure of such a message has no preview unless
// it is in a blob: a store keeps Draft.Preview, or calls Receiver.Preview.
const Small = 3 << 10

// minPack is the smallest size in bytes of a body that Pack tries to compress.
const minPack = 512

// A Codec packs (compresses) and unpacks the bodies of messages. It may be used concurrently. The
// zero Codec packs nothing and unpacks only Plain bodies.
type Codec struct {
	s2  bool          // Pack uses S2
	enc *zstd.Encoder // for frames, and for Pack without S2; nil: nothing is compressed
	dec *zstd.Decoder

	headerEnc *zstd.Encoder // enc with a checksum in each frame
}

// NewCodec returns a Codec for bodies of up to MaxInline bytes. If compress is false, the Codec
// packs nothing, but still unpacks all encodings.
func NewCodec(compress bool) (*Codec, error) {
	concurrency := runtime.GOMAXPROCS(0)
	dec, err := zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(concurrency),
		zstd.WithDecoderMaxMemory(MaxInline))
	if err != nil {
		return nil, err
	}
	c := &Codec{dec: dec}
	if !compress {
		return c, nil
	}
	newEncoder := func(checksum bool) (*zstd.Encoder, error) {
		return zstd.NewWriter(nil,
			zstd.WithEncoderLevel(zstd.SpeedFastest),
			zstd.WithEncoderConcurrency(concurrency),
			zstd.WithWindowSize(frameSize),
			zstd.WithLowerEncoderMem(true),
			zstd.WithEncoderCRC(checksum),
			zstd.WithAllLitEntropyCompression(true)) // base64 has no repetitions, but only 64 different bytes
	}
	c.enc, err = newEncoder(false)
	if err != nil {
		return nil, err
	}
	c.headerEnc, err = newEncoder(true)
	return c, err
}

// NewFastCodec is like NewCodec, but Pack uses S2 for bodies above Small. S2 packs in a fifth and
// unpacks in a third of the time, and the result is 1.3 to 1.6 times as large. Older
// versions of Starling cannot read S2, so it is not for stores that several nodes share: after an
// upgrade of one node, the others still have to read new mail.
func NewFastCodec(compress bool) (*Codec, error) {
	c, err := NewCodec(compress)
	if err == nil {
		c.s2 = compress
	}
	return c, err
}

// Pack compresses body if this saves enough space, and returns the result with its Encoding. The
// result does not share memory with body.
func (c *Codec) Pack(body []byte) ([]byte, Encoding) {
	if len(body) >= minPack {
		var packed []byte
		e := Plain
		switch {
		case c.s2 && len(body) > Small:
			packed, e = packS2(body), S2
		case c.enc != nil:
			packed, e = c.packZstd(body), Zstd
		}
		// A packed body must be unpacked for each reader. This is only worthwhile if packing saves
		// at least an eighth.
		if e != Plain && len(packed) <= len(body)-len(body)/8 {
			return append(make([]byte, 0, len(packed)), packed...), e
		}
	}
	return append(make([]byte, 0, len(body)), body...), Plain
}

// Unpack reverses Pack for a body whose original had this size. The result does not share memory
// with data. The error is of kind Corrupt if data does not contain a body of this size.
func (c *Codec) Unpack(data []byte, e Encoding, size int64) ([]byte, error) {
	if size < 0 || size > MaxInline {
		return nil, damaged(fmt.Errorf("the recorded size of the body is %d bytes, which is impossible", size))
	}
	var body []byte
	switch {
	case e == Plain:
		body = append(make([]byte, 0, len(data)), data...)
	case e == Zstd && c.dec != nil:
		var err error
		if body, err = c.dec.DecodeAll(data, make([]byte, 0, size)); err != nil {
			return nil, damaged(err)
		}
	case e == S2:
		// Decode allocates the length that the data claims, so check this length first.
		n, err := s2.DecodedLen(data)
		if err != nil {
			return nil, damaged(err)
		}
		if int64(n) != size {
			return nil, damaged(fmt.Errorf("the body claims %d bytes, but its recorded size is %d", n, size))
		}
		if body, err = s2.Decode(nil, data); err != nil {
			return nil, damaged(err)
		}
	default:
		return nil, damaged(errors.New("unknown encoding"))
	}
	if int64(len(body)) != size {
		return nil, damaged(fmt.Errorf("the body has %d bytes, but its recorded size is %d", len(body), size))
	}
	return body, nil
}

// Close frees the memory of the codec.
func (c *Codec) Close() {
	if c.enc != nil {
		c.enc.Close()
		c.headerEnc.Close()
	}
	if c.dec != nil {
		c.dec.Close()
	}
}
