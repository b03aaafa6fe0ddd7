package imapclient

import "io"

// A Literal is the content of a body or body part, read as a stream. It is valid until the next
// item is read.
type Literal struct {
	size int64
	left int64
	c    *Conn
	r    *reader
	// binary is set for a literal8.
	binary bool
}

// Size returns the total number of octets, 0 to 2^63-1, as announced by the server. Do not allocate
// memory of this size, since the server may announce any number.
func (l *Literal) Size() int64 { return l.size }

// Binary reports whether the content may contain NUL, because it came as a literal8 (RFC 3516
// §4.3).
func (l *Literal) Binary() bool { return l.binary }

// Read implements io.Reader. It returns io.EOF after Size octets. If the connection ends earlier,
// it returns the connection's error.
func (l *Literal) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if l.left == 0 {
		return 0, io.EOF
	}
	r := l.r
	if r.literal != l {
		return 0, io.ErrClosedPipe
	}
	p = p[:min(int64(len(p)), l.left)]
	n := 0
	if r.pos == r.end && r.err == nil && len(p) >= bufferSize {
		n = r.read(p) // bypass the buffer
		r.base += int64(n)
	} else {
		n = copy(p, r.unread())
		r.pos += n
	}
	l.left -= int64(n)
	if r.err != nil {
		return n, l.broken()
	}
	return n, nil
}

// WriteTo implements io.WriterTo. It writes the unread octets to w while they arrive, without a
// buffer of its own.
func (l *Literal) WriteTo(w io.Writer) (written int64, err error) {
	for r := l.r; l.left > 0 && err == nil; {
		if r.literal != l {
			return written, io.ErrClosedPipe
		}
		chunk := r.unread()
		if r.err != nil {
			return written, l.broken()
		}
		var n int
		n, err = w.Write(chunk[:min(int64(len(chunk)), l.left)])
		r.pos += n
		l.left -= int64(n)
		written += int64(n)
	}
	return written, err
}

func (l *Literal) broken() error {
	if l.c == nil {
		return l.r.err
	}
	return l.c.broken(l.r.err)
}

// body reads the beginning of an item's content. It returns nil for NIL.
func (r *reader) body() *Literal {
	switch r.peek() {
	case '{', '~':
		binary := r.peek() == '~'
		n := r.literalSize()
		if r.err != nil {
			return nil
		}
		r.allow(n)
		r.literal = &Literal{size: n, left: n, r: r, binary: binary}
		return r.literal
	case '"':
		b := r.appendString(nil)
		if r.err != nil {
			return nil
		}
		quoted := r.text(b)
		quoted.literal = &Literal{size: int64(len(b)), left: int64(len(b)), r: quoted}
		return quoted.literal
	}
	if _, ok := r.nstring(); ok {
		r.syntax("expected the content of a body")
	}
	return nil
}

// closeLiteral skips the unread octets of the open literal.
func (r *reader) closeLiteral() {
	if l := r.literal; l != nil {
		r.literal = nil
		r.drop(l.left)
	}
}
