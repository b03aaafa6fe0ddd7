//go:build unix

package storage

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/google/go-cmp/cmp"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// maildir creates a Maildir with messages. All are read, and some are flagged.
func maildir(t *testing.T, name string, messages int) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	for _, sub := range []string{"cur", "new", "tmp"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for i := range messages {
		file := fmt.Sprintf("%d.M%dP1.old:2,S", 1_500_000_000+i, i)
		if i%7 == 0 {
			file = strings.Replace(file, ",S", ",FS", 1)
		}
		e2e.WriteFile(t, filepath.Join(dir, "cur"), file, strings.ReplaceAll(e2e.Mail(fmt.Sprint(name, " ", i)), "\r\n", "\n"))
	}
	return dir
}

// messagesIn returns the number of messages in a mailbox.
func messagesIn(t *testing.T, n *node.Node, who, box string) int {
	t.Helper()
	c := e2e.Dial(t, n, nil)
	defer c.Close()
	if err := c.Login(who, e2e.Password).Wait(); err != nil {
		t.Fatal(err)
	}
	s, err := c.Status(box, &imap.StatusOptions{NumMessages: true}).Wait()
	if err != nil {
		t.Fatal(err)
	}
	return int(*s.NumMessages)
}

// TestImportFromKilled kills the import half-way, twice, and then lets it finish. INBOX must have
// each message exactly once.
func TestImportFromKilled(t *testing.T) {
	const all = 2000
	old := startDovecot(t, maildir(t, "box", all))
	n := e2e.StartNode(t, nil)
	secret := e2e.WriteFile(t, t.TempDir(), "password", e2e.Password+"\n")
	for _, enough := range []int{200, 900} {
		cmd := exec.CommandContext(t.Context(), e2e.Binary, "import", e2e.User, "--config", n.ConfigFile, "--from", "imap://"+old.IMAP, "--user-there", "ada", "--password-file", secret)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		for messagesIn(t, n, e2e.User, "INBOX") < enough {
		}
		cmd.Process.Kill()
		cmd.Wait()
	}
	t.Logf("%d of %d messages were imported before the last import", messagesIn(t, n, e2e.User, "INBOX"), all)
	out := mustImportFrom(t, n, "imap://"+old.IMAP)
	if have := messagesIn(t, n, e2e.User, "INBOX"); have != all {
		t.Errorf("INBOX has %d messages, want %d\n%s", have, all, out)
	}
}

// TestImportFromList imports 200 users from a list that a spreadsheet has written. Further imports
// must add only new mail.
func TestImportFromList(t *testing.T) {
	users := 200
	if testing.Short() {
		users = 20
	}
	var names []string
	list := "\ufeffUser here;User there;Password\r\n"
	for i := range users {
		name := fmt.Sprint("user", i)
		names = append(names, name)
		list += fmt.Sprintf("%s@example.org;%s;\"%s\"\r\n", name, name, e2e.Password)
	}
	old, err := dovecot.Start(t.Context(), dovecot.Config{Users: names, Password: e2e.Password, Master: "boss"})
	if errors.Is(err, dovecot.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	mailbox := maildir(t, "box", 3)
	for _, name := range names {
		if err := old.SetMail(name, mailbox); err != nil {
			t.Fatal(err)
		}
	}
	n := e2e.StartNode(t, nil)
	dir := t.TempDir()
	args := []string{"import", "--from", "imaps://" + old.IMAPS, "--upstream-ca", old.CertFile, "--user-list", e2e.WriteFile(t, dir, "users.csv", list)}

	if out, err := n.Run(t.Context(), "", args...); err == nil || !strings.Contains(err.Error(), `line 2: there is no user "user0@example.org" here`) {
		t.Errorf("%v\n%s", err, out)
	}
	begin := time.Now()
	out, err := n.Run(t.Context(), "", append(args, "--add-users")...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("first import: %v", time.Since(begin))
	if lines := strings.Count(out, "3 messages: 3 imported"); lines != users {
		t.Errorf("%d users have their mail:\n%s", lines, out)
	}
	if have := messagesIn(t, n, "user7@example.org", "INBOX"); have != 3 {
		t.Errorf("user7 has %d messages", have)
	}

	wrong := append(args[:len(args)-1:len(args)-1], e2e.WriteFile(t, dir, "wrong.csv", strings.ReplaceAll(list, e2e.Password, "wrong")))
	if out, err := n.Run(t.Context(), "", wrong...); err == nil || !strings.Contains(err.Error(), "the first 5 users could not log in on the old server") {
		t.Errorf("%v\n%s", err, out)
	}

	// One user gets new mail. Then a master user logs in for all users: first as "user*boss", and
	// then with an authorization identity.
	if _, err := old.Doveadm(t.Context(), e2e.Mail("new"), "save", "-u", "user7"); err != nil {
		t.Fatal(err)
	}
	secret := e2e.WriteFile(t, dir, "master", e2e.Password+"\n")
	for _, how := range [][]string{{"--master-separator", "*"}, nil} {
		begin = time.Now()
		out, err = n.Run(t.Context(), "", append(append(args, "--master-user", "boss", "--password-file", secret), how...)...)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		t.Logf("second import: %v", time.Since(begin))
	}
	if have := messagesIn(t, n, "user7@example.org", "INBOX"); have != 4 || strings.Count(out, "0 imported, 3 here already") != users-1 {
		t.Errorf("user7 has %d messages\n%s", have, out)
	}
}

// TestImportFromCourier imports from a server without CONDSTORE and LIST-EXTENDED, whose folders
// are all below INBOX. Its folder "INBOX.Sent Items" must become Sent.
func TestImportFromCourier(t *testing.T) {
	old, err := courier.Start(t.Context(), courier.Config{Users: []string{"ada"}, Password: "secret"})
	if errors.Is(err, courier.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	if err := os.CopyFS(old.Mail("ada"), os.DirFS(maildir(t, "inbox", 5))); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(old.Mail("ada"), ".Sent Items"), os.DirFS(maildir(t, "sent", 2))); err != nil {
		t.Fatal(err)
	}
	n := e2e.StartNode(t, nil)
	secret := e2e.WriteFile(t, t.TempDir(), "password", "secret\n")
	for _, imported := range []string{"7 imported", "0 imported"} {
		out, err := n.Run(t.Context(), "", "import", e2e.User, "--from", "imap://"+old.IMAP, "--user-there", "ada", "--password-file", secret)
		if err != nil || !strings.Contains(out, imported) {
			t.Errorf("%v\n%s", err, out)
		}
	}
	if inbox, sent := messagesIn(t, n, e2e.User, "INBOX"), messagesIn(t, n, e2e.User, "Sent"); inbox != 5 || sent != 2 {
		t.Errorf("INBOX has %d messages, Sent %d", inbox, sent)
	}
}

// TestImportFromStarling imports an account from another Starling. The mail must be the same on
// both, and a second import must add nothing.
func TestImportFromStarling(t *testing.T) {
	old, n := e2e.StartNode(t, nil), e2e.StartNode(t, nil)
	if _, err := old.Run(t.Context(), "", "import", e2e.User, maildir(t, "box", 20), "--into", "Plans & Ideas"); err != nil {
		t.Fatal(err)
	}
	out := mustImportFrom(t, n, "imaps://"+old.IMAPS, "--user-there", e2e.User, "--upstream-ca", old.CertFile)
	there, here := read(t, e2e.Login(t, old, nil)), read(t, e2e.Login(t, n, nil))
	if diff := cmp.Diff(onlyMail(there), onlyMail(here)); diff != "" || len(onlyMail(here)) != 1 {
		t.Errorf("%s\n%s", diff, out)
	}
	if out = mustImportFrom(t, n, "imaps://"+old.IMAPS, "--user-there", e2e.User, "--upstream-ca", old.CertFile); !strings.Contains(out, "0 imported") {
		t.Error(out)
	}
}

// TestImportFromNamesFurtherRights: a right that the old server does not give stays, but not in silence.
func TestImportFromNamesFurtherRights(t *testing.T) {
	const guest = "guest@example.org"
	old, n := e2e.StartNode(t, nil), e2e.StartNode(t, nil)
	for server, rights := range map[*node.Node]string{old: "lr", n: "lrw"} {
		for _, args := range [][]string{{"user", "add", guest, "--random"}, {"acl", "set", e2e.User, "INBOX", guest, rights}} {
			if out, err := server.Run(t.Context(), "", args...); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
		}
	}
	secret := e2e.WriteFile(t, t.TempDir(), "password", e2e.Password)
	out, err := exec.CommandContext(t.Context(), n.Binary, "import", e2e.User, "--from", "imaps://"+old.IMAPS,
		"--password-file", secret, "--upstream-ca", old.CertFile, "--config", n.ConfigFile).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	e2e.WantOutput(t, string(out), "INBOX: these rights stay, although this import does not give them: w of "+guest+".")
}

// TestImportFromAfterFiles first imports the old server's files, and then its newer mail by IMAP.
// The second import must recognise the messages of the first.
func TestImportFromAfterFiles(t *testing.T) {
	old := startDovecot(t, maildir(t, "box", 20))
	there := loginDovecot(t, old)
	e2e.Select(t, there, "INBOX") // makes Dovecot assign UIDs
	n := e2e.StartNode(t, nil)
	if _, err := n.Run(t.Context(), "", "import", e2e.User, old.Mail("ada")); err != nil {
		t.Fatal(err)
	}
	e2e.Append(t, there, "INBOX", e2e.Mail("later"))
	if out := mustImportFrom(t, n, "imaps://"+old.IMAPS, "--upstream-ca", old.CertFile); !strings.Contains(out, "1 imported, 20 here already") {
		t.Error(out)
	}
	if have := messagesIn(t, n, e2e.User, "INBOX"); have != 21 {
		t.Errorf("INBOX has %d messages", have)
	}
}
