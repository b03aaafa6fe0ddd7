package imapserver_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A passer is an account on a server that answers passed commands as a test specifies.
type passer struct {
	asked  []mailstore.Passed
	answer string // untagged responses
	reply  mailstore.PassedReply
	err    error
}

func (p *passer) Capabilities() imap.CapSet {
	return imap.CapSet{"IMAP4rev1": {}, "XNEW": {}, "ACL": {}, "RIGHTS=TEKX": {}, "AUTH=PLAIN": {}, "COMPRESS=DEFLATE": {}, "MESSAGELIMIT=1000": {}}
}

func (p *passer) Pass(command mailstore.Passed, to io.Writer) (mailstore.PassedReply, error) {
	p.asked = append(p.asked, command)
	if _, err := io.WriteString(to, p.answer); err != nil {
		return p.reply, err
	}
	return p.reply, p.err
}

func TestPassOn(t *testing.T) {
	ok := mailstore.PassedReply{Type: imap.StatusResponseTypeOK, Code: "X 1", Text: "their text"}
	for name, c := range map[string]struct {
		passer
		command, want string
		asked         int
		closed        bool
	}{
		"unknown":    {passer: passer{answer: "* X\r\n", reply: ok}, command: "XNEW (a \"b\")", asked: 1, want: "* X\r\n. OK [X 1] their text\r\n"},
		"ACL":        {passer: passer{reply: ok}, command: "GETACL INBOX", asked: 1, want: ". OK [X 1] their text\r\n"},
		"refused":    {passer: passer{reply: mailstore.PassedReply{Type: "NO", Text: "no"}}, command: "GETQUOTA x", asked: 1, want: ". NO no\r\n"},
		"unreadable": {command: "XNEW \x01", want: ". BAD control character or text without quotes in an argument\r\n"},
		"down": {passer: passer{err: &mailbox.Error{Kind: mailbox.Unavailable, Text: "down"}}, command: "XNEW", asked: 1,
			want: ". NO [UNAVAILABLE] down\r\n"},
		"cut short": {passer: passer{answer: "* X {5}\r\na", reply: mailstore.PassedReply{Incomplete: true}, err: errors.New("cut")}, command: "XNEW", asked: 1,
			closed: true},
		"new item":     {passer: passer{reply: ok}, command: "STATUS INBOX (MESSAGES X-GUID)", asked: 1, want: ". OK [X 1] their text\r\n"},
		"deleted":      {passer: passer{reply: ok}, command: "STATUS INBOX (DELETED)", asked: 1, want: ". OK [X 1] their text\r\n"},
		"old item":     {command: "STATUS INBOX (MESSAGES)", want: "* STATUS \"INBOX\" (MESSAGES 3)\r\n. OK STATUS completed\r\n"},
		"new option":   {passer: passer{reply: ok}, command: "LIST \"\" % RETURN (MYRIGHTS)", asked: 1, want: ". OK [X 1] their text\r\n"},
		"ours":         {command: "NOOP", want: ". OK NOOP completed\r\n"},
		"capabilities": {command: "CAPABILITY", want: "ACL RIGHTS=tekx XNEW"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				p := c.passer
				conn := openUpstream(t, &fakeUpstream{backend: &fakeBackend{passer: &p}, traits: mailstore.Traits{Lacks: mailstore.Sharing}})
				conn.Send(". " + c.command + "\r\n")
				synctest.Wait()
				got := conn.Received()
				if name == "capabilities" {
					if !strings.Contains(got, c.want) || strings.Contains(got, "MESSAGELIMIT") || strings.Contains(got, "AUTH=") {
						t.Error(got)
					}
				} else if got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
				if len(p.asked) != c.asked || conn.Closed() != c.closed {
					t.Errorf("asked %+v, closed: %v", p.asked, conn.Closed())
				}
				if c.asked > 0 && p.asked[0].Selected.IsZero() {
					t.Error("the selected mailbox is missing")
				}
			})
		})
	}
}
