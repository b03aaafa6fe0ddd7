package smtpclient

import (
	"bufio"
	"io"
)

// WriteData writes a message in which each LF follows a CR, and the final dot (RFC 5321 §4.5.2). The writer of
// net/textproto turns CR CR LF into CR CR CR LF. After an error the message has no end.
func WriteData(to io.Writer, message io.Reader) error {
	r, w := bufio.NewReader(message), bufio.NewWriterSize(to, 32<<10)
	for first := true; ; {
		piece, err := r.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull && err != io.EOF {
			return err
		}
		if len(piece) > 0 {
			if first && piece[0] == '.' {
				w.WriteByte('.')
			}
			if _, err := w.Write(piece); err != nil {
				return err
			}
			first = err == nil
		}
		if err == io.EOF {
			if !first {
				w.WriteString("\r\n")
			}
			w.WriteString(".\r\n")
			return w.Flush()
		}
	}
}
