package smtpclient

import (
	"maps"
	"strings"
	"testing"
)

func TestLineBreakSendsNothing(t *testing.T) {
	var sent strings.Builder
	c := New(strings.NewReader("250 ok\r\n"), &sent)
	for _, command := range []string{"RCPT TO:<a\r>", "RCPT TO:<a\n>"} {
		if _, err := c.Do(2, command); err != ErrLineBreak {
			t.Errorf("%q: got %v", command, err)
		}
	}
	text, err := c.Do(2, "NOOP")
	if text != "ok" || err != nil || sent.String() != "NOOP\r\n" {
		t.Errorf("got %q, %v, and sent %q", text, err, sent.String())
	}
}

// TestEachReplyHasALimit: many replies may exceed it together.
func TestEachReplyHasALimit(t *testing.T) {
	const line = "250-more\r\n"
	reply := func(size int) string { return strings.Repeat(line, size/len(line)) + "250 end\r\n" }
	c := New(strings.NewReader(strings.Repeat(reply(maxReply/2), 3)+reply(2*maxReply)), nil)
	for i := range 4 {
		_, err := c.Reply(2)
		if (err != nil) != (i == 3) {
			t.Errorf("reply %d: got %v", i, err)
		}
	}
}

func TestExtensions(t *testing.T) {
	got := Extensions("STARTTLS is my name\n8bitmime\nSIZE 1000")
	if want := map[string]bool{"8BITMIME": true, "SIZE": true}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
