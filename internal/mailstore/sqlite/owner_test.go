package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cleanUp does all maintenance that concerns blobs.
func cleanUp(t *testing.T, s *Store) {
	t.Helper()
	noError(t, s.findOrphans(t.Context()))
	noError(t, s.Maintain(t.Context()))
}

// endQuarantine lets the time of all blobs in quarantine run out.
func endQuarantine(t *testing.T, s *Store) {
	t.Helper()
	r, err := s.ownerFile().Load(t.Context())
	noError(t, err)
	for id, since := range r.Quarantine {
		r.Quarantine[id] = since.Add(-cleanup.QuarantineTime)
	}
	noError(t, s.ownerFile().Save(t.Context(), r))
}

func ageBlobs(t *testing.T, s *Store) {
	old := time.Now().Add(-orphanAge - surveyEvery)
	eachBlob(t, s, func(file string) error { return os.Chtimes(file, old, old) })
}

func cleanupProblems(s *Store) (text string) {
	for _, p := range s.cleaner.Problems() {
		text += p.Text
	}
	return text
}

// addLarge adds the messages with the UIDs from first to last. With Inline 1000 each has a blob.
func addLarge(t *testing.T, s *Store, box mailbox.ID, first, last int) {
	for n := first; n <= last; n++ {
		add(t, s, box, mail(n, 5000))
	}
}

func wantLarge(t *testing.T, s *Store, box mailbox.ID, last int) {
	t.Helper()
	for n := 1; n <= last; n++ {
		if !bytes.Equal(body(t, s, box, imap.UID(n)), mail(n, 5000)) {
			t.Errorf("message %d has changed", n)
		}
	}
}

// closedDatabase closes a store, and returns the content of its database.
func closedDatabase(t *testing.T, s *Store) []byte {
	t.Helper()
	noError(t, s.Close())
	content, err := os.ReadFile(s.path)
	noError(t, err)
	return content
}

// TestWrongDatabase runs a wrong database beside the blobs for a long time, with a repair. The right
// one must find all its messages afterwards.
func TestWrongDatabase(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		foreign, noRecord bool
		problem           string
	}{
		"older":                    {problem: "older copy"},
		"foreign":                  {foreign: true, problem: "another mail store"},
		"older, before any record": {noRecord: true, problem: "does not know 10 of 13"},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Dir: dirWithSchema(t), Inline: 1000, NoMaintenance: true}
			s := open(t, o)
			_, inbox := account(t, s, "ada")
			addLarge(t, s, inbox, 1, 3)
			wrong := closedDatabase(t, s)
			if c.foreign {
				wrong = closedDatabase(t, open(t, Options{}))
			}
			s = open(t, o)
			addLarge(t, s, inbox, 4, 13)
			ageBlobs(t, s)
			right := closedDatabase(t, s)
			if c.noRecord {
				noError(t, os.Remove(s.ownerFile().Name()))
			}

			noError(t, os.WriteFile(s.path, wrong, 0o600))
			s = open(t, o)
			cleanUp(t, s)
			endQuarantine(t, s)
			cleanUp(t, s)
			if got := cleanupProblems(s); !strings.Contains(got, c.problem) {
				t.Errorf("problems: %q, want %q", got, c.problem)
			}
			check(t, s, true)
			if !c.noRecord && !c.foreign { // this ends messages that the right database still has
				noError(t, s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil))
			}
			cleanUp(t, s)
			noError(t, s.Close())

			noError(t, os.WriteFile(s.path, right, 0o600))
			s = open(t, o)
			endQuarantine(t, s)
			cleanUp(t, s)
			wantLarge(t, s, inbox, 13)
			if got := cleanupProblems(s); got != "" {
				t.Errorf("problems of the right database: %s", got)
			}
		})
	}
}

// TestOlderCopyJumps checks that an older copy of the database takes no mail until it is adopted, and
// then reuses no UID.
func TestOlderCopyJumps(t *testing.T) {
	t.Parallel()
	o := Options{Dir: dirWithSchema(t)}
	s := open(t, o)
	_, inbox := account(t, s, "ada")
	older := closedDatabase(t, s)
	s = open(t, o)
	used := add(t, s, inbox, mail(1, 100))
	noError(t, s.Close())
	noError(t, os.WriteFile(s.path, older, 0o600))
	s = open(t, o)
	d := receive(t, s, mail(2, 100))
	defer d.Discard()
	if _, err := s.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}}); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("append before the adoption: %v", err)
	}
	noError(t, os.Remove(s.ownerFile().Name()))
	cleanUp(t, s)
	if uid := add(t, s, inbox, mail(2, 100)); uid <= used {
		t.Errorf("UID %d after UID %d", uid, used)
	}
}

// TestBlobsOfPostgreSQL checks that the embedded store leaves the blobs of a store in PostgreSQL.
func TestBlobsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true})
	other := blob.NewID()
	_, err := s.blobs.Put(t.Context(), other, strings.NewReader(cleanup.Marker(other)))
	noError(t, err)
	oldOrphan(t, s)
	check(t, s, true)
	endQuarantine(t, s)
	cleanUp(t, s)
	left, _ := filepath.Glob(filepath.Join(s.o.Dir, blobsName, "??", "*"))
	if len(left) != 2 || !strings.Contains(cleanupProblems(s), "PostgreSQL") {
		t.Errorf("blobs: %q, problems: %q", left, cleanupProblems(s))
	}
}

// TestDamagedOwnerRecord checks that a store with an unreadable record serves mail, but deletes none.
func TestDamagedOwnerRecord(t *testing.T) {
	t.Parallel()
	o := Options{Dir: dirWithSchema(t), Inline: 1000, NoMaintenance: true}
	s := open(t, o)
	_, inbox := account(t, s, "ada")
	addLarge(t, s, inbox, 1, 1)
	noError(t, s.Close())
	noError(t, os.WriteFile(s.ownerFile().Name(), []byte("{"), 0o600))
	s = open(t, o)
	wantLarge(t, s, inbox, 1)
	noError(t, s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil))
	for _, want := range []int{1, 0} {
		cleanUp(t, s)
		left, _ := filepath.Glob(filepath.Join(s.o.Dir, blobsName, "??", "*"))
		if len(left) != want || (want == 1) != strings.Contains(cleanupProblems(s), "damaged") {
			t.Errorf("blobs: %q, want %d; problems: %q", left, want, cleanupProblems(s))
		}
		noError(t, os.Remove(s.ownerFile().Name())) // the remedy
	}
}
