package transfer

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"sync"
)

// errChanged means that the source has changed after the import had found its messages.
var errChanged = errors.New("the source changed while it was being read: close the programs that use it, then import again")

// maxInMemory is the size of the largest message that an import reads only once. batchBytes limits their sum.
const maxInMemory = 1 << 20

var textPool = sync.Pool{New: func() any { return new([maxInMemory + 1]byte) }}

// read reads the message, and sets Sum and Size.
func (item *Item) read(r io.Reader) (err error) {
	buffer := textPool.Get().(*[maxInMemory + 1]byte)
	defer textPool.Put(buffer)
	n := 0
	for err == nil && n < len(buffer) { // io.ReadFull would take a truncated archive for the end
		var more int
		more, err = r.Read(buffer[n:])
		n += more
	}
	switch {
	case err == io.EOF && n <= maxInMemory:
		item.text = bytes.Clone(buffer[:n])
		item.Sum, item.Size, err = hashOf(bytes.NewReader(item.text))
	case err == nil, err == io.EOF:
		item.Sum, item.Size, err = hashOf(io.MultiReader(bytes.NewReader(buffer[:n]), r))
	}
	return err
}

// body returns the message that read has hashed.
func (item *Item) body() (io.ReadCloser, error) {
	if item.text != nil {
		return io.NopCloser(bytes.NewReader(item.text)), nil
	}
	r, err := item.Open()
	if err != nil {
		return nil, err
	}
	return readCloser{newWholeReader(r, *item), r}, nil
}

// A wholeReader reads a message for the second time. It fails if the message has changed since the
// first time. If bytes were added at the end, it ignores them.
type wholeReader struct {
	r    io.Reader
	left int64 // bytes left of the original size
	hash hash.Hash
	sum  string // the original Sum
}

func newWholeReader(r io.Reader, item Item) *wholeReader {
	return &wholeReader{r: r, left: item.Size, hash: sha256.New(), sum: item.Sum}
}

func (w *wholeReader) Read(p []byte) (int, error) {
	if w.left == 0 {
		return 0, io.EOF
	}
	n, err := w.r.Read(p[:min(int64(len(p)), w.left)])
	w.left -= int64(n)
	w.hash.Write(p[:n])
	if w.left > 0 && err == io.EOF || w.left == 0 && hashText(w.hash) != w.sum {
		return 0, errChanged
	}
	return n, err
}
