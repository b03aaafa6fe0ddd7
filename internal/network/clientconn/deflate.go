package clientconn

import (
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/flate"
)

// A Deflate compresses the output of many connections (RFC 4978).
//
// A compressor takes about a megabyte, so connections share a few of them. A connection takes a
// compressor for one piece of output, flushes it and returns it without closing it. Each piece
// begins with an empty window, which costs some compression. All pieces together are one valid
// stream.
type Deflate struct {
	writers sync.Pool // of *flate.Writer
	outputs sync.Pool // of *bytes.Buffer
}

// NewDeflate returns a Deflate with a compression level from 1 (fastest) to 9 (smallest).
func NewDeflate(level int) (*Deflate, error) {
	if level < flate.BestSpeed || level > flate.BestCompression {
		return nil, errors.New("stream: compression level is not between 1 and 9")
	}
	d := &Deflate{}
	d.writers.New = func() any {
		w, _ := flate.NewWriter(io.Discard, level) // fails only for an invalid level
		return w
	}
	d.outputs.New = func() any { return new(bytes.Buffer) }
	return d, nil
}

// Compress compresses p in pieces and passes each to the function write. Every piece is flushed, so
// the receiver can read all of p. The result is the number of bytes of p written. During the calls
// of write, Compress holds only the compressed piece, not a compressor.
func (d *Deflate) Compress(write func([]byte) (int, error), p []byte) (int, error) {
	out := d.outputs.Get().(*bytes.Buffer)
	defer d.outputs.Put(out)
	written := 0
	for written < len(p) {
		piece := p[written:min(written+writeChunk, len(p))]
		out.Reset()
		if err := d.compress(out, piece); err != nil {
			return written, err
		}
		if _, err := write(out.Bytes()); err != nil {
			return written, err
		}
		written += len(piece)
	}
	return written, nil
}

func (d *Deflate) compress(out *bytes.Buffer, piece []byte) error {
	w := d.writers.Get().(*flate.Writer)
	defer d.writers.Put(w)
	w.Reset(out)
	if _, err := w.Write(piece); err != nil {
		return err
	}
	return w.Flush()
}
