//go:build unix

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestSharedMailbox lets mbsync copy a mailbox of another user, and add a message to a mailbox that
// belongs to no single user.
func TestSharedMailbox(t *testing.T) {
	e2e.Need(t, "mbsync")
	n := e2e.StartNode(t, nil)
	if err := n.AddUser(t.Context(), "bob@example.org", e2e.Password); err != nil {
		t.Fatal(err)
	}
	imapd := func(stdin string, args ...string) string {
		t.Helper()
		out, err := n.Run(t.Context(), stdin, args...)
		if err != nil {
			t.Fatalf("imapd %q: %v", args, err)
		}
		return out
	}
	imapd("Subject: budget\n\nx\n", "deliver", "bob@example.org")
	imapd("", "mailbox", "share", "bob@example.org", "INBOX", e2e.User)
	imapd("", "mailbox", "create", "Sales", "--domain", "example.org")
	imapd("", "mailbox", "share", "shared@example.org", "Sales", "@example.org", "write")

	dir := t.TempDir()
	local := filepath.Join(dir, "mail")
	if err := os.Mkdir(local, 0o700); err != nil {
		t.Fatal(err)
	}
	rc := e2e.WriteFile(t, dir, "mbsyncrc", fmt.Sprintf(e2e.Mbsyncrc, e2e.Port(n.IMAPS), e2e.User, e2e.Password, n.CertFile, local))
	e2e.Run(t, "mbsync", "-c", rc, "all")
	copied, err := filepath.Glob(filepath.Join(local, "Other Users/bob@example.org/INBOX/*/*,*"))
	if err != nil || len(copied) != 1 {
		t.Fatalf("mbsync has copied %q from the mailbox of the other user, %v", copied, err)
	}
	if text, err := os.ReadFile(copied[0]); err != nil || !strings.Contains(string(text), "Subject: budget") {
		t.Errorf("the copy is %q, %v", text, err)
	}
	e2e.WriteFile(t, filepath.Join(local, "Shared/Sales/new"), "1.mail", "Subject: sold\n\nx\n")
	e2e.Run(t, "mbsync", "-c", rc, "all")
	if out := imapd("", "mail", "search", "--user", "shared@example.org", "--mailbox", "Sales", "SUBJECT", "sold"); !strings.Contains(out, "sold") {
		t.Errorf("the shared mailbox has %q", out)
	}
}

// startSharing starts a node on which bob shares his mailbox Projects with the user, for reading and
// writing. It returns the name that the mailbox has for the user.
func startSharing(t *testing.T) (*node.Node, string) {
	t.Helper()
	n := e2e.StartNode(t, nil)
	if err := n.AddUser(t.Context(), "bob@example.org", e2e.Password); err != nil {
		t.Fatal(err)
	}
	bob := e2e.Dial(t, n, nil)
	if err := bob.Login("bob@example.org", e2e.Password).Wait(); err != nil {
		t.Fatal(err)
	}
	if err := bob.Create("Projects", nil).Wait(); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Run(t.Context(), "", "mailbox", "share", "bob@example.org", "Projects", e2e.User, "write"); err != nil {
		t.Fatal(err)
	}
	return n, "Other Users/bob@example.org/Projects"
}

// TestMuttShared: mutt reads, flags, deletes and moves messages in a mailbox of another user.
func TestMuttShared(t *testing.T) {
	e2e.Need(t, "mutt", "script")
	n, box := startSharing(t)
	muttIn(t, box, n, n)
}

// TestThunderbirdShared: Thunderbird shows a mailbox of another user, is notified of new messages
// there, and marks them as read.
func TestThunderbirdShared(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel()
	n, box := startSharing(t)
	e2e.Thunderbird(t, "--imap", n.IMAP, "shared", box)
}
