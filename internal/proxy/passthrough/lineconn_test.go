package passthrough

import (
	"errors"
	"testing"
)

// TestLineBreakInCommand: nothing is written, so the connection may be nil.
func TestLineBreakInCommand(t *testing.T) {
	for _, command := range [][]string{{"USER a\r\nDELE 1"}, {"EHLO a\n"}, {"PASS a\rb"}, withLiteral("AUTHENTICATE ", "a\nLOGOUT")} {
		if _, err := newLineConn(nil).doLines(command, readPOP3); !errors.Is(err, errLineBreak) {
			t.Errorf("%q: got %v, want %v", command, err, errLineBreak)
		}
	}
}
