package imapwire

import (
	"bufio"
	"bytes"
	"io"
)

// next reads the next line of the current command, or the first of a new one.
func (d *Decoder) next() error {
	d.open, d.seg, d.pos = true, nil, 0
	line, err := d.readSlice()
	if err == bufio.ErrBufferFull {
		d.longLine = d.longLine[:0]
		for err == bufio.ErrBufferFull && len(d.longLine)+len(line) <= d.Limits.Line {
			d.extendLine(line)
			line, err = d.readSlice()
		}
		if err == bufio.ErrBufferFull {
			d.truncated = true
			d.longLine = append(d.longLine, line...)
			d.seg, d.overlongSize = d.longLine, len(d.longLine)
			return &TooBigError{What: "line", Limit: int64(d.Limits.Line)}
		}
		d.longLine = append(d.longLine, line...)
		line = d.longLine
	}
	d.seg = line
	if err == io.EOF && len(line) > d.Limits.Line {
		d.truncated, d.overlongSize = true, len(line)
		return &TooBigError{What: "line", Limit: int64(d.Limits.Line)}
	}
	if err != nil {
		return unexpected(err)
	}
	d.seg = trimLineEnd(line)
	if len(d.seg) > d.Limits.Line {
		d.overlongSize = len(line)
		return &TooBigError{What: "line", Limit: int64(d.Limits.Line)}
	}
	d.longestLine = max(d.longestLine, len(d.seg))
	return d.spend(len(d.seg))
}

// extendLine appends to longLine. It doubles the buffer, because the small steps of append would leave
// four times the line as garbage.
func (d *Decoder) extendLine(part []byte) {
	if size := len(d.longLine) + len(part); size > cap(d.longLine) {
		larger := make([]byte, 0, min(2*size, d.Limits.Line+d.r.Size()))
		d.longLine = append(larger, d.longLine...)
	}
	d.longLine = append(d.longLine, part...)
}

// readSlice reads up to the end of a line or of the reader's buffer.
func (d *Decoder) readSlice() ([]byte, error) {
	part, err := d.r.ReadSlice('\n')
	d.observe(part)
	return part, err
}

// readChunk reads at least one and at most limit octets. They are valid until the next read.
func (d *Decoder) readChunk(limit int64) ([]byte, error) {
	if _, err := d.r.Peek(1); err != nil {
		return nil, unexpected(err)
	}
	chunk, _ := d.r.Peek(int(min(limit, int64(d.r.Buffered()))))
	_, _ = d.r.Discard(len(chunk)) // they are in the buffer
	d.observe(chunk)
	return chunk, nil
}

func (d *Decoder) observe(p []byte) {
	if d.Observer != nil && len(p) > 0 {
		d.Observer.Consumed(p)
	}
}

// spend counts n octets towards the limit of the whole command.
func (d *Decoder) spend(n int) error {
	if n > d.Limits.Command-d.used {
		return &TooBigError{What: "command", Limit: int64(d.Limits.Command)}
	}
	d.used += n
	return d.checkArguments()
}

// trimLineEnd removes CRLF, or a lone LF, which some clients and people send.
func trimLineEnd(line []byte) []byte {
	line = bytes.TrimSuffix(line, []byte{'\n'})
	return bytes.TrimSuffix(line, []byte{'\r'})
}

// maxHeader is longer than any literal header with its CRLF.
const maxHeader = 32

// tailOf returns the last octets of a line, enough to contain a whole literal header.
func tailOf(line []byte) []byte { return line[max(0, len(line)-maxHeader):] }

// Discard skips the rest of the current command, so that the next one can be read. It also skips
// literals that the client sends without waiting. A synchronising literal that was not accepted
// ends the command, because the client waits for the answer first (RFC 9051 §4.3). If there are
// more than Limits.Discard octets to skip, the error is a *SyntaxError with Desync. Between
// commands Discard does nothing.
func (d *Decoder) Discard() error {
	d.err = nil
	if !d.open {
		return nil
	}
	// If a line is too long, its octets that were already read count too, so that the result does
	// not depend on the buffer size.
	budget := d.Limits.Discard - int64(d.overlongSize)
	if budget < 0 {
		return errSkip
	}
	tail := tailOf(d.seg)
	if d.truncated {
		var err error
		tail, err = d.skipLine(d.seg, &budget)
		if err != nil {
			return err
		}
	}
	for {
		lit := d.lit
		d.lit = nil
		if lit == nil {
			size, nonSync, _, ok := literalHeader(tail)
			if !ok {
				break
			}
			lit = &Literal{left: size, coming: nonSync}
		}
		if !lit.coming {
			break
		}
		if err := d.skip(lit.left, &budget); err != nil {
			return err
		}
		var err error
		tail, err = d.skipLine(nil, &budget)
		if err != nil {
			return err
		}
	}
	d.close()
	return nil
}

// errSkip means that there is too much to skip before the next command.
var errSkip = &SyntaxError{Msg: "too much to skip after an error", Desync: true}

// skip discards n octets.
func (d *Decoder) skip(n int64, budget *int64) error {
	if n > *budget {
		return errSkip
	}
	*budget -= n
	for n > 0 {
		chunk, err := d.readChunk(n)
		if err != nil {
			return err
		}
		n -= int64(len(chunk))
	}
	return nil
}

// skipLine discards the rest of a line whose start was read already. It returns the last octets of
// the line, as tailOf does.
func (d *Decoder) skipLine(start []byte, budget *int64) ([]byte, error) {
	tail := append(make([]byte, 0, 2*maxHeader), tailOf(start)...)
	for {
		line, err := d.readSlice()
		*budget -= int64(len(line))
		if *budget < 0 {
			return nil, errSkip
		}
		if err != nil && err != bufio.ErrBufferFull {
			return nil, unexpected(err)
		}
		tail = append(tail, tailOf(line)...)
		tail = append(tail[:0], tailOf(tail)...)
		if err == nil {
			return trimLineEnd(tail), nil
		}
	}
}

// unexpected turns the end of the stream inside a command into io.ErrUnexpectedEOF.
func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
