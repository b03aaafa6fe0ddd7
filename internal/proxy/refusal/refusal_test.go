package refusal_test

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

func TestClassify(t *testing.T) {
	for _, c := range []struct {
		command   string
		code      imap.ResponseCode
		text      string
		scope     refusal.Scope
		kind      mailbox.Kind
		temporary bool
	}{
		{"APPEND", "TRYCREATE", "Mailbox doesn't exist: Temporary", refusal.Request, mailbox.NonExistent, false},
		{"UID FETCH", "OVERQUOTA", "Account exceeded command or bandwidth limits", refusal.Request, mailbox.Limit, true},
		{"SELECT", "", "User is authenticated but not connected.", refusal.Session, mailbox.Unavailable, true},
		{"SELECT", "", "sorry", refusal.Unknown, mailbox.Unavailable, false},
		{"LOGIN", "TEMPFAIL", "no", refusal.Unknown, mailbox.Unavailable, true},
		{"LOGIN", "", "LOGIN failed, try again later", refusal.Unknown, mailbox.Unavailable, true},
		{"LOGIN", "", "LOGIN failed.", refusal.Secret, mailbox.Unavailable, false},
		{"LOGIN", "", "Account temporarily locked", refusal.Account, mailbox.Unavailable, true},
		{"LOGIN", "", "go away", refusal.Account, mailbox.Cannot, false},
		{"LOGIN", "AUTHENTICATIONFAILED", "Too many simultaneous connections", refusal.Connections, mailbox.Limit, true},
	} {
		v := refusal.Classify(refusal.Response{Command: c.command, Type: imap.StatusResponseTypeNo, Code: c.code, Text: c.text})
		if v.Scope != c.scope || v.Kind != c.kind || v.Temporary != c.temporary {
			t.Errorf("%s [%s] %s: %+v", c.command, c.code, c.text, v)
		}
	}
}
