package postgres

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// count returns the number of blobs, without those that mark the directory (see shareBlobs and
// ownerBlob).
func count(t *testing.T, s *Store) (n int) {
	t.Helper()
	for i, err := range s.blobs.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if i.ID != blob.ID(s.system) && i.ID != s.ownerID() {
			n++
		}
	}
	return n
}

func expunge(t *testing.T, s *Store, box mailbox.ID) {
	t.Helper()
	all := imap.UIDSet{{Start: 1, Stop: maxUID}}
	if _, err := s.UpdateFlags(t.Context(), box, all, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Expunge(t.Context(), box, all); err != nil {
		t.Fatal(err)
	}
}

// TestBlobsGo checks that a blob shared by messages of two accounts is deleted after the last of
// these messages.
func TestBlobsGo(t *testing.T) {
	url, shared := database(t), blobs(t)
	o := Options{URL: url, Blobs: shared, BodyGrace: time.Microsecond, MaintainEvery: time.Hour}
	s, other := open(t, o), open(t, o)
	_, ada := addAccount(t, s, "ada")
	_, bob := addAccount(t, s, "bob")
	large := mail(1, 300_000)
	d := receiveMail(t, s, large)
	in := []mailstore.Incoming{{Draft: d}}
	for _, box := range []mailbox.ID{ada, bob} {
		if _, err := s.Append(t.Context(), box, in); err != nil {
			t.Fatal(err)
		}
	}
	maintain := func() {
		t.Helper()
		for range 2 {
			if err := other.Maintain(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	expunge(t, s, ada)
	maintain()
	if got := body(t, other, bob, 1); !bytes.Equal(got, large) {
		t.Errorf("the body changed after another account's message was expunged: %d bytes", len(got))
	}
	expunge(t, s, bob)
	if n := count(t, s); n != 1 {
		t.Errorf("%d blobs right after the last message was expunged, want 1", n)
	}
	maintain()
	if n := count(t, s); n != 0 {
		t.Errorf("%d blobs after maintenance, want none", n)
	}
	// The other node did not know of the draft, and has deleted its blob. So the append must fail:
	// the new message would have no body.
	if _, err := s.Append(t.Context(), ada, in); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("append of a draft whose blob is gone: %v", err)
	}
	d.Discard()
	add(t, s, ada, large)
	maintain()
	if got := body(t, other, ada, 2); !bytes.Equal(got, large) {
		t.Errorf("%d bytes", len(got))
	}
}

// TestOrphans leaves blobs without messages, like a node that dies between storing the blob and the
// message. Maintenance must delete them, but not the blob of a message or of a draft, nor the blobs
// of another mail store.
func TestOrphans(t *testing.T) {
	var log bytes.Buffer
	s := open(t, Options{BodyGrace: time.Microsecond, OrphanAge: time.Nanosecond, MaintainEvery: time.Hour, Log: zerolog.New(&log).Level(zerolog.ErrorLevel)})
	_, inbox := addAccount(t, s, "ada")
	large := mail(1, 300_000)
	add(t, s, inbox, large)
	draft := receiveMail(t, s, large) // no message has it yet
	for range 3 {
		if _, err := s.blobs.Put(t.Context(), s.newBlob(), bytes.NewReader(large)); err != nil {
			t.Fatal(err)
		}
	}
	other := blob.NewID()
	for id, content := range map[blob.ID]string{other: cleanup.Marker(other), blob.NewID(): string(large)} {
		if _, err := s.blobs.Put(t.Context(), id, strings.NewReader(content)); err != nil {
			t.Fatal(err)
		}
	}
	cleanUp(t, s)
	if n := count(t, s); n != 7 {
		t.Errorf("%d blobs during the quarantine, want all 7", n)
	}
	ageRecord(t, s, cleanup.QuarantineTime)
	cleanUp(t, s)
	if n := count(t, s); n != 4 {
		t.Errorf("%d blobs, want the message's, the draft's, and two of the other store", n)
	}
	if !strings.Contains(log.String(), other.String()) {
		t.Errorf("the log does not name the other store: %s", &log)
	}
	if got := body(t, s, inbox, 1); !bytes.Equal(got, large) {
		t.Errorf("%d bytes", len(got))
	}
	draft.Discard()
}

// TestDraftElsewhere checks that one node does not delete the blob of another node's draft, even if
// the message is appended unusually late.
func TestDraftElsewhere(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), OrphanAge: time.Nanosecond, BodyGrace: time.Hour, MaintainEvery: time.Hour}
	slow, other := open(t, o), open(t, o)
	_, inbox := addAccount(t, slow, "ada")
	large := mail(1, 300_000)
	d := receiveMail(t, slow, large)
	defer d.Discard()
	collect := func() {
		t.Helper()
		if err := other.collectOrphans(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := other.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	collect()
	if _, err := slow.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}}); err != nil {
		t.Fatal(err)
	}
	exec(t, o.URL, `UPDATE dead_blobs SET at = at - interval '2 hours'`) // BodyGrace would have ended, if the blob still counted as an orphan
	collect()
	if got := body(t, other, inbox, 1); !bytes.Equal(got, large) {
		t.Errorf("%d bytes", len(got))
	}
}

// TestMissingBlob checks that reading a message whose blob is missing fails with kind Corrupt.
func TestMissingBlob(t *testing.T) {
	s := open(t, Options{})
	_, inbox := addAccount(t, s, "ada")
	add(t, s, inbox, mail(1, 300_000))
	for i, err := range s.blobs.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if i.ID == s.system { // without the marker, the directory counts as not mounted
			continue
		}
		if err := s.blobs.Delete(t.Context(), i.ID); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Body(t.Context(), inbox, 1); mailbox.KindOf(err) != mailbox.Corrupt {
		t.Errorf("body: %v, want kind Corrupt", err)
	}
}

// TestPieces removes a user with more messages than one step of maintenance can remove. One call of
// Maintain must remove all rows.
func TestPieces(t *testing.T) {
	s := open(t, Options{MaintainEvery: time.Hour})
	a, _ := addAccount(t, s, "ada")
	b, err := s.Create(t.Context(), a, "x", nil)
	if err != nil {
		t.Fatal(err)
	}
	d := receiveMail(t, s, mail(1, 1000))
	defer d.Discard()
	list := make([]mailstore.Incoming, 3*maintenanceStep/2)
	for i := range list {
		list[i].Draft = d
	}
	if _, err := s.Append(t.Context(), b.ID, list); err != nil {
		t.Fatal(err)
	}
	if err := s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil); err != nil {
		t.Fatal(err)
	}
	if err := s.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, table := range []string{"accounts", "users", "names", "mailboxes", "subscriptions", "messages", "bodies", "shared", "threads", "expunged", "dead_boxes", "dead_accounts"} {
		var n int
		if err := s.pool.QueryRow(t.Context(), "SELECT count(*) FROM "+table).Scan(&n); err != nil {
			t.Fatal(err)
		}
		if n > 0 {
			t.Errorf("%d rows are left in %s", n, table)
		}
	}
}

// TestCopiedDatabase: the database is a copy of another one, and uses the same blobs. It deletes none
// of them, and takes them over when the original has not run for some days.
func TestCopiedDatabase(t *testing.T) {
	s := open(t, Options{BodyGrace: time.Microsecond, OrphanAge: time.Nanosecond, NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	add(t, s, inbox, mail(1, 300_000))
	if _, err := s.blobs.Put(t.Context(), s.newBlob(), strings.NewReader("nobody's")); err != nil {
		t.Fatal(err)
	}
	expunge(t, s, inbox)
	for _, c := range []struct {
		age   time.Duration // of the original's record
		taken bool
	}{{0, false}, {cleanup.LineWait - time.Hour, false}, {cleanup.LineWait, true}} {
		record := fmt.Sprintf(ownerFormat, s.line.Load()+2, time.Now().Add(-c.age).Unix())
		if _, err := s.blobs.Put(t.Context(), s.ownerID(), strings.NewReader(record)); err != nil {
			t.Fatal(err)
		}
		if err := s.collectOrphans(t.Context()); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := s.Maintain(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if n := count(t, s); n != 2 {
			t.Errorf("%d blobs are left when the original has not run for %v, want 2", n, c.age)
		}
		problems := fmt.Sprint(s.cleaner.Problems())
		if taken := strings.Contains(problems, "has taken over"); taken != c.taken {
			t.Errorf("when the original has not run for %v: %s", c.age, problems)
		}
	}
}

// TestForeignBlobs checks that a new mail store does not start with the blobs of another one, even
// if that store has only its marker there.
func TestForeignBlobs(t *testing.T) {
	o := Options{Blobs: blobs(t)}
	open(t, o)
	o.URL = database(t)
	for range 2 {
		s, err := Open(t.Context(), o)
		if mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("opened with the blobs of another store: %v", err)
		}
		if err == nil {
			s.Close()
		}
	}
	o.Blobs = blobs(t)
	open(t, o) // the refusal has left nothing behind
}

// TestOtherBlobs checks that a node with another blob directory than the first node does not start,
// even if that directory has blobs. Nodes recognise the right directory by a marker (shareBlobs), which
// the search for orphans must not delete.
func TestOtherBlobs(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), OrphanAge: time.Nanosecond, BodyGrace: time.Microsecond, MaintainEvery: time.Hour}
	s := open(t, o)
	if err := s.collectOrphans(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	open(t, o) // the same blobs
	foreign := blobs(t)
	open(t, Options{Blobs: foreign}) // the blobs of another store
	for _, b := range []blob.Store{blobs(t), foreign} {
		o.Blobs = b
		other, err := Open(t.Context(), o)
		if mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("opened with other blobs: %v", err)
		}
		if err == nil {
			other.Close()
		}
	}
}
