package transfer

import (
	"bufio"
	"bytes"
	"io"
	"strings"
)

// A quoting is the way in which a mail program marks lines of a message that begin with "From ".
// Without a mark, they would look like separators.
type quoting int

const (
	mboxRD   quoting = iota // one more ">" precedes "From ", ">From " and so on
	mboxO                   // ">" precedes "From ", but not ">From "
	unquoted                // no marks
)

// An mboxReader reads one message of an mbox file. It removes the marks before quoted From lines,
// and the header fields that a mail program has added.
type mboxReader struct {
	r       *bufio.Reader
	quoting quoting
	first   bool // the message is the first of the file
	// former makes the result the same as in the first release, to compare it with the hashes in
	// old journals.
	former bool

	meta     mboxMeta
	head     bytes.Buffer // the filtered header, not yet returned by Read
	midLine  bool         // the next bytes continue a line that is longer than the buffer
	rest     []byte       // unread part of the current line; valid until the next line is read
	inHeader bool
	skipping bool // the current field is left out
	position fieldPosition
	name     string // name of the current field, in lower case
	value    []byte
}

const (
	// maxHeader is the number of bytes of a header that are evaluated. The rest of a longer header
	// is treated like the body.
	maxHeader = 1 << 20
	// maxField is the number of bytes of a header field that are evaluated.
	maxField = 64 << 10
)

func newMboxReader(r io.Reader) *mboxReader {
	return &mboxReader{r: bufio.NewReaderSize(r, 16<<10), inHeader: true, position: fieldPosition{top: true}}
}

// header reads the header. Afterwards meta is complete.
func (m *mboxReader) header() error {
	for m.inHeader && m.head.Len() < maxHeader {
		line, err := m.r.ReadSlice('\n')
		whole := !m.midLine
		m.midLine = err == bufio.ErrBufferFull
		if whole {
			m.line(line)
		}
		if !m.skipping {
			m.head.Write(m.unquote(line, whole))
		}
		switch {
		case err == io.EOF:
			m.inHeader = false
		case err != nil && err != bufio.ErrBufferFull:
			return err
		}
	}
	m.inHeader = false
	m.endField()
	return nil
}

// line evaluates a line of the header. A long line may be incomplete.
func (m *mboxReader) line(line []byte) {
	if len(bytes.TrimRight(line, "\r\n")) == 0 {
		m.inHeader, m.skipping = false, false
		return
	}
	if line[0] == ' ' || line[0] == '\t' { // continues the previous field
		if len(m.value)+len(line) <= maxField {
			m.value = append(m.value, line...)
		}
		return
	}
	m.endField()
	name, value, _ := bytes.Cut(line, []byte(":"))
	m.name = strings.ToLower(string(bytes.TrimSpace(name)))
	m.value = append(m.value[:0], value...)
	m.position.first = m.first
	formerlyKept := m.former && (m.name == "content-length" || m.name == "lines")
	m.skipping = m.position.byProgram(m.name) && !formerlyKept
}

// unfold joins the lines of a header field.
var unfold = strings.NewReplacer("\r", "", "\n", "")

// endField evaluates the header field that has just ended.
func (m *mboxReader) endField() {
	if m.name == "" {
		return
	}
	value := unfold.Replace(string(m.value))
	m.meta.take(m.name, strings.TrimSpace(value), m.position)
	m.position.top = m.position.top && mozillaTop(m.name)
	m.position.before, m.name = m.name, ""
}

// unquote removes one ">" from a quoted From line, such as ">From ". If whole is false, line is
// only the continuation of a long line, and stays unchanged.
func (m *mboxReader) unquote(line []byte, whole bool) []byte {
	if !whole || len(line) == 0 || line[0] != '>' || m.quoting == unquoted {
		return line
	}
	from := bytes.TrimLeft(line, ">")
	if bytes.HasPrefix(from, []byte(fromPrefix)) && (m.quoting == mboxRD || len(line)-len(from) == 1) {
		return line[1:]
	}
	return line
}

// Read fills p with the lines that are buffered.
func (m *mboxReader) Read(p []byte) (n int, err error) {
	for err == nil && n < len(p) && (n == 0 || m.r.Buffered() > 0) {
		var more int
		more, err = m.readLines(p[n:])
		n += more
	}
	if n > 0 && err == io.EOF {
		err = nil
	}
	return n, err
}

// readLines returns the header, or some lines of the body.
func (m *mboxReader) readLines(p []byte) (int, error) {
	if m.head.Len() > 0 {
		return m.head.Read(p)
	}
	if len(m.rest) == 0 {
		m.rest = m.unquotedLines()
	}
	for len(m.rest) == 0 {
		line, err := m.r.ReadSlice('\n')
		m.rest = m.unquote(line, !m.midLine)
		m.midLine = err == bufio.ErrBufferFull
		failed := err != nil && err != io.EOF && err != bufio.ErrBufferFull
		if failed || len(line) == 0 && err != nil {
			return 0, err
		}
	}
	n := copy(p, m.rest)
	m.rest = m.rest[n:]
	return n, nil
}

// unquotedLines takes the buffered whole lines before the next one that begins with ">".
func (m *mboxReader) unquotedLines() []byte {
	text, _ := m.r.Peek(m.r.Buffered())
	if m.midLine || bytes.HasPrefix(text, []byte(">")) {
		return nil
	}
	end := bytes.Index(text, []byte("\n>"))
	if end < 0 {
		end = bytes.LastIndexByte(text, '\n')
	}
	m.r.Discard(end + 1)
	return text[:end+1]
}
