package display

import (
	"fmt"
	"io"
	"sync"
	"unicode/utf8"
)

// A Terminal writes text to a terminal, which would obey the control characters in mail and in names. It
// shows them as escapes such as \u001b, which leave the values in JSON as they are. Tabs and line ends pass.
// Several goroutines may use it.
type Terminal struct {
	// Raw is the terminal itself, for the program's own control sequences.
	Raw io.Writer

	mu   sync.Mutex
	held []byte // the end of the last write, if it is a CR or a part of a character
}

// Write implements io.Writer.
func (t *Terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rest := append(t.held, p...)
	shown := make([]byte, 0, len(rest))
	for utf8.FullRune(rest) && string(rest) != "\r" {
		r, size := utf8.DecodeRune(rest)
		rest = rest[size:]
		endsLine := r == '\n' || r == '\r' && rest[0] == '\n'
		if isControl(r) && r != '\t' && !endsLine {
			shown = fmt.Appendf(shown, `\u%04x`, r)
		} else {
			shown = utf8.AppendRune(shown, r) // an invalid byte becomes U+FFFD
		}
	}
	t.held = append([]byte(nil), rest...)
	if _, err := t.Raw.Write(shown); err != nil {
		return 0, err
	}
	return len(p), nil
}
