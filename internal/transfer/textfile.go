package transfer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
)

// A textFile is an open file with mail text. It leaves out a byte-order mark. If all lines end in
// CR, as in files from old Macs, it replaces the CRs by LFs.
type textFile struct {
	file    readerAtCloser
	skip    int64
	cr      bool
	message bool // the file is a single message, not an mbox
}

// headSize is the number of bytes with which the format of a file is recognised.
const headSize = 8192

// newTextFile recognises the format of a file with the given name. The file must be an mbox, which
// may be empty, or a single message.
func newTextFile(file readerAtCloser, name string) (*textFile, error) {
	head := make([]byte, headSize)
	n, err := file.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return nil, err
	}
	head = head[:n]
	if foreign := foreignFormat(name, head); foreign != nil {
		return nil, foreign
	}
	if c := compressionOf(head); c != nil {
		return nil, fmt.Errorf("compressed with %s: decompress it first", c.name)
	}
	text := bytes.TrimLeft(bytes.TrimPrefix(head, []byte("\xef\xbb\xbf")), "\r\n")
	t := &textFile{file: file, skip: int64(len(head) - len(text))}
	t.cr = onlyCR(text)
	switch {
	case bytes.HasPrefix(text, []byte(fromPrefix)) && isProcmailLog(t.lines(text)):
		return nil, errProcmailLog
	case len(text) == 0 && n < headSize, bytes.HasPrefix(text, []byte(fromPrefix)):
	case lookAhead(t.lines(text), n < headSize).fields > 1:
		t.message = true
	default:
		return nil, errors.New(`not an mbox file: it does not begin with "From "`)
	}
	return t, nil
}

func (root sourceRoot) openText(path string) (*textFile, error) {
	file, err := root.open(path)
	if err != nil {
		return nil, err
	}
	t, err := newTextFile(file, filepath.Base(path))
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return t, nil
}

// onlyCR reports whether the lines of a text end in CR without LF.
func onlyCR(text []byte) bool {
	return bytes.IndexByte(text, '\r') >= 0 && bytes.IndexByte(text, '\n') < 0
}

// crToLF replaces each CR in p by LF.
func crToLF(p []byte) []byte {
	for i, b := range p {
		if b == '\r' {
			p[i] = '\n'
		}
	}
	return p
}

// A crReader reads text and replaces each CR by an LF.
type crReader struct{ r io.Reader }

func (c crReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	crToLF(p[:n])
	return n, err
}

// lineFeeds returns a reader for r whose lines end in LF, even if the lines of r end in CR.
func lineFeeds(r *bufio.Reader) io.Reader {
	if head, _ := r.Peek(headSize); onlyCR(head) { // Read returns the error again
		return crReader{r}
	}
	return r
}

// lines replaces each CR in p by an LF, if the lines of the file end in CR.
func (t *textFile) lines(p []byte) []byte {
	if t.cr {
		return crToLF(p)
	}
	return p
}

// ReadAt implements io.ReaderAt.
func (t *textFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := t.file.ReadAt(p, off+t.skip)
	t.lines(p[:n])
	return n, err
}

// Close closes the file.
func (t *textFile) Close() error { return t.file.Close() }
