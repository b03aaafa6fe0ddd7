package imapwire

import (
	"bytes"
	"io"
	"strconv"
)

// A Literal is the message of an APPEND, read as a stream (RFC 9051 §4.3). The caller checks Size,
// calls Accept and reads to io.EOF. To refuse the message, it calls Decoder.Discard instead. A
// Literal is valid until the next call of a Decoder method.
type Literal struct {
	Size    int64 // announced octets, 0 to 2^63-1
	NonSync bool  // the client sends it without waiting
	Binary  bool  // literal8, which may contain NUL (RFC 3516 §4.4, RFC 6855 §4)

	d      *Decoder
	left   int64 // octets still to be read
	coming bool  // the client sends the octets: they are non-synchronising, or accepted
}

// Accept asks the client to send a synchronising literal. It does nothing if the literal is
// non-synchronising, or if it was accepted before.
func (l *Literal) Accept() error {
	if l.coming {
		return nil
	}
	l.coming = true
	return l.d.Continue()
}

// Read implements io.Reader. After Size octets it returns io.EOF, or io.ErrUnexpectedEOF if the
// connection has ended before.
func (l *Literal) Read(p []byte) (int, error) {
	switch {
	case l.d.lit != l:
		return 0, io.ErrClosedPipe
	case l.left == 0:
		return 0, io.EOF
	case !l.coming:
		return 0, errNotAccepted
	}
	n, err := l.d.r.Read(p[:min(int64(len(p)), l.left)])
	l.left -= int64(n)
	l.d.observe(p[:n])
	return n, unexpected(err)
}

// literalHeader parses the header of a literal at the end of the given line: {n}, {n+}, ~{n} or
// ~{n+}. A size that is too large for int64 becomes the largest int64.
func literalHeader(line []byte) (size int64, nonSync, binary, ok bool) {
	line, closed := bytes.CutSuffix(line, []byte("}"))
	line, nonSync = bytes.CutSuffix(line, []byte("+"))
	start := bytes.TrimRight(line, "0123456789")
	if !closed || !bytes.HasSuffix(start, []byte("{")) || len(start) == len(line) {
		return 0, false, false, false
	}
	size, _ = strconv.ParseInt(string(line[len(start):]), 10, 64)
	return size, nonSync, bytes.HasSuffix(start, []byte("~{")), true
}

// literal reads the header of a literal, which must be at the end of the line. The literal itself
// is still to be read. After an error the result is nil.
func (d *Decoder) literal() *Literal {
	size, nonSync, binary, ok := literalHeader(d.seg)
	start := bytes.LastIndexByte(d.seg, '{')
	if binary {
		start--
	}
	if !ok || d.pos != start {
		d.syntax("malformed literal")
		return nil
	}
	d.pos = len(d.seg)
	d.lit = &Literal{Size: size, NonSync: nonSync, Binary: binary, d: d, left: size, coming: nonSync}
	if m := d.Limits.NonSync; nonSync && m > 0 && size > m {
		d.fail(&TooBigError{What: "non-synchronising literal", Size: size, Limit: m})
		return nil
	}
	return d.lit
}

// bufferedLiteral reads a literal in place of a string, and the next line. The literal must not
// contain NUL (RFC 9051 §9, CHAR8).
func (d *Decoder) bufferedLiteral() string {
	buf := d.literalOctets()
	if bytes.IndexByte(buf, 0) >= 0 {
		d.syntax("NUL in a literal")
	}
	return string(buf)
}

// literalOctets reads a literal, and the next line.
func (d *Decoder) literalOctets() []byte {
	l := d.literal()
	if l == nil {
		return nil
	}
	buf, err := l.readAll()
	if err == nil {
		err = d.next()
	}
	if err != nil {
		d.fail(err)
	}
	return buf
}

// readAll accepts the literal and reads it into memory.
func (l *Literal) readAll() (buf []byte, err error) {
	d := l.d
	if l.Size > int64(d.Limits.Literal) {
		return nil, &TooBigError{What: "literal", Size: l.Size, Limit: int64(d.Limits.Literal)}
	}
	if err := d.spend(int(l.Size)); err != nil {
		return nil, err
	}
	if err := l.Accept(); err != nil {
		return nil, err
	}
	for l.left > 0 {
		// Memory is allocated for received octets only, not for announced ones.
		chunk, err := d.readChunk(l.left)
		if err != nil {
			return nil, err
		}
		buf = append(buf, chunk...)
		l.left -= int64(len(chunk))
	}
	d.lit = nil
	return buf, nil
}
