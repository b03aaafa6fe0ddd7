package passthrough

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// TestSubmittedMailIsLogged: only accepted mail and accepted recipients count.
func TestSubmittedMailIsLogged(t *testing.T) {
	f := newFake(t, "220 x\n", map[string]string{
		"EHLO": "250-x\n250-CHUNKING\n250 AUTH PLAIN\n", "AUTH": "235 in\n", "MAIL": "250 OK\n", "NOOP": "250 OK\n",
		"RCPT TO:<good": "250 OK\n", "RCPT TO:<bad": "550 no\n",
		"DATA": "354 go\n", "refused": "452 full\n", "chunk": "250 more\n", "accepted": "250 queued as 4711\n",
	})
	logged := make(chan string, 10)
	_, dial := start(t, Submission, f, func(o *Options) {
		o.Log = zerolog.New(writerFunc(func(line []byte) (int, error) {
			if strings.Contains(string(line), "mail submitted") {
				logged <- string(line)
			}
			return len(line), nil
		}))
	})
	d := dial().greeted(Submission).logIn(Submission)
	begin := func(recipients int) {
		d.say("MAIL FROM:<ada>", "250 OK")
		d.say("RCPT TO:<bad>", "550 no")
		for range recipients {
			d.say("RCPT TO:<good>", "250 OK")
		}
	}
	begin(3)
	d.say("DATA", "354 go")
	d.say("refused\n.", "452 full")
	begin(2)
	d.say("DATA", "354 go")
	d.say("accepted\n.", "250 queued as 4711")
	begin(1)
	d.say("BDAT 7\nchunk", "250 more")
	d.say("BDAT 10 last\naccepted", "250 queued as 4711")
	d.say("NOOP", "250 OK")
	if len(logged) != 2 {
		t.Fatalf("%d lines for two mails", len(logged))
	}
	for _, recipients := range []string{`"recipients":2`, `"recipients":1`} {
		line := <-logged
		if !strings.Contains(line, recipients) || !strings.Contains(line, "4711") || !strings.Contains(line, `"user":"ada"`) {
			t.Errorf("want %s in %s", recipients, line)
		}
	}
}
