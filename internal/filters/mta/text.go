package mta

import (
	"bufio"
	"errors"
	"io"
)

// writeText writes the text after DATA and its final dot (RFC 5321 §4.5.2). Unlike textproto's DotWriter, it
// adds no CR to a line that ends in two. After an error, the dot is missing.
func writeText(w *bufio.Writer, text io.Reader) error {
	lines := bufio.NewReader(text)
	atLineStart := true
	for {
		piece, err := lines.ReadSlice('\n')
		if len(piece) > 0 {
			if atLineStart && piece[0] == '.' {
				w.WriteByte('.')
			}
			_, writeErr := w.Write(piece)
			if writeErr != nil {
				return writeErr
			}
			atLineStart = piece[len(piece)-1] == '\n'
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
	if !atLineStart {
		w.WriteString("\r\n")
	}
	w.WriteString(".\r\n")
	return w.Flush()
}
