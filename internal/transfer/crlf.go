package transfer

import (
	"bufio"
	"bytes"
	"io"
)

// A crlfReader converts all line ends to CRLF. It does not change a CR within a line.
type crlfReader struct {
	r *bufio.Reader
	// exact leaves the text unchanged if its first line ends in CRLF. This is necessary to restore
	// exported files byte for byte, and to get the same hashes as the first release.
	exact   bool
	asIs    bool
	started bool
	held    int  // number of CRs that were read and may belong to a line end
	owed    int  // number of CRs to return before the byte in next
	next    byte // valid if hasNext
	hasNext bool
}

// firstLine is the number of bytes in which Read looks for the end of the first line.
const firstLine = 4096

// newCRLFReader reads r directly if it is a bufio.Reader.
func newCRLFReader(r io.Reader) *crlfReader { return &crlfReader{r: bufio.NewReaderSize(r, firstLine)} }

func newExactReader(r io.Reader) *crlfReader {
	return &crlfReader{r: bufio.NewReaderSize(r, firstLine), exact: true}
}

func (c *crlfReader) Read(p []byte) (n int, err error) {
	if !c.started {
		c.started = true
		head, _ := c.r.Peek(firstLine) // Read returns the error again
		lf := bytes.IndexByte(head, '\n')
		c.asIs = c.exact && lf > 0 && head[lf-1] == '\r'
	}
	if c.asIs {
		return c.r.Read(p)
	}
	for n < len(p) {
		switch {
		case c.owed > 0:
			p[n] = '\r'
			c.owed--
			n++
			continue
		case c.hasNext:
			p[n], c.hasNext = c.next, false
			n++
			continue
		case n > 0 && c.r.Buffered() == 0:
			return n, nil
		case c.held == 0:
			if plain := c.copyLines(p[n:]); plain > 0 {
				n += plain
				continue
			}
		}
		b, err := c.r.ReadByte()
		if err != nil && c.held > 0 {
			c.owed, c.held = c.held, 0
			continue
		}
		if err != nil {
			if n > 0 {
				return n, nil
			}
			return 0, err
		}
		switch {
		case b == '\r':
			c.held++
		case b == '\n':
			c.owed = 1 // CR CR LF is the result of a repeated conversion
			if c.exact {
				c.owed = max(1, c.held)
			}
			c.held, c.next, c.hasNext = 0, b, true
		case c.held > 0:
			c.owed, c.held = c.held, 0
			c.next, c.hasNext = b, true
		default:
			p[n] = b
			n++
		}
	}
	return n, nil
}

// copyLines converts buffered text up to the next CR that does not end a line, and returns the number of
// bytes in p.
func (c *crlfReader) copyLines(p []byte) (n int) {
	text, _ := c.r.Peek(c.r.Buffered())
	used := 0
	for n < len(p)-2 && used < len(text) {
		line := text[used:min(len(text), used+len(p)-2-n)]
		lf := bytes.IndexByte(line, '\n')
		if lf >= 0 {
			line = bytes.TrimSuffix(line[:lf], []byte("\r"))
		}
		if cr := bytes.IndexByte(line, '\r'); cr >= 0 {
			n += copy(p[n:], line[:cr])
			used += cr
			break
		}
		n += copy(p[n:], line)
		if lf < 0 {
			used += len(line)
			continue
		}
		p[n], p[n+1] = '\r', '\n'
		n += 2
		used += lf + 1
	}
	c.r.Discard(used)
	return n
}
