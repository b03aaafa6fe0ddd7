package transfer

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"time"
)

// An mboxEntry is the position of a message in an mbox file. The message does not include its From
// line and the empty line after its text.
type mboxEntry struct {
	from       int64 // beginning of the From line
	start, end int64
	date       time.Time // date in the From line; may be zero
	first      bool      // the first message of the file
	mozilla    bool      // the From line is like Thunderbird's
	// counted means that the end of the message comes from Content-Length. In such files (mboxcl2),
	// From lines within a message are not quoted.
	counted bool
}

const (
	// maxFromLine is the number of bytes of a From line that are evaluated.
	maxFromLine = 1024
	// fromAhead is the number of bytes after a From line that are evaluated.
	fromAhead = 4096
)

// An mboxSplitter finds the messages of an mbox file.
type mboxSplitter struct {
	file io.ReaderAt
	r    *bufio.Reader
	pos  int64 // position of r in the file
	line int   // number of the current line, from 1

	e        mboxEntry
	inside   bool  // a message has begun, which e describes
	header   bool  // pos is in the header of e
	length   int64 // Content-Length of e; -1: none
	empty    bool  // the previous line was empty, or this is the first line
	emptyAt  int64 // beginning of the last empty line
	bodyFrom int64 // beginning of the body of e; 0: not yet known
}

// mboxEntries finds the messages of an mbox file. It reports a Doubt for a From line if it is
// unclear whether the line separates two messages.
func mboxEntries(file io.ReaderAt) iter.Seq2[mboxEntry, error] {
	return func(yield func(mboxEntry, error) bool) {
		whole := io.NewSectionReader(file, 0, 1<<62)
		s := mboxSplitter{file: file, r: bufio.NewReaderSize(whole, 64<<10), empty: true, length: -1}
		for {
			line, n, err := mboxLine(s.r)
			if err != nil && err != io.EOF {
				yield(mboxEntry{}, err)
				return
			}
			s.line++
			if n > 0 && !s.take(line, n, yield) {
				return
			}
			s.pos += n
			if err == io.EOF {
				if s.inside {
					yield(s.finish(), nil)
				}
				return
			}
		}
	}
}

// take evaluates one line of n bytes. It returns false if the caller should stop.
func (s *mboxSplitter) take(line []byte, n int64, yield func(mboxEntry, error) bool) bool {
	if bytes.HasPrefix(line, []byte(fromPrefix)) && !(s.e.counted && s.pos < s.e.end) {
		f := parseFromLine(line)
		next, err := s.r.Peek(fromAhead) // invalidates line
		verdict := isSeparator
		if s.inside && !s.e.counted { // otherwise lengthEnd has already checked the line
			verdict = f.judge(lookAhead(next, err != nil), s.empty)
		}
		if verdict == isSeparator {
			if s.inside && !yield(s.finish(), nil) {
				return false
			}
			s.e = mboxEntry{from: s.pos, start: s.pos + n, date: f.date, first: !s.inside, mozilla: f.mozilla}
			s.inside = true
			s.header = true
			s.length = -1
			s.empty = false
			s.bodyFrom = 0
			return true
		}
		s.empty = false
		if verdict != isDoubtful {
			return true
		}
		const format = `line %d begins with "From ", but no message follows: it was imported as text of the previous message`
		return yield(mboxEntry{}, &Doubt{fmt.Sprintf(format, s.line)})
	}
	s.empty = len(bytes.TrimRight(line, "\r\n")) == 0
	if s.empty {
		s.emptyAt = s.pos
	}
	switch {
	case !s.header:
	case s.empty:
		s.header, s.bodyFrom = false, s.pos+n
		if end, ok := s.lengthEnd(); ok {
			s.e.end, s.e.counted = end, true
		}
	default:
		name, value, _ := bytes.Cut(line, []byte(":"))
		if strings.EqualFold(string(name), "Content-Length") {
			if v, err := strconv.ParseInt(string(bytes.TrimSpace(value)), 10, 62); err == nil && v >= 0 {
				s.length = v
			}
		}
	}
	return true
}

// finish returns the current entry, which ends at pos. An empty line directly before pos separates
// two messages, and is not part of the entry, unless it ends the header.
func (s *mboxSplitter) finish() mboxEntry {
	if !s.e.counted {
		s.e.end = s.pos
		if s.empty && s.emptyAt >= s.bodyFrom && s.bodyFrom > 0 {
			s.e.end = s.emptyAt
		}
	}
	return s.e
}

// lengthEnd returns the end of the message according to Content-Length. The field may be wrong, for
// example because the message arrived with it. So ok is only true if a separator or the end of the
// file follows at this position.
func (s *mboxSplitter) lengthEnd() (end int64, ok bool) {
	if s.length < 0 || s.length > 1<<61 {
		return 0, false
	}
	end = s.bodyFrom + s.length
	b := make([]byte, maxFromLine+fromAhead)
	n, err := s.file.ReadAt(b, end-1)
	if n == 0 || err != nil && err != io.EOF {
		return 0, false
	}
	lineEnded, rest := b[0] == '\n', b[1:n]
	for range 2 {
		after, found := bytes.CutPrefix(bytes.TrimPrefix(rest, []byte("\r")), []byte("\n"))
		if !found {
			break
		}
		if !lineEnded { // some programs do not include the last line end
			end += int64(len(rest) - len(after))
		}
		lineEnded, rest = true, after
	}
	if len(rest) == 0 {
		return end, lineEnded
	}
	line, next, _ := bytes.Cut(rest, []byte("\n"))
	return end, lineEnded && bytes.HasPrefix(line, []byte(fromPrefix)) &&
		parseFromLine(line).judge(lookAhead(next, err == io.EOF), true) == isSeparator
}

// mboxLine reads a line. It returns the length of the line, and its beginning, which is valid until
// the next read. At the end of the file the error is io.EOF, but there may still be a last line.
func mboxLine(r *bufio.Reader) (line []byte, n int64, err error) {
	part, err := r.ReadSlice('\n')
	line, n = part[:min(len(part), maxFromLine)], int64(len(part))
	for err == bufio.ErrBufferFull {
		line = bytes.Clone(line) // the next read overwrites the buffer
		part, err = r.ReadSlice('\n')
		n += int64(len(part))
	}
	return line, n, err
}
