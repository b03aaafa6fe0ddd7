//go:build unix

package newmail

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestApplePushRelayed: with mode = "relay" the node registers the device, and the session continues.
func TestApplePushRelayed(t *testing.T) {
	t.Parallel()
	p, push := e2e.PushTo(t, 300*24*time.Hour)
	d := e2e.StartDovecot(t, dovecot.Config{Master: "master"}, "ada")
	keys := map[string]any{"mode": "relay", "login": "master", "master_user": "master", "master_password": e2e.Password}
	n := e2e.NewProxyNode(t, d, node.Settings{"push": push}, keys)
	e2e.Serve(t, n)
	e2e.AwaitPushGroup(t, n)
	token := e2e.AppleToken("c")
	c := e2e.RawLogin(t, n.IMAP)
	e2e.WantOutput(t, c.Answer(t, "CAPABILITY"), "XAPPLEPUSHSERVICE")
	e2e.WantOutput(t, c.Answer(t, e2e.RegisterApple(token, "INBOX")), "mailbox INBOX", "aps-topic")
	e2e.Within(t, e2e.Soon, "the mailbox is watched", func() bool {
		return strings.Contains(e2e.Administer(t, n, "", "events", "watches", "--json"), "next_uid")
	})
	_, err := d.Doveadm(t.Context(), e2e.Mail("first"), "save", "-u", "ada")
	e2e.Must(t, err)
	awaitNotice(t, p, token, e2e.AppleAccount)
	e2e.WantOutput(t, c.Answer(t, "SELECT INBOX"), "1 EXISTS")
}
