package imapserver_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestAccountWithoutUTF8: a client that enables the extension unasked must get the same names.
func TestAccountWithoutUTF8(t *testing.T) {
	for _, lacks := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			store := &fakeUpstream{traits: mailstore.Traits{NoUTF8: lacks}}
			conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
			for _, command := range []string{"LOGIN alice secret", "CAPABILITY", "ENABLE UTF8=ACCEPT"} {
				conn.Send(". " + command + "\r\n")
				synctest.Wait()
				got := conn.Received()
				if !strings.Contains(got, ". OK") || strings.Contains(got, "UTF8=ACCEPT") == lacks {
					t.Errorf("NoUTF8 = %v: %s gets %q", lacks, command, got)
				}
			}
		})
	}
}

// TestEnableOfHiddenExtensions: hiding affects ENABLE only for UTF8=ACCEPT.
func TestEnableOfHiddenExtensions(t *testing.T) {
	const encoded, plain = "Gel&APY-scht", "Gelöscht"
	for _, test := range []struct {
		hidden, enable string
		enabled, name  string
	}{
		{"", "UTF8=ACCEPT", "* ENABLED UTF8=ACCEPT", plain},
		{"UTF8=ACCEPT", "UTF8=ACCEPT", "* ENABLED", encoded},
		{"utf8", "utf8=accept CONDSTORE", "* ENABLED CONDSTORE", encoded},
		{"UTF8=ACCEPT", "UTF8=ACCEPT IMAP4rev2", "* ENABLED IMAP4rev2", plain},
		{"CONDSTORE UIDONLY", "QRESYNC UIDONLY UTF8=ACCEPT", "* ENABLED QRESYNC UIDONLY UTF8=ACCEPT", plain},
	} {
		h := newHost(t, imapserver.DefaultSettings())
		h.server.SetPolicy(imapserver.Policy{HideCapabilities: strings.Fields(test.hidden)})
		c := h.login(h.listen(imapserver.ListenerOptions{}))
		c.ok("CREATE " + encoded)
		if got := c.ok("ENABLE " + test.enable); !slices.Equal(got, []string{test.enabled}) {
			t.Errorf("%+v: got %q", test, got)
		}
		if got := c.ok(`LIST "" Gel*`); len(got) != 1 || !strings.Contains(got[0], test.name) {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
