//go:build unix

package releases

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// releasedUsers are the users in the stores of released versions.
var releasedUsers = []string{"alice@example.org", "bob@example.org"}

// jumps matches numbers that continue far ahead after a restore, so that no number is used twice.
var jumps = regexp.MustCompile(`(UIDNEXT|HIGHESTMODSEQ|MODSEQ) \(?\d+\)?`)

// TestReleasedStores opens stores that released versions have written. IMAP must show the same as
// with the old version, and the store must have no faults. The old version must still be usable after
// the upgrade, and its backups must be readable.
func TestReleasedStores(t *testing.T) {
	t.Parallel()
	for _, commit := range e2e.Releases {
		t.Run(commit+"/sqlite", func(t *testing.T) {
			old := e2e.BuildRelease(t, commit)
			n, data := releasedNode(t, old, nil)
			want := n.fill(t)
			backup := filepath.Join(t.TempDir(), "backup")
			if _, err := n.Run(t.Context(), "", "backup", backup); err != nil {
				t.Fatal(err)
			}
			n.stop(t)
			// A subcommand never converts the store, so the old version can still open it.
			n.Binary = e2e.Binary
			if out, err := n.Run(t.Context(), "", "user", "list"); err != nil && !strings.Contains(err.Error(), "Start the server") {
				t.Errorf("%v\n%s", err, out)
			}
			n.Binary = old
			if _, err := n.Run(t.Context(), "", "user", "list"); err != nil {
				t.Errorf("after a subcommand of the new version: %v", err)
			}
			n.restart(t, e2e.Binary)
			n.same(t, want, nil)
			n.stop(t)
			returnTo(t, data)
			n.restart(t, old)
			n.same(t, want, jumps)

			restored, data := releasedNode(t, e2e.Binary, nil)
			restored.questions = n.questions
			for _, args := range [][]string{{"list", backup}, {"verify", backup}, {"restore", backup, data}} {
				if out, err := restored.Run(t.Context(), "", append([]string{"backup"}, args...)...); err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
			}
			restored.restart(t, e2e.Binary)
			restored.same(t, want, jumps)
		})
		t.Run(commit+"/postgres", func(t *testing.T) {
			old, db := e2e.BuildRelease(t, commit), e2e.StartPostgres(t)
			n, _ := releasedNode(t, old, node.Settings{"store": {"kind": "postgres", "postgres": map[string]any{"dsn": db.URL("postgres")}}})
			want := n.fill(t)
			n.restart(t, e2e.Binary)
			n.same(t, want, nil)
			n.restart(t, old)
			n.same(t, want, nil)
		})
	}
}

// returnTo replaces the store in a data directory by the copy that the server has made before it
// converted the store, as in docs/guides/store-upgrade.md. Without a copy, the store was not converted.
func returnTo(t *testing.T, data string) {
	t.Helper()
	copied := filepath.Join(data, "before-upgrade")
	list, err := os.ReadDir(copied)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		path := filepath.Join(data, e.Name())
		if err := cmp.Or(os.RemoveAll(path), os.Rename(filepath.Join(copied, e.Name()), path)); err != nil {
			t.Fatal(err)
		}
	}
}

// A releaseNode is a node that runs different versions of the program, one after the other.
type releaseNode struct {
	*node.Node
	questions []string // commands whose responses must stay the same
}

// releasedNode prepares a node without users and returns it with its data directory.
func releasedNode(t *testing.T, program string, settings node.Settings) (*releaseNode, string) {
	t.Helper()
	if settings == nil {
		settings = node.Settings{}
	}
	settings["auth"] = map[string]any{"default_domain": "example.org"}
	dir := t.TempDir()
	n, err := node.New(program, dir, settings)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("stop: %v", err)
		}
	})
	return &releaseNode{Node: n}, filepath.Join(dir, "data")
}

func (n *releaseNode) stop(t *testing.T) {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n.Process = nil
}

// restart stops the node if it runs, and starts it with another program.
func (n *releaseNode) restart(t *testing.T, program string) {
	t.Helper()
	n.stop(t)
	n.Binary = program
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// fill starts the node and gives its store one of everything that IMAP can store. It returns the
// whole contents.
func (n *releaseNode) fill(t *testing.T) string {
	t.Helper()
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.AddUsers(t.Context(), releasedUsers, e2e.Password); err != nil {
		t.Fatal(err)
	}
	for _, name := range releasedUsers {
		c := e2e.RawConnect(t, n.IMAP)
		c.Command(t, fmt.Sprintf("LOGIN %q %q", name, e2e.Password))
		save := func(box, flags, text string) {
			c.Command(t, fmt.Sprintf("APPEND %s (%s) \"24-Nov-2026 08:30:00 +0100\" {%d+}\r\n%s", box, flags, len(text), text))
		}
		for _, box := range []string{"Projects", "Projects/Starling", `"R&AOQ-tsel"`} {
			c.Command(t, "CREATE "+box)
			c.Command(t, "SUBSCRIBE "+box)
		}
		for i, flags := range []string{"", `\Seen`, `\Seen \Answered`, `\Flagged $Forwarded`, `\Draft Own`, "", ""} {
			save("INBOX", flags, e2e.Mail(fmt.Sprint("letter ", i)))
		}
		save("Projects", "", strings.Replace(e2e.Mail("attachment"), "text/plain; charset=utf-8\r\n\r\n",
			"multipart/mixed; boundary=cut\r\n\r\n--cut\r\n\r\nnear\r\n--cut\r\nContent-Type: image/png\r\n\r\n", 1)+"--cut--\r\n")
		save("Projects", `\Seen`, e2e.Mail("large")+strings.Repeat("A line among many others.\r\n", 10_000))
		c.Command(t, "SELECT INBOX")
		c.Command(t, `STORE 2:3 +FLAGS (\Deleted)`)
		c.Command(t, "EXPUNGE")
		c.Command(t, "COPY 1:2 Projects/Starling")
		c.Command(t, `MOVE 3 "R&AOQ-tsel"`)
		c.Command(t, "RENAME Projects/Starling Projects/Bird")
		for _, q := range [][2]string{ // the first release does not know these commands
			{"SETACL Projects " + releasedUsers[1] + " lrs", "GETACL Projects"},
			{`SETMETADATA Projects (/private/comment "ours")`, "GETMETADATA Projects /private/comment"},
		} {
			if _, err := c.Try(q[0]); err == nil && !slices.Contains(n.questions, q[1]) {
				n.questions = append(n.questions, q[1])
			}
		}
		c.Command(t, "LOGOUT")
	}
	return n.shown(t)
}

// same compares the contents of the store with those in want. Text that matches the regular
// expression in except may differ.
func (n *releaseNode) same(t *testing.T, want string, except *regexp.Regexp) {
	t.Helper()
	plain := func(s string) []string {
		if except != nil {
			s = except.ReplaceAllString(s, "$1 ?")
		}
		return strings.Split(s, "\n")
	}
	if diff := gocmp.Diff(plain(want), plain(n.shown(t))); diff != "" {
		t.Errorf("changed since the store was written (- then, + now):\n%s", diff)
	}
	if out, err := n.Run(t.Context(), "", "check-store", "--deep"); err != nil {
		t.Errorf("check-store: %v\n%s", err, out)
	}
}

// shown returns the whole contents of all accounts, read without changing them.
func (n *releaseNode) shown(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	for _, name := range releasedUsers {
		c := e2e.RawConnect(t, n.IMAP)
		c.Command(t, fmt.Sprintf("LOGIN %q %q", name, e2e.Password))
		fmt.Fprintf(&b, "%s\n", name)
		print := func(responses []string) {
			for _, r := range responses {
				fmt.Fprintf(&b, "  %s\n", hashLiterals(r))
			}
		}
		list := c.Command(t, `LIST "" "*"`)
		slices.Sort(list)
		print(list)
		subscribed := c.Command(t, `LSUB "" "*"`)
		for i, l := range subscribed {
			_, name, _ := strings.Cut(l, `"/" `)
			subscribed[i] = "subscribed " + name
		}
		slices.Sort(subscribed)
		print(subscribed)
		print(c.Command(t, "GETQUOTAROOT INBOX"))
		for _, q := range n.questions {
			print(c.Command(t, q))
		}
		for _, l := range list {
			if strings.Contains(l, `\Noselect`) {
				continue
			}
			_, box, _ := strings.Cut(l, `"/" `)
			print(c.Command(t, "STATUS "+box+" (MESSAGES UIDNEXT UIDVALIDITY UNSEEN HIGHESTMODSEQ SIZE)"))
			c.Command(t, "EXAMINE "+box)
			print(c.Command(t, "FETCH 1:* (UID FLAGS INTERNALDATE RFC822.SIZE MODSEQ ENVELOPE BODYSTRUCTURE BODY.PEEK[])"))
		}
		c.Command(t, "LOGOUT")
	}
	return b.String()
}

// hashLiterals replaces each literal of a response by a hash.
func hashLiterals(response string) string {
	var b strings.Builder
	for {
		line, rest, more := strings.Cut(response, "\r\n")
		b.WriteString(line)
		n, ok := e2e.LiteralSize(line)
		if !more || !ok || n > len(rest) {
			return b.String()
		}
		fmt.Fprintf(&b, " %x", sha256.Sum256([]byte(rest[:n])))
		response = rest[n:]
	}
}
