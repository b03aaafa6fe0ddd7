package imapclient

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
)

const (
	bufferSize     = 32 << 10 // during a command
	idleBufferSize = 64       // during IDLE, until data arrives

	// After each operation a connection frees its buffers for values and commands if they are
	// larger than these sizes.
	scratchSize = 64
	commandSize = 128
)

// A buffers is a pool of read buffers, shared by all connections of a Dialer.
type buffers struct{ pool sync.Pool }

func (b *buffers) get() *[bufferSize]byte {
	if p, ok := b.pool.Get().(*[bufferSize]byte); ok {
		return p
	}
	return new([bufferSize]byte)
}

func (b *buffers) put(p *[bufferSize]byte) { b.pool.Put(p) }

// A reader reads a server's responses octet by octet.
//
// After its first error, every method returns zero values and reads nothing. So the grammar needs
// to check err only at the end. Loops over characters end after an error too, because they get 0,
// which belongs to no character class.
type reader struct {
	src    io.Reader // nil if buf is the whole input
	conn   *Conn     // gets the input for its trace; may be nil
	pool   *buffers
	limits *Limits
	err    error
	// lost is set if an invalid response must end the connection, because its end is unclear, or
	// because numbers or results would be wrong without it.
	lost bool
	// breaksInQuotes means that the server escapes all quotes, but leaves line breaks in quoted strings. Courier lists
	// such names with UTF8=ACCEPT. The further lines of a name are no responses.
	breaksInQuotes bool

	buf      []byte // from the pool, or nil
	from     *[bufferSize]byte
	pos, end int             // of the unread part of buf
	resume   int             // pos when err occurred
	before   [maxHeader]byte // the last octets before buf

	base   int64 // octets received before buf
	begun  int64 // offset at which the current response begins
	limit  int64 // the current response must end before this offset, which counts all octets received, like base
	skip   int64 // octets that the current operation may still discard
	memory int   // octets that the operation's results may still use

	// strayQuote is set by raw if a quote touches a word: the server has not escaped a string.
	strayQuote bool

	literal     *Literal // the literal being read, or nil
	scratch     []byte   // for values that are not kept
	interned    interned
	keywords    keywordSets
	newKeywords int // size of the last keywords read, if they took new memory

	waiting    bool // in IDLE: data may take long to arrive
	idleBuffer [idleBufferSize]byte
}

// text returns a reader of s alone, for a value that was read earlier, such as the argument of a
// response code.
func (r *reader) text(s []byte) *reader {
	return &reader{
		limits:   r.limits,
		buf:      s,
		end:      len(s),
		limit:    math.MaxInt64,
		skip:     int64(len(s)),
		memory:   math.MaxInt,
		interned: r.interned,
	}
}

// begin resets the limits of memory and skipped octets for the next operation.
func (r *reader) begin() {
	r.skip, r.memory = r.limits.Skip, r.limits.Memory
}

// response prepares the limits for the next response.
func (r *reader) response() {
	r.begun = r.base + int64(r.pos)
	r.limit, r.lost = r.begun+r.limits.Response, false
	if r.waiting {
		r.begin()
	}
}

// release returns the buffer to the pool if it is empty.
func (r *reader) release() {
	if r.from != nil && r.pos == r.end {
		r.base += int64(r.end)
		r.pos, r.end = 0, 0
		r.pool.put(r.from)
		r.from, r.buf = nil, nil
	}
	if cap(r.scratch) > scratchSize {
		r.scratch = nil
	}
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err, r.resume = err, r.pos
	}
	r.pos = r.end
}

// syntax reports an invalid response.
func (r *reader) syntax(format string, args ...any) {
	r.fail(&ProtocolError{Msg: fmt.Sprintf(format, args...)})
}

// lose reports an invalid response that must end the connection.
func (r *reader) lose(format string, args ...any) {
	r.lost = true
	r.syntax(format, args...)
}

// maxOdd limits the part of an invalid response that is reported, in octets.
const maxOdd = 200

// recover skips the rest of an invalid response, and returns its beginning. It returns false if the
// connection must end. If the response was requested, its literals may exceed Limits.Skip.
func (r *reader) recover(requested bool) (text string, ok bool) {
	if _, ok := errors.AsType[*ProtocolError](r.err); !ok || r.lost {
		return "", false
	}
	at := max(int(r.begun-r.base), 0) // the response may be longer than the buffer
	r.err, r.pos = nil, r.resume
	ended := r.pos > at && r.buf[r.pos-1] == '\n'
	line := r.buf[at:r.end]
	if ended {
		line = r.buf[at:r.pos]
	} else if n := bytes.IndexByte(r.buf[r.pos:r.end], '\n'); n >= 0 {
		line = r.buf[at : r.pos+n]
	}
	text = string(bytes.TrimRight(line[:min(len(line), maxOdd)], "\r\n"))
	// The part that was read may end with a literal's header. The literal must be skipped too, or
	// lines of a mail would count as responses.
	if ended {
		r.pos--
	}
	r.restAfter(append(r.before[:], r.buf[max(r.pos-maxHeader, 0):r.pos]...), requested)
	return text, r.err == nil
}

// fill reads more octets into the empty buffer.
func (r *reader) fill() bool {
	switch {
	case r.err != nil, r.src == nil:
		return false
	case r.base+int64(r.end) >= r.limit:
		r.lose("response of more than %d octets", r.limits.Response)
		return false
	}
	last := r.buf[max(r.end-maxHeader, 0):r.end]
	copy(r.before[copy(r.before[:], r.before[len(last):]):], last)
	r.base += int64(r.end)
	r.pos, r.end = 0, 0
	if r.waiting {
		r.release()
	}
	if r.from == nil {
		n := 0
		if r.waiting {
			n = r.read(r.idleBuffer[:])
			if n == 0 {
				return false
			}
		}
		r.from = r.pool.get()
		r.buf = r.from[:]
		r.end = copy(r.buf, r.idleBuffer[:n])
		if n > 0 {
			return true
		}
	}
	r.end = r.read(r.buf)
	return r.end > 0
}

// read reads at least one octet from the server, unless it fails.
func (r *reader) read(p []byte) int {
	for range 100 {
		n, err := r.src.Read(p)
		if n > 0 && r.conn != nil {
			r.conn.traceResponses(p[:n], r.base == r.begun)
		}
		if n > 0 {
			return n // the next Read returns err again
		}
		if err != nil {
			r.fail(&NetworkError{Op: "read", Err: err})
			return 0
		}
	}
	r.fail(&NetworkError{Op: "read", Err: io.ErrNoProgress})
	return 0
}

// peek returns the next octet. It returns 0 after an error, and at the end of a reader made by the
// method text.
func (r *reader) peek() byte {
	if r.pos == r.end && !r.fill() {
		return 0
	}
	return r.buf[r.pos]
}

// next returns the next octet and moves past it.
func (r *reader) next() byte {
	c := r.peek()
	if r.pos < r.end {
		r.pos++
	}
	return c
}

// unread returns the unread part of the buffer: at least one octet, unless there was an error.
func (r *reader) unread() []byte {
	if r.pos == r.end && !r.fill() && r.err == nil {
		r.syntax("value ends early")
	}
	return r.buf[r.pos:r.end]
}

// accept skips c if it is next, and reports whether it was.
func (r *reader) accept(c byte) bool {
	if r.peek() == c && r.pos < r.end {
		r.pos++
		return true
	}
	return false
}

// expect skips c, which must be next.
func (r *reader) expect(c byte) {
	if !r.accept(c) {
		r.syntax("expected %q", c)
	}
}

// reserve takes n octets from the operation's memory budget. It returns false if fewer are left.
func (r *reader) reserve(n int) bool {
	if n > r.memory {
		return false
	}
	r.memory -= n
	return true
}

// reserveRow works like reserve, but adds the size of the last row's keywords to n.
func (r *reader) reserveRow(n int) bool {
	n, r.newKeywords = n+r.newKeywords, 0
	return r.reserve(n)
}

// allow extends the current response's limit by n octets.
func (r *reader) allow(n int64) { r.limit += min(n, math.MaxInt64-r.limit) }

// discard skips n octets that do not count against Limits.Response.
func (r *reader) discard(n int64) {
	r.allow(n)
	r.drop(n)
}

// drop skips n octets, which count against Limits.Skip.
func (r *reader) drop(n int64) {
	if n > r.skip {
		r.lose("more than %d octets of unrequested data", r.limits.Skip)
		return
	}
	r.skip -= n
	for n > 0 && r.err == nil {
		k := min(int64(len(r.unread())), n)
		r.pos += int(k)
		n -= k
	}
}
