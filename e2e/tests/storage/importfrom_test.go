//go:build unix

package storage

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/google/go-cmp/cmp"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// importFrom imports the mail of the test's user from the server at url, and returns the output of
// the command. The password is in a file.
func importFrom(t *testing.T, n *node.Node, url string, flags ...string) (string, error) {
	t.Helper()
	secret := e2e.WriteFile(t, t.TempDir(), "password", e2e.Password+"\n")
	return n.Run(t.Context(), "", append([]string{"import", e2e.User, "--from", url, "--user-there", "ada", "--password-file", secret}, flags...)...)
}

// mustImportFrom is like importFrom, but fails unless all mail is imported.
func mustImportFrom(t *testing.T, n *node.Node, url string, flags ...string) string {
	t.Helper()
	out, err := importFrom(t, n, url, flags...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// storeAt appends a message with an INTERNALDATE.
func storeAt(t *testing.T, c *imapclient.Client, box, text string, at time.Time, flags ...imap.Flag) {
	t.Helper()
	cmd := c.Append(box, int64(len(text)), &imap.AppendOptions{Flags: flags, Time: at})
	if _, err := cmd.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
}

// onlyMail returns the contents without UIDVALIDITYs and without empty mailboxes. Every new account
// has some empty mailboxes.
func onlyMail(c contents) contents {
	c = maps.Clone(c)
	for name, b := range c {
		if b.UIDValidity = 0; len(b.Messages) == 0 {
			delete(c, name)
		} else {
			c[name] = b
		}
	}
	return c
}

// TestImportFromDovecot imports an account with unusual mail, which must arrive unchanged. A second
// import must change nothing. After changes on both sides, a third import must add the new mail,
// merge the flags, and not restore mail that was deleted here.
func TestImportFromDovecot(t *testing.T) {
	old := startDovecot(t, "")
	there := loginDovecot(t, old)
	for _, name := range []string{"Gesendete Objekte", "Work", "Work.Plans & Sons", "100% Work", "Empty"} {
		if err := there.Create(name, nil).Wait(); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"INBOX", "Gesendete Objekte", "Work.Plans & Sons"} {
		if err := there.Subscribe(name).Wait(); err != nil {
			t.Fatal(err)
		}
	}
	day := time.Date(2009, 2, 3, 4, 5, 6, 0, time.FixedZone("", -5*3600))
	storeAt(t, there, "INBOX", e2e.Mail("plain"), day)
	storeAt(t, there, "INBOX", e2e.Mail("gone"), day)
	storeAt(t, there, "INBOX", e2e.Mail("flags"), day, imap.FlagSeen, imap.FlagAnswered, "$Forwarded", "later")
	storeAt(t, there, "INBOX", e2e.Mail("twice"), day, imap.FlagSeen)
	storeAt(t, there, "INBOX", e2e.Mail("twice"), day, imap.FlagFlagged)
	storeAt(t, there, "INBOX", "no header at all\r\n", day)
	storeAt(t, there, "INBOX", "Subject: K\xf6ln in Latin-1\r\n\r\n\xe4\xf6\xfc\r\n.\r\n--\r\n", day)
	storeAt(t, there, "INBOX", "Subject: long\r\n\r\n"+strings.Repeat(strings.Repeat("x", 998)+"\r\n", 3000), day)
	storeAt(t, there, "Gesendete Objekte", e2e.Mail("sent"), day, imap.FlagSeen)
	storeAt(t, there, "Work.Plans & Sons", e2e.Mail("plan"), day)
	storeAt(t, there, "100% Work", e2e.Mail("percent"), day)
	e2e.Select(t, there, "INBOX") // leaves a gap in the UIDs
	e2e.StoreFlag(t, there, imap.SeqSetNum(2), imap.StoreFlagsAdd, imap.FlagDeleted)
	if err := there.Expunge().Close(); err != nil {
		t.Fatal(err)
	}

	n := e2e.StartNode(t, nil)
	t.Log(mustImportFrom(t, n, "imaps://"+old.IMAPS, "--upstream-ca", old.CertFile))
	here := e2e.Login(t, n, nil)
	original, got := read(t, there), read(t, here)
	names := map[string]string{"Gesendete Objekte": "Sent", "Work.Plans & Sons": "Work/Plans & Sons"}
	want := contents{}
	for name, b := range original {
		if other, ok := names[name]; ok {
			name = other
		}
		want[name] = b
	}
	if diff := cmp.Diff(onlyMail(want), onlyMail(got)); diff != "" {
		t.Errorf("- old server, + here:\n%s", diff)
	}
	if _, ok := got["Empty"]; !ok {
		t.Error("the empty folder was not imported")
	}
	if got["INBOX"].UIDValidity != original["INBOX"].UIDValidity {
		t.Error("INBOX has a new UIDVALIDITY, so clients must download all mail again")
	}

	out := mustImportFrom(t, n, "imaps://"+old.IMAPS, "--upstream-ca", old.CertFile)
	if again := read(t, here); cmp.Diff(got, again) != "" || !strings.Contains(out, "0 imported") {
		t.Errorf("the second import changed something: %s\n%s", out, cmp.Diff(got, again))
	}

	// On the old server, the message "plain" gets \Seen, the message "flags" loses a keyword, and
	// one of the messages "twice" is deleted. Here, "plain" gets a keyword, "flags" loses
	// \Answered, and "sent" is deleted.
	e2e.Select(t, there, "INBOX")
	e2e.StoreFlag(t, there, imap.SeqSetNum(1), imap.StoreFlagsAdd, imap.FlagSeen)
	e2e.StoreFlag(t, there, imap.SeqSetNum(2), imap.StoreFlagsDel, "later")
	e2e.StoreFlag(t, there, imap.SeqSetNum(3), imap.StoreFlagsAdd, imap.FlagDeleted)
	if err := there.Expunge().Close(); err != nil {
		t.Fatal(err)
	}
	storeAt(t, there, "INBOX", e2e.Mail("new"), day)
	e2e.Select(t, here, "INBOX")
	e2e.StoreFlag(t, here, imap.SeqSetNum(1), imap.StoreFlagsAdd, "Mine")
	e2e.StoreFlag(t, here, imap.SeqSetNum(2), imap.StoreFlagsDel, imap.FlagAnswered)
	e2e.Select(t, here, "Sent")
	e2e.StoreFlag(t, here, imap.SeqSetNum(1), imap.StoreFlagsAdd, imap.FlagDeleted)
	if err := here.Expunge().Close(); err != nil {
		t.Fatal(err)
	}
	t.Log(mustImportFrom(t, n, "imaps://"+old.IMAPS, "--upstream-ca", old.CertFile))
	after := read(t, here)
	inbox := after["INBOX"].Messages
	if len(inbox) != len(got["INBOX"].Messages)+1 || len(after["Sent"].Messages) != 0 {
		t.Errorf("INBOX has %d messages, Sent %d", len(inbox), len(after["Sent"].Messages))
	}
	for i, flags := range [][]imap.Flag{{"Mine", imap.FlagSeen}, {"$Forwarded", imap.FlagSeen}} {
		if !slices.Equal(inbox[i].Flags, flags) {
			t.Errorf("message %d has %v, want %v", i, inbox[i].Flags, flags)
		}
	}

	mustImportFrom(t, n, "imaps://"+old.IMAPS, "--upstream-ca", old.CertFile, "--expunge", "--overwrite-flags")
	inboxThere, inboxHere := read(t, there)["INBOX"], read(t, here)["INBOX"]
	// The new message must get another UID here than on the old server, because clients may know
	// that UID as the UID of other mail.
	last := len(inboxThere.Messages) - 1
	inboxThere.Messages[last].UID = inboxHere.Messages[len(inboxHere.Messages)-1].UID
	if diff := cmp.Diff(inboxThere, inboxHere); diff != "" {
		t.Errorf("after --expunge and --overwrite-flags (- old server, + here):\n%s", diff)
	}
}
