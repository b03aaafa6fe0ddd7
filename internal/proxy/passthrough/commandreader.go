package passthrough

import (
	"bytes"
	"strconv"
	"strings"
)

// keptBytes is enough for the name of a command, and for the header of a literal with the end of its line.
const keptBytes = 24

// A commandReader finds the names and the ends of the commands of POP3 and ManageSieve, which may arrive in any
// pieces. It serves only the statistics, and checks nothing.
type commandReader struct {
	head    []byte // the first bytes of the command
	tail    []byte // the last bytes of the current line
	literal int64  // bytes that the current literal still lacks
}

// isEmpty reports whether the next byte begins a command.
func (r *commandReader) isEmpty() bool { return len(r.head) == 0 }

// read takes data up to the end of a line or a literal, and returns the rest. If that completes a command, it
// also returns the name in upper case.
func (r *commandReader) read(data []byte, hasLiterals bool) (name string, rest []byte) {
	if r.literal > 0 {
		n := min(r.literal, int64(len(data)))
		r.literal -= n
		return "", data[n:]
	}
	line, rest, isComplete := bytes.Cut(data, []byte("\n"))
	r.head = append(r.head, line[:min(len(line), keptBytes-len(r.head))]...)
	r.tail = append(r.tail, lastBytes(line)...)
	r.tail = append(r.tail[:0], lastBytes(r.tail)...)
	if !isComplete {
		return "", nil
	}
	size, announces := literalSize(r.tail)
	r.tail = r.tail[:0]
	if hasLiterals && announces {
		r.literal = size
		return "", rest
	}
	name, _, _ = strings.Cut(strings.TrimSpace(string(r.head)), " ")
	r.head = r.head[:0]
	return strings.ToUpper(name), rest
}

func lastBytes(b []byte) []byte { return b[max(len(b)-keptBytes, 0):] }

// literalSize reads a header such as {12+} at the end of a line (RFC 5804 §4).
func literalSize(line []byte) (size int64, found bool) {
	open, isClosed := bytes.CutSuffix(bytes.TrimSuffix(line, []byte("\r")), []byte("}"))
	_, digits, isOpened := bytes.CutLast(open, []byte("{"))
	if !isClosed || !isOpened {
		return 0, false
	}
	n, err := strconv.ParseUint(strings.TrimSuffix(string(digits), "+"), 10, 32)
	return int64(n), err == nil
}
