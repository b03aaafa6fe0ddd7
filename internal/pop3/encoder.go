package pop3

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

// copyLines copies the header of a message and some lines of its body as a multi-line response
// (RFC 1939 §3): each line ends with CRLF, and a dot at its start is doubled. Lines may be longer
// than the buffer.
func copyLines(w *bufio.Writer, message io.Reader, buffer []byte, bodyLines uint64) error {
	e := encoder{w: w, bodyLines: bodyLines}
	_, err := io.CopyBuffer(&e, message, buffer)
	if err == nil && e.column > 0 {
		_, err = e.Write([]byte("\n"))
	}
	if errors.Is(err, errComplete) {
		return nil
	}
	return err
}

// errComplete ends the copying after the last line that the client wants.
var errComplete = errors.New("all lines are written")

// An encoder is the writer of copyLines. Most text needs no change, and is passed on in one piece.
type encoder struct {
	w         *bufio.Writer // keeps its first error
	bodyLines uint64        // still to write
	inBody    bool
	column    int64 // the bytes of the current line so far
	afterCR   bool  // the last of these bytes is CR
}

func (e *encoder) Write(text []byte) (int, error) {
	written := 0 // bytes of text
	insert := func(position int, c byte) {
		e.w.Write(text[written:position])
		e.w.WriteByte(c)
		written = position
	}
	position := 0
	for position < len(text) && !e.isComplete() {
		if e.column == 0 && text[position] == '.' {
			insert(position, '.')
		}
		length := bytes.IndexByte(text[position:], '\n')
		if length < 0 {
			e.extendLine(text[position:])
			position = len(text)
			break
		}
		e.extendLine(text[position : position+length])
		position += length
		if !e.afterCR {
			insert(position, '\r')
		}
		position++
		e.endLine()
	}
	_, err := e.w.Write(text[written:position])
	if err == nil && e.isComplete() {
		err = errComplete
	}
	return position, err
}

func (e *encoder) extendLine(text []byte) {
	if len(text) > 0 {
		e.column += int64(len(text))
		e.afterCR = text[len(text)-1] == '\r'
	}
}

func (e *encoder) endLine() {
	if e.inBody {
		e.bodyLines--
	} else {
		e.inBody = e.column == 0 || e.column == 1 && e.afterCR
	}
	e.column = 0
	e.afterCR = false
}

func (e *encoder) isComplete() bool {
	return e.inBody && e.bodyLines == 0
}
