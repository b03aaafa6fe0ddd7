package imapclient_test

import (
	"strings"
	"testing"
)

// TestDetachKeepsCapabilities: a relayed client gets them in the server's order and letter case, also
// those that the Conn itself does not believe.
func TestDetachKeepsCapabilities(t *testing.T) {
	const capabilities = "Idle IMAP4rev2 RIGHTS=texk imap4REV1 IMAPSIEVE=sieve://mail.example.org ACL"
	c := play(t, "* OK [CAPABILITY "+capabilities+"] Dovecot ready\n").dial()
	link, err := c.Detach(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(link.Login.Capabilities, " "); got != capabilities {
		t.Errorf("got %q, want %q", got, capabilities)
	}
}
