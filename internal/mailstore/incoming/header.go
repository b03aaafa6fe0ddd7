package incoming

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// Clients list headers far more often than they read bodies. So a header is packed apart from the rest
// of its message: as the first zstd frame, or as the first literal of an S2 block. Unpack and Open need
// not know that, and the functions here also accept messages that are packed in one piece.

const (
	maxHeader     = frameSize // in bytes; a longer header is read with its body
	headersAtOnce = 16        // blobs that are read at the same time

	// s2Literal is the tag of a literal whose length, less one, follows in two bytes.
	s2Literal = 61 << 2

	// Sizes in a zstd frame (RFC 8878 §3.1.1). A block that cannot be compressed is stored as it is.
	blockHeaderSize = 3
	checksumSize    = 4
	frameOverhead   = zstd.HeaderMaxSize + checksumSize
)

// headerEnd returns the size of the header at the beginning of text, or 0 if it does not end in time.
func headerEnd(text []byte) int {
	end := 0
	for line := range bytes.Lines(text[:min(len(text), maxHeader)]) {
		end += len(line)
		if string(line) == "\r\n" || string(line) == "\n" {
			return end
		}
	}
	return 0
}

func packS2(body []byte) []byte {
	n := headerEnd(body)
	//lint:ignore SA1019 released versions must read these bodies
	rest := s2.Encode(nil, body[n:])
	if n == 0 {
		return rest
	}
	_, lengthSize := binary.Uvarint(rest)
	packed := make([]byte, 0, 2*binary.MaxVarintLen32+n+len(rest))
	packed = binary.AppendUvarint(packed, uint64(len(body)))
	packed = append(packed, s2Literal)
	packed = binary.LittleEndian.AppendUint16(packed, uint16(n-1))
	packed = append(packed, body[:n]...)
	return append(packed, rest[lengthSize:]...)
}

func (c *Codec) packZstd(body []byte) []byte {
	packed := make([]byte, 0, len(body))
	if n := headerEnd(body); n > 0 && len(body) > Small {
		packed = c.enc.EncodeAll(body[:n], packed)
		body = body[n:]
	}
	return c.enc.EncodeAll(body, packed)
}

// firstLiteral returns the bytes with which an S2 block begins, if they are stored as packS2 does.
func firstLiteral(data []byte) []byte {
	_, lengthSize := binary.Uvarint(data)
	data = data[max(lengthSize, 0):]
	if lengthSize <= 0 || len(data) < 3 || data[0] != s2Literal {
		return nil
	}
	n := int(binary.LittleEndian.Uint16(data[1:])) + 1
	return data[3:min(3+n, len(data))]
}

// firstFrame unpacks the zstd frame at the beginning of data. It returns nil unless this is a single
// intact block.
func (c *Codec) firstFrame(data []byte, needsChecksum bool) []byte {
	var h zstd.Header
	if c.dec == nil || h.Decode(data) != nil || !h.FirstBlock.Last || needsChecksum && !h.HasCheckSum {
		return nil
	}
	size := h.HeaderSize + blockHeaderSize + h.FirstBlock.CompressedSize
	if h.HasCheckSum {
		size += checksumSize
	}
	if size > len(data) {
		return nil
	}
	plain, err := c.dec.DecodeAll(data[:size], nil)
	if err != nil {
		return nil
	}
	return plain
}

// A HeaderReader sets the field Header of the rows of one page. It leaves the field empty after any
// failure, which Messages.Body then reports for that message alone.
type HeaderReader struct {
	// CutAt is set by a caller that gives at most this many bytes of the Data of a message without a
	// blob. Incomplete then has the rows whose header needs the whole Data.
	CutAt      int
	Incomplete []int

	codec  *Codec
	inBlob []blobHeader
}

// A blobHeader is a header that has yet to be read from a blob.
type blobHeader struct {
	row      int
	size     int
	blob     blob.ID
	framed   bool
	blobSize int64  // only with frames
	own      []byte // see Frames
}

// NewHeaderReader returns a HeaderReader for one page with these fields, or nil if it has no headers.
func (c *Codec) NewHeaderReader(fields mailstore.Fields) *HeaderReader {
	if fields&mailstore.FieldHeader == 0 {
		return nil
	}
	return &HeaderReader{codec: c}
}

// Add takes the stored message of the last row of p, with its size, and returns the size of its header.
// It keeps no memory of b, and does not wait for the blob store.
func (h *HeaderReader) Add(p *mailstore.Page, b *Stored, size int64) int {
	headerSize, err := message.DecodeHeaderSize(b.Structure)
	if err != nil || headerSize == 0 || headerSize > maxHeader {
		return 0
	}
	row, n := len(p.Rows)-1, int(headerSize)
	switch {
	case b.Blob.IsZero():
		start := h.codec.firstPart(b)
		switch {
		case len(start) >= n:
		case h.CutAt > 0 && len(b.Data) == h.CutAt:
			h.Incomplete = append(h.Incomplete, row)
		default:
			start, _ = h.codec.Unpack(b.Data, b.Encoding, size)
		}
		if len(start) >= n {
			p.Rows[row].Header = bytes.Clone(start[:n])
		}
	case b.Encoding == Plain:
		h.inBlob = append(h.inBlob, blobHeader{row: row, size: n, blob: b.Blob})
	case b.Encoding == Frames && len(b.Data) >= sizeField:
		own := bytes.Clone(b.Data[sizeField:])
		h.inBlob = append(h.inBlob, blobHeader{row: row, size: n, blob: b.Blob, framed: true, blobSize: b.BlobSize(size), own: own})
	}
	return n
}

// firstPart returns the beginning of a message without a blob, as far as it is packed apart.
func (c *Codec) firstPart(b *Stored) []byte {
	switch b.Encoding {
	case Plain:
		return b.Data
	case S2:
		return firstLiteral(b.Data)
	case Zstd:
		return c.firstFrame(b.Data, false)
	}
	return nil
}

// Finish reads the headers that are in blobs. An outage of the blob store ends it. h may be nil.
func (h *HeaderReader) Finish(ctx context.Context, blobs blob.Store, p *mailstore.Page) {
	if h == nil || len(h.inBlob) == 0 {
		return
	}
	reads, readCtx := errgroup.WithContext(ctx)
	reads.SetLimit(headersAtOnce)
	for _, b := range h.inBlob {
		if readCtx.Err() != nil {
			break
		}
		reads.Go(func() error {
			header, err := h.codec.blobHeader(readCtx, blobs, b)
			if mailbox.KindOf(err) == mailbox.Unavailable {
				return err
			}
			p.Rows[b.row].Header = header
			return nil
		})
	}
	_ = reads.Wait() // see HeaderReader
}

// blobHeader returns nil if the blob is too short.
func (c *Codec) blobHeader(ctx context.Context, blobs blob.Store, b blobHeader) ([]byte, error) {
	start := make([]byte, max(b.size-len(b.own), 0)+frameOverhead)
	n, err := blobs.ReadRange(ctx, b.blob, start, 0)
	if err != nil {
		return nil, err
	}
	start = start[:n]
	if b.framed {
		start = append(b.own, c.firstFrame(start, true)...)
	}
	switch {
	case len(start) >= b.size:
		return start[:b.size], nil
	case b.framed:
		return c.headerWithTable(ctx, blobs, b)
	}
	return nil, nil
}

// headerWithTable reads a header that shares its frame with the body. The checksum of such a frame is
// only in the table at the end of the blob.
func (c *Codec) headerWithTable(ctx context.Context, blobs blob.Store, b blobHeader) ([]byte, error) {
	stored, err := openRanges(ctx, blobs, b.blob, b.blobSize)
	if err != nil {
		return nil, err
	}
	body, err := c.OpenFrames(b.own, stored)
	if err != nil {
		return nil, err
	}
	header := make([]byte, b.size)
	if _, err := body.ReadAt(header, 0); err != nil {
		return nil, err
	}
	return header, nil
}
