package sqlite

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// textsIn counts the marks of a user's messages in all files of a directory.
func textsIn(t *testing.T, folder, user string) (n int) {
	t.Helper()
	mark := regexp.MustCompile(user + `-private`)
	noError(t, filepath.WalkDir(folder, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		n += len(mark.FindAllIndex(content, -1))
		return err
	}))
	return n
}

// privateMail returns a message that has the user's mark in its subject, and all over its body.
func privateMail(user string, n, lines int) []byte {
	line := fmt.Sprintf("%s-private %d\r\n", user, n)
	return []byte("Subject: " + line + "\r\n" + strings.Repeat(line, lines))
}

// addMixed adds messages of all sizes for ada and bob in turn, so that they share pages.
func addMixed(t *testing.T, s *Store, ada, bob mailbox.ID) {
	sizes := rand.New(rand.NewPCG(1, 1))
	for n := range 60 {
		add(t, s, ada, privateMail("ada", n, 1<<sizes.IntN(11)))
		add(t, s, bob, privateMail("bob", n, 1<<sizes.IntN(11)))
	}
}

func erasureOptions() Options {
	return Options{Uncompress: true, Inline: 10_000, NoMaintenance: true, Reserve: 3 << 20}
}

// withoutZeroing makes the writer leave deleted rows, like an earlier version.
func withoutZeroing(t *testing.T, s *Store) {
	noError(t, s.exec(t.Context(), "test", `PRAGMA secure_delete = OFF`))
}

// TestErase checks that no file has the text of an erased user, while the store is open and in use.
func TestErase(t *testing.T) {
	for _, zeroing := range []bool{true, false} {
		t.Run(fmt.Sprint("zeroing=", zeroing), func(t *testing.T) {
			s := open(t, erasureOptions())
			if !zeroing {
				withoutZeroing(t, s)
			}
			_, ada := account(t, s, "ada")
			_, bob := account(t, s, "bob")
			_, cy := account(t, s, "cy")
			addMixed(t, s, ada, bob)
			want := messages(t, s, bob)
			noError(t, s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil))

			var others sync.WaitGroup
			others.Go(func() {
				for n := range 20 {
					add(t, s, cy, mail(n, 300))
				}
			})
			remains, err := s.Erase(t.Context())
			others.Wait()
			if n := textsIn(t, s.o.Dir, "ada"); err != nil || len(remains) > 0 || n > 0 {
				t.Errorf("got %d texts, remains %q, error %v; want none", n, remains, err)
			}
			add(t, s, cy, mail(20, 300))
			o, _ := crashed(t, s)
			s = open(t, o)
			if got := messages(t, s, bob); fmt.Sprint(got) != fmt.Sprint(want) || len(messages(t, s, cy)) != 21 {
				t.Error("the mail of other users has changed")
			}
			if found := check(t, s, false); len(found) > 0 {
				t.Errorf("check: %+v", found)
			}
		})
	}
}

// TestExpungeOverwrites: freed pages are empty without any request.
func TestExpungeOverwrites(t *testing.T) {
	s := open(t, erasureOptions())
	_, inbox := account(t, s, "ada")
	for n := range 20 {
		add(t, s, inbox, privateMail("ada", n, 500))
	}
	expungeAll(t, s, inbox, 20)
	noError(t, s.Maintain(t.Context()))
	noError(t, s.Close())
	if n := textsIn(t, s.o.Dir, "ada"); n > 0 {
		t.Errorf("got %d texts, want none", n)
	}
}

// TestBackupLeavesOutDeletedText: the store has the text, because nobody has asked to erase it.
func TestBackupLeavesOutDeletedText(t *testing.T) {
	s := open(t, erasureOptions())
	withoutZeroing(t, s)
	_, ada := account(t, s, "ada")
	_, bob := account(t, s, "bob")
	addMixed(t, s, ada, bob)
	noError(t, s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil))
	noError(t, s.Maintain(t.Context()))
	folder := t.TempDir()
	done, err := s.BackUp(t.Context(), folder, 1)
	noError(t, err)
	if stored, saved := textsIn(t, s.o.Dir, "ada"), textsIn(t, folder, "ada"); stored == 0 || saved > 0 {
		t.Errorf("got %d texts in the store and %d in the backup, want some and none", stored, saved)
	}
	if got := restored(t, backups(t, folder), done.Time, bob); len(got) != 60 {
		t.Errorf("got %d restored messages, want 60", len(got))
	}
	if remains, err := s.Erase(t.Context()); err != nil || !strings.Contains(fmt.Sprint(remains), folder) {
		t.Errorf("got %q, %v; want the folder of the backups", remains, err)
	}
}

// TestEraseLeavesDamagedDatabase: a page that seems to be free may have mail.
func TestEraseLeavesDamagedDatabase(t *testing.T) {
	s := open(t, erasureOptions())
	_, ada := account(t, s, "ada")
	add(t, s, ada, privateMail("ada", 1, 1))
	page := rootPage(t, s, "packed")
	content := closedDatabase(t, s)
	copy(content[freelistField:], []byte{0, 0, byte(page >> 8), byte(page), 0, 0, 0, 1})
	noError(t, os.WriteFile(s.path, content, 0o600))
	s = open(t, s.o)
	if err := s.scrubDatabase(t.Context()); !isCorrupt(err) {
		t.Errorf("got %v, want kind Corrupt", err)
	}
	if got := body(t, s, ada, 1); !bytes.Equal(got, privateMail("ada", 1, 1)) {
		t.Errorf("got the message %q", got)
	}
}

// TestScrubKnowsOverflowPages: in a large database, the number of the next page begins like a B-tree page.
func TestScrubKnowsOverflowPages(t *testing.T) {
	page := append([]byte{indexInterior, 0, 0, 0, 0, 4, 0}, bytes.Repeat([]byte{'x'}, pageSize-7)...)
	got := bytes.Clone(page)
	pageMap{pages: 1 << 26}.scrub(7, got)
	if !bytes.Equal(got, page) {
		t.Error("an overflow page is overwritten")
	}
}
