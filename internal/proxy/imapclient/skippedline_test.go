package imapclient_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestSkippedLine: no command is lost to a server that discards the line after a refusal.
func TestSkippedLine(t *testing.T) {
	passed := func(argument string) func() imapclient.Command {
		return func() imapclient.Command { return &imapclient.Raw{Command: "X", Arguments: imapwire.Words(argument)} }
	}
	longName := func() imapclient.Command { return &imapclient.Delete{Mailbox: strings.Repeat("a", 9000)} }
	extendedList := func() imapclient.Command { return &imapclient.List{Return: []string{"CHILDREN"}} }
	for name, row := range map[string]struct {
		command     func() imapclient.Command
		steps       []step // the first has the refusal
		isPipelined bool   // NOOP follows in the same operation
	}{
		"BAD":                    {passed("a"), []step{{"X a", "$ BAD no\n"}}, false},
		"BAD with an echo":       {passed(withLineBreak), []step{{"X a%0ab", "$ BAD no\n"}}, false},
		"BAD before a retry":     {extendedList, []step{{`LIST "" * RETURN (CHILDREN)`, "$ BAD no\n"}, {`LIST "" *`, "$ NO no\n"}}, false},
		"BAD for a literal":      {longName, []step{{"DELETE {9000}", "$ BAD no\n"}}, false},
		"NO for a literal":       {longName, []step{{"DELETE {9000}", "$ NO no\n"}}, false},
		"NO within an operation": {longName, []step{{"DELETE {9000}", "$ NO no\n"}}, true},
	} {
		for _, skips := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) { // a lost command would wait for its timeout
				steps := append([]step{}, row.steps...)
				if skips {
					steps[0].say += discardNext
				}
				c := dial(t, "LIST-EXTENDED", append(steps, step{"NOOP", "$ OK\n"})...)
				cmd, next := row.command(), &imapclient.Noop{}
				if row.isPipelined {
					_ = c.Do(t.Context(), cmd, next) // each has its own result
				} else {
					_ = c.Do(t.Context(), cmd)
					same(t, name+": has skipped at the end of the operation", c.HasSkippedLine(), skips)
					_ = c.Do(t.Context(), next)
				}
				_, isRefused := errors.AsType[*imapclient.StatusError](imapclient.FirstError(cmd))
				if !isRefused || next.Err != nil || c.HasSkippedLine() != skips {
					t.Errorf("%s, skips %v: %v, and then %v", name, skips, imapclient.FirstError(cmd), next.Err)
				}
				usable(t, c)
			})
		}
	}
}

// TestRefusalsWithoutProbe: Dovecot's BAD, and any server's NO to a whole command, cost no round trip.
func TestRefusalsWithoutProbe(t *testing.T) {
	for greeting, refusal := range map[string]string{"Dovecot ready.": "$ BAD no\n", "ready": "$ NO no\n"} {
		s := play(t, "* OK [CAPABILITY IMAP4rev1] "+greeting+"\n", step{"X", refusal})
		c := s.dial()
		_ = c.Do(t.Context(), &imapclient.Raw{Command: "X"}) // it is refused
		same(t, greeting+": barriers", s.barriers, 0)
		usable(t, c)
	}
}

// TestLongStringAtCourier: Courier would neither ask for the string nor reply, so it is not sent.
func TestLongStringAtCourier(t *testing.T) {
	c := play(t, "* OK [CAPABILITY IMAP4rev1] Courier-IMAP ready.\n", step{"DELETE {8192}", "$ NO no\n"}).dial()
	for length, want := range map[int]string{8192: "server says NO", 8193: "was not sent: an argument is too long"} {
		err := c.Do(t.Context(), &imapclient.Delete{Mailbox: strings.Repeat("a", length)})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d octets: %v", length, err)
		}
	}
	usable(t, c)
}
