package passthrough

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/format/sievewire"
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
	_, digits := sievewire.CutLiteralHeader(strings.TrimSuffix(string(r.tail), "\r"))
	r.tail = r.tail[:0]
	size, err := strconv.ParseUint(digits, 10, 32)
	if hasLiterals && err == nil {
		r.literal = int64(size)
		return "", rest
	}
	name, _, _ = strings.Cut(strings.TrimSpace(string(r.head)), " ")
	r.head = r.head[:0]
	return strings.ToUpper(name), rest
}

func lastBytes(b []byte) []byte { return b[max(len(b)-keptBytes, 0):] }
