//go:build unix

package releases

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// largeMail returns a message with an attachment that cannot be compressed.
func largeMail(seed byte) string {
	data := make([]byte, 300_000)
	rand.NewChaCha8([32]byte{seed}).Read(data)
	return e2e.WithAttachment(fmt.Sprint("large ", seed), data)
}

// deliverAll sends one mail to several users, and calls accepted after each reply that accepts it.
// It stops if accepted returns false.
func deliverAll(t *testing.T, n *node.Node, users []string, text string, accepted func(user string) bool) {
	t.Helper()
	l, err := e2e.DialLMTP(n.LMTP)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	err = l.Say(250, "MAIL FROM:<grace@example.org>")
	for i := 0; i < len(users) && err == nil; i++ {
		err = l.Say(250, "RCPT TO:<"+users[i]+">")
	}
	if err == nil {
		err = l.Say(354, "DATA")
	}
	if err == nil {
		err = l.PrintfLine("%s.", strings.ReplaceAll(text, "\r\n.", "\r\n.."))
	}
	for i := 0; i < len(users) && err == nil; i++ {
		if _, _, err = l.ReadResponse(250); err == nil && !accepted(users[i]) {
			return
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// wantCopies checks that each user has these mails, with the user's own header fields.
func wantCopies(t *testing.T, n *node.Node, want map[string][]string) {
	t.Helper()
	for name, texts := range want {
		c := e2e.RawConnect(t, n.IMAP)
		c.Command(t, fmt.Sprintf("LOGIN %q %q", name, e2e.Password))
		c.Command(t, "EXAMINE INBOX")
		all := strings.Join(c.Command(t, "FETCH 1:* BODY.PEEK[]"), "")
		for i, text := range texts {
			if !strings.Contains(all, text) {
				t.Errorf("%s lacks mail %d", name, i)
			}
		}
		if own := strings.Count(all, "Delivered-To: "+name+"\r\n"); own < len(texts) || own != strings.Count(all, "Delivered-To: ") {
			t.Errorf("%s has the header of another recipient", name)
		}
		c.Command(t, "LOGOUT")
	}
	if out, err := n.Run(t.Context(), "", "check-store", "--deep", "--repair"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func bytesIn(t *testing.T, dir string) (sum int) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			sum += int(info.Size())
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return sum
}

// TestManyRecipients: each database keeps the body of one delivery once, compressed. Acknowledged
// copies survive kill -9 in the middle of a delivery, and the move of an account.
func TestManyRecipients(t *testing.T) {
	t.Parallel()
	for databases, kind := range []string{"sqlite", "postgres", "shards"} {
		t.Run(kind, func(t *testing.T) {
			settings := node.Settings{}
			switch kind {
			case "postgres":
				settings["store"] = map[string]any{"kind": kind, "postgres": map[string]any{"dsn": e2e.StartPostgres(t).URL("postgres")}}
			case "shards":
				settings["store"] = map[string]any{"kind": "postgres", "shards": []map[string]any{
					{"name": "one", "dsn": e2e.StartPostgres(t).URL("postgres")}, {"name": "two", "dsn": e2e.StartPostgres(t).URL("postgres")}}}
			}
			n, data := releasedNode(t, e2e.Binary, settings)
			n.restart(t, e2e.Binary)
			users := []string{"a@example.org", "bb@example.org", "ccc@example.org", "dddd@example.org", "e@example.org"}
			if err := n.AddUsers(t.Context(), users, e2e.Password); err != nil {
				t.Fatal(err)
			}
			want := make(map[string][]string)
			for round, killAt := range []string{"", users[0], users[2]} {
				text := largeMail(byte(round))
				deliverAll(t, n.Node, users, text, func(name string) bool {
					want[name] = append(want[name], text)
					if name == killAt {
						n.Kill()
					}
					return name != killAt
				})
				if killAt != "" {
					if err := n.Start(t.Context()); err != nil {
						t.Fatal(err)
					}
				} else if size := bytesIn(t, filepath.Join(data, "blobs")); size > max(databases, 1)*len(text)*8/10 {
					t.Errorf("a mail of %d bytes takes %d", len(text), size)
				}
			}
			if kind == "shards" {
				for _, to := range []string{"one", "two"} {
					if _, err := n.Run(t.Context(), "", "account", "move", users[0], "--to", to); err != nil {
						t.Fatal(err)
					}
				}
			}
			wantCopies(t, n.Node, want)
		})
	}
}

// lastWithoutFrames is the last release that knows only format 1. Later ones convert its embedded
// store.
const lastWithoutFrames = "1b9258a0"

// TestReleasedFormat follows docs/guides/store-upgrade.md to format 2 and back. A released version must read all
// mail as long as it can use the database.
func TestReleasedFormat(t *testing.T) {
	t.Parallel()
	for _, commit := range []string{e2e.Releases[0], lastWithoutFrames} {
		t.Run(commit, func(t *testing.T) {
			program := e2e.BuildRelease(t, commit)
			store := map[string]any{"kind": "postgres", "postgres": map[string]any{"dsn": e2e.StartPostgres(t).URL("postgres"), "blobs": t.TempDir()}}
			old, _ := releasedNode(t, program, node.Settings{"store": store})
			old.restart(t, program)
			if err := old.AddUsers(t.Context(), releasedUsers, e2e.Password); err != nil {
				t.Fatal(err)
			}
			n, _ := releasedNode(t, e2e.Binary, node.Settings{"store": store})
			n.restart(t, e2e.Binary)
			want := make(map[string][]string)
			deliver := func(seed byte) {
				deliverAll(t, n.Node, releasedUsers, largeMail(seed), func(name string) bool {
					want[name] = append(want[name], largeMail(seed))
					return true
				})
			}
			format := func(want string, args ...string) {
				t.Helper()
				if out, err := n.Run(t.Context(), "", append([]string{"store-format"}, args...)...); err != nil || out != want+"\n" {
					t.Fatalf("format %q instead of %s: %v", out, want, err)
				}
			}
			format("1")
			deliver(1)
			wantCopies(t, old.Node, want)

			old.stop(t)
			format("2", "2")
			deliver(2)
			wantCopies(t, n.Node, want)
			if _, err := old.Run(t.Context(), "", "user", "list"); err == nil || !strings.Contains(err.Error(), "use the newer program") {
				t.Errorf("the earlier version with format 2: %v", err)
			}

			format("1", "1")
			old.restart(t, program)
			wantCopies(t, old.Node, want)
		})
	}
}

// TestReleasedReturn follows docs/guides/store-upgrade.md with the embedded store: back to the earlier version,
// and forward again with the mail that has arrived in between.
func TestReleasedReturn(t *testing.T) {
	t.Parallel()
	old := e2e.BuildRelease(t, lastWithoutFrames)
	n, data := releasedNode(t, old, nil)
	n.restart(t, old)
	if err := n.AddUsers(t.Context(), releasedUsers, e2e.Password); err != nil {
		t.Fatal(err)
	}
	before, after := largeMail(1), largeMail(2)
	all := func(string) bool { return true }
	deliverAll(t, n.Node, releasedUsers, before, all)
	n.restart(t, e2e.Binary)
	deliverAll(t, n.Node, releasedUsers, after, all)
	folder := t.TempDir()
	backup := func(args ...string) {
		t.Helper()
		if out, err := n.Run(t.Context(), "", append(append([]string{"backup"}, args...), folder)...); err != nil {
			t.Fatalf("backup %v: %s%v", args, out, err)
		}
	}
	backup()
	n.stop(t)
	aside := filepath.Join(data, "after-upgrade")
	if err := os.Mkdir(aside, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"mail.db", "blobs"} {
		if err := os.Rename(filepath.Join(data, name), filepath.Join(aside, name)); err != nil {
			t.Fatal(err)
		}
	}
	returnTo(t, data)
	n.restart(t, old)
	wantCopies(t, n.Node, map[string][]string{releasedUsers[0]: {before}, releasedUsers[1]: {before}})
	backup() // records the hash of a whole message for the blob with frames
	n.restart(t, e2e.Binary)
	backup("verify")
	backup()
	backup("verify")
	if _, err := n.Run(t.Context(), "", "mail", "restore", "--all", "--from", aside, "ALL"); err != nil {
		t.Fatal(err)
	}
	wantCopies(t, n.Node, map[string][]string{releasedUsers[0]: {before, after}, releasedUsers[1]: {before, after}})
}
