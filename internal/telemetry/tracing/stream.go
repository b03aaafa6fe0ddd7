package tracing

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

const (
	// maxLine is how much of a line is shown, in bytes.
	maxLine = 4 << 10
	// maxTail is how much of the end of a line is kept, in bytes: enough for a literal's header.
	maxTail = 32
	// hidden stands for text that is or may be secret. It does not reveal the length.
	hidden = "[hidden]"
)

// A grammar knows which parts of a protocol's lines may be shown. It shows only text that it
// recognises as harmless.
type grammar interface {
	command(l line) verdict
	response(l line) verdict
	// beginCommand is called at a known start of a command. unread is the size of the part of a
	// secret literal that was announced, but has not come.
	beginCommand(unread int64)
}

// A line is a line of a protocol without its end.
type line struct {
	text      string // at most maxLine bytes
	tail      string // the end of the whole line
	length    int64  // of the whole line
	continued bool   // it follows a literal, and belongs to the same command or response
	loggedIn  bool
}

func (l line) truncated() bool { return l.length > int64(len(l.text)) }

// literal returns the size in a header such as {12} or {12+} at the end of the line.
func (l line) literal() (size int64, ok bool) {
	rest, closed := strings.CutSuffix(l.tail, "}")
	open := strings.LastIndexByte(rest, '{')
	if !closed || open < 0 {
		return 0, false
	}
	n, err := strconv.ParseUint(strings.TrimSuffix(rest[open+1:], "+"), 10, 63)
	return int64(n), err == nil
}

// A verdict says how to show a line, and announces the data after it.
type verdict struct {
	text   string
	next   state // the kind of data that follows; zero: none
	size   int64 // of a literal or chunk
	secret bool  // neither the data nor its size may be shown
	public bool  // the data is no content, and all traces show it
	// brief replaces text in traces without content, unless it is empty.
	brief string
	// isData means that the line itself is the first one of a message. text is not used then.
	isData bool
}

// withLiteral returns the verdict for a line that may end with the header of a literal.
func withLiteral(l line, text string, secret bool) verdict {
	size, ok := l.literal()
	if !ok {
		return verdict{text: text}
	}
	return verdict{text: text, next: inLiteral, size: size, secret: secret}
}

// A state is the place of a stream in its protocol.
type state uint8

const (
	unknown state = iota // the trace has missed the start of the command or response
	inLine
	inLiteral // counted bytes, after which the line goes on
	inChunk   // counted bytes, after which a new line begins (BDAT)
	inMessage // lines up to a single dot
)

// A stream splits one direction of a connection into lines and data. Its result does not depend on
// how the bytes are divided among the calls of write. Tap.mu guards it.
type stream struct {
	tap     *Tap
	kind    Kind
	grammar grammar
	state   state
	noted   bool // the trace says that the state is unknown

	// The line so far, also within data.
	head, tail []byte
	length     int64

	// The data in progress, or the literal before the line in progress.
	left, passed   int64
	secret, public bool
	continued      bool
}

func (s *stream) write(p []byte) {
	for len(p) > 0 {
		switch s.state {
		case unknown:
			s.skip()
			return
		case inLine:
			p = s.readLine(p)
		case inLiteral, inChunk:
			p = s.readCounted(p)
		case inMessage:
			p = s.readMessage(p)
		}
	}
}

func (s *stream) skip() {
	if !s.noted {
		s.show("[hidden up to the next " + string(s.kind) + ": the trace has missed the start]")
	}
	s.noted = true
}

// gather adds bytes to the line so far, up to its end. It returns the other bytes.
func (s *stream) gather(p []byte) (rest []byte, complete bool) {
	part, rest, complete := bytes.Cut(p, []byte("\n"))
	s.length += int64(len(part))
	s.head = append(s.head, part[:min(len(part), maxLine-len(s.head))]...)
	s.tail = append(s.tail, part[max(0, len(part)-maxTail):]...)
	s.tail = append(s.tail[:0], s.tail[max(0, len(s.tail)-maxTail):]...)
	return rest, complete
}

// takeLine returns the line so far, and begins the next one.
func (s *stream) takeLine() line {
	tail, hasCR := bytes.CutSuffix(s.tail, []byte("\r"))
	length := s.length
	if hasCR {
		length--
	}
	text := s.head[:min(int64(len(s.head)), length)]
	l := line{text: string(text), tail: string(tail), length: length}
	s.dropLine()
	return l
}

func (s *stream) dropLine() {
	clear(s.head) // it may be a password
	clear(s.tail[:cap(s.tail)])
	s.head, s.tail, s.length = s.head[:0], s.tail[:0], 0
}

func (s *stream) readLine(p []byte) []byte {
	rest, complete := s.gather(p)
	if !complete {
		return nil
	}
	size := s.length + 1
	l := s.takeLine()
	l.continued, l.loggedIn = s.continued, s.tap.subject.Load().LoggedIn
	var v verdict
	if s.kind == Command {
		v = s.grammar.command(l)
	} else {
		v = s.grammar.response(l)
	}
	if v.isData {
		s.beginData(v)
		s.passed = size
		s.showContent(l)
		return rest
	}
	text := v.text
	if text == l.text {
		text = withLength(l)
	}
	var prefix string
	if s.continued && !s.secret {
		prefix = sizeText(s.passed)
	}
	shown := Line{Kind: s.kind, Text: prefix + text}
	if v.brief != "" {
		shown.brief = prefix + v.brief
	}
	s.tap.emit(shown)
	if s.kind == Command && !l.loggedIn && proxyHeader().MatchString(l.text) {
		const text = "this is a PROXY header, but the listener's proxy_from does not have the address"
		s.tap.emit(Line{Kind: Event, Text: text})
	}
	s.beginData(v)
	return rest
}

// beginData expects the data that a verdict announces, if any.
func (s *stream) beginData(v verdict) {
	s.state = cmp.Or(v.next, inLine)
	s.left, s.passed = v.size, 0
	s.secret, s.public = v.secret, v.public
	s.continued = false
	if s.left == 0 && (s.state == inLiteral || s.state == inChunk) {
		s.endData()
	}
}

func (s *stream) readCounted(p []byte) []byte {
	n := min(int64(len(p)), s.left)
	s.left -= n
	s.passed += n
	if s.showsData() {
		for data := p[:n]; len(data) > 0; {
			var complete bool
			data, complete = s.gather(data)
			if complete {
				s.showContent(s.takeLine())
			}
		}
	}
	if s.left == 0 {
		s.endData()
	}
	return p[n:]
}

func (s *stream) readMessage(p []byte) []byte {
	wanted := s.showsData()
	for len(p) > 0 {
		var complete bool
		p, complete = s.gather(p)
		if !complete {
			break
		}
		if string(s.head) == ".\r" || string(s.head) == "." {
			s.dropLine()
			s.endData()
			break
		}
		s.passed += s.length + 1
		if wanted {
			s.showContent(s.takeLine())
		}
		s.dropLine()
	}
	return p
}

func (s *stream) endData() {
	if s.length > 0 {
		s.showContent(s.takeLine())
	}
	switch {
	case s.state == inLiteral:
		s.continued = true // the rest of the line shows the size
	case s.secret:
		s.show(hidden)
	default:
		s.show(sizeText(s.passed))
	}
	s.state = inLine
}

// interrupt reports an incomplete line or incomplete data. The state is unknown afterwards.
func (s *stream) interrupt() {
	switch {
	case s.state == inLine && s.length > 0:
		s.show("[an incomplete line, hidden]")
	case s.inData() && s.passed > 0 && !s.secret:
		s.show(fmt.Sprintf("[%d bytes, incomplete]", s.passed))
	}
	s.dropLine()
	s.state, s.noted = unknown, false
}

func (s *stream) inData() bool { return s.state != unknown && s.state != inLine }

// restart expects the start of a command or response.
func (s *stream) restart() {
	var unread int64
	if s.state == inLiteral && s.secret {
		unread = s.left
	}
	s.interrupt()
	s.beginData(verdict{})
	if s.kind == Command {
		s.grammar.beginCommand(unread)
	}
}

func (s *stream) show(text string) { s.tap.emit(Line{Kind: s.kind, Text: text}) }

func (s *stream) showContent(l line) {
	if s.showsData() {
		s.tap.emit(Line{Kind: s.kind, Text: withLength(l), Content: !s.public})
	}
}

func (s *stream) showsData() bool { return !s.secret && (s.public || s.tap.wantsContent()) }

// proxyHeader matches version 1 of the PROXY protocol, or the second line of version 2.
var proxyHeader = lazy.Regexp(`^(PROXY (TCP4 |TCP6 |UNKNOWN)|\x00$)`)

// withLength returns the text of a line, and says how much of it is missing.
func withLength(l line) string {
	if !l.truncated() {
		return l.text
	}
	return fmt.Sprintf("%s[%d more bytes]", l.text, l.length-int64(len(l.text)))
}

func sizeText(size int64) string { return fmt.Sprintf("[%d bytes]", size) }

// upper converts only ASCII letters, so that offsets stay the same.
func upper(text string) string {
	b := []byte(text)
	for i, c := range b {
		if 'a' <= c && c <= 'z' {
			b[i] = c - 'a' + 'A'
		}
	}
	return string(b)
}

// hideAfter hides the text after the first occurrence of a word in upper case, in any case.
func hideAfter(text, word string) (shown string, found bool) {
	i := strings.Index(upper(text), word)
	if i < 0 {
		return text, false
	}
	return text[:i+len(word)] + " " + hidden, true
}

// hideURLAuth hides the token of an authorized URL (RFC 4467 §3). The grammars hide all places
// that are meant for such URLs; this also covers other places, such as the text of a message.
func hideURLAuth(text string) string {
	if !strings.Contains(text, ";") {
		return text
	}
	shown, _ := hideAfter(text, ";URLAUTH=")
	return shown
}
