package lmtp

import (
	"bufio"
	"bytes"
	"io"
)

// dataReader reads the message after DATA, up to the line with a single dot, and removes the dot at the
// beginning of other lines (RFC 5321 §4.5.2). Only CRLF ends a line: a dot after a bare LF would
// allow SMTP smuggling. The reader of go-smtp v0.25.1 overlooks the CRLF in CR CR LF.
func dataReader(in sliceReader) io.Reader {
	var inLine, cr bool // the last piece did not end a line; it ended with CR
	return &pieceReader{next: func() ([]byte, error) {
		piece, err := in.ReadSlice('\n') // a line, or a piece of a long one
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil && err != bufio.ErrBufferFull {
			return nil, err
		}
		first := !inLine
		inLine = !bytes.HasSuffix(piece, []byte("\r\n")) && !(cr && piece[0] == '\n')
		cr = piece[len(piece)-1] == '\r'
		if !first {
			return piece, nil
		}
		if string(piece) == ".\r\n" {
			return nil, io.EOF
		}
		return bytes.TrimPrefix(piece, []byte(".")), nil
	}}
}

// A sliceReader is a *bufio.Reader, or wraps one.
type sliceReader interface {
	ReadSlice(delimiter byte) ([]byte, error)
}

// A pieceReader reads the pieces that next returns. The last piece may come with the error.
type pieceReader struct {
	next    func() ([]byte, error)
	pending []byte
	err     error
}

func (r *pieceReader) Read(p []byte) (int, error) {
	for len(r.pending) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.pending, r.err = r.next()
	}
	n := copy(p, r.pending)
	r.pending = r.pending[n:]
	return n, nil
}
