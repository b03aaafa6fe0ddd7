package message

import (
	"strings"
	"testing"
)

// TestRepeatedFieldsLeaveRoom: the first field of each name is kept after any number of To, Cc or Bcc.
func TestRepeatedFieldsLeaveRoom(t *testing.T) {
	for _, name := range []string{"To", "Cc", "Bcc"} {
		text := strings.Repeat(name+": a@example.org\r\n", maxFields+200) + "Subject: news\r\nContent-Type: image/png\r\n\r\nx"
		m := parse(text, 0)
		if m.Subject != "news" || m.Root.Type != "image" {
			t.Errorf("after %s, the subject is %q, and the type %q", name, m.Subject, m.Root.Type)
		}
	}
}
