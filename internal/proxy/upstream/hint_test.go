package upstream

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

// TestPersonalNames checks which mailboxes are left to NOTIFY.
func TestPersonalNames(t *testing.T) {
	spaces := func(prefix string) []imap.NamespaceDescriptor { return []imap.NamespaceDescriptor{{Prefix: prefix}} }
	dovecot := &session{spaces: &imap.NamespaceData{Personal: spaces(""), Other: spaces("shared/"), Shared: spaces("Public/")}}
	cyrus := &session{spaces: &imap.NamespaceData{Personal: spaces("INBOX/"), Other: spaces("user/"), Shared: spaces("")}}
	for _, c := range []struct {
		session  *session
		name     string
		personal bool
	}{
		{dovecot, "Work", true}, {dovecot, "shared/bob/Work", false}, {dovecot, "Public/News", false},
		{cyrus, "INBOX", true}, {cyrus, "INBOX/Work", true}, {cyrus, "user/bob", false}, {cyrus, "News", false},
		{new(session), "Work", true},
	} {
		same(t, c.name, c.session.isPersonal(c.name), c.personal)
	}
}
