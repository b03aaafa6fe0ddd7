package transfer

import (
	"crypto/sha256"
	"errors"
	"hash"
	"io"
)

// errChanged means that the source has changed after the import had found its messages.
var errChanged = errors.New("the source changed while it was being read: close the programs that use it, then import again")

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
