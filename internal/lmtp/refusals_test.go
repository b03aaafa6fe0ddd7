package lmtp

import (
	"fmt"
	"testing"
)

func TestRefusalsAreKept(t *testing.T) {
	s := newTestServer(t, nil)
	d := s.talk(t)
	d.begin("full+news@example.org")
	d.send("RCPT TO:<nobody@example.org>\r\nRCPT TO:<alice@example.org>\r\nDATA\r\n")
	d.expect("550 ")
	d.expect("250 ")
	d.expect("354 ")
	d.send("Subject: x\r\n\r\n.\r\n")
	d.expect("452 ")
	d.expect("250 ")
	for user, want := range map[string]string{
		"full@example.org":   "DATA 452 4.2.2 mailbox is full, try again later",
		"nobody@example.org": "RCPT 550 5.1.1 no such user here",
		"alice@example.org":  "",
	} {
		got := ""
		for _, e := range s.RefusalsOf(user) {
			got += fmt.Sprint(e.Command, " ", e.Status, " ", e.Text)
		}
		if got != want {
			t.Errorf("%s: %q, want %q", user, got, want)
		}
	}
}
