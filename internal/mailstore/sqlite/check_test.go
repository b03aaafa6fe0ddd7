package sqlite

import (
	"bytes"
	"context"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/mailbox"
)

// check runs Check and returns its findings.
func check(t testing.TB, s *Store, repair bool) (list []mailstore.Finding) {
	t.Helper()
	if err := s.Check(context.Background(), mailstore.CheckOptions{Repair: repair}, func(f mailstore.Finding) { list = append(list, f) }); err != nil {
		t.Fatal(err)
	}
	return list
}

// spoil damages a store by running SQL on its database.
func spoil(t testing.TB, s *Store, sql string, args ...any) {
	t.Helper()
	if err := s.exec(context.Background(), "spoil", sql, args...); err != nil {
		t.Fatal(err)
	}
}

// populated returns a store with some of everything: inline bodies and blobs,
// copies, expunges, a deleted mailbox.
func populated(t testing.TB, o Options) (*Store, mailbox.AccountID, mailbox.ID) {
	t.Helper()
	o.Inline = 5000
	s := open(t, o)
	s.stop() // otherwise maintenance may remove the deleted mailbox before a test looks
	s.tasks.Wait()
	ctx := context.Background()
	a, inbox := account(t, s, "ada")
	other, err := s.Create(ctx, a, "other", nil)
	if err != nil {
		t.Fatal(err)
	}
	gone, err := s.Create(ctx, a, "gone", nil)
	if err != nil {
		t.Fatal(err)
	}
	for n, size := range []int{300, 4000, 20_000, 500, 30_000} {
		add(t, s, inbox, mail(n, size), imap.FlagDeleted, "Work")
		add(t, s, gone.ID, mail(n+100, size))
	}
	if _, err := s.Copy(ctx, inbox, other.ID, imap.UIDSet{{Start: 1, Stop: 3}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Move(ctx, inbox, other.ID, imap.UIDSet{{Start: 5, Stop: 5}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Expunge(ctx, inbox, imap.UIDSet{{Start: 1, Stop: 2}}); err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(ctx, a, "gone"); err != nil {
		t.Fatal(err)
	}
	return s, a, inbox
}

func TestCheckClean(t *testing.T) {
	t.Parallel()
	s, _, _ := populated(t, Options{})
	for range 2 { // before and after maintenance
		if list := check(t, s, false); len(list) > 0 {
			t.Errorf("a sound store: %+v", list)
		}
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	n := 0
	for _, err := range s.blobs.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	if n != 2 { // uids 3 and 5 of INBOX
		t.Errorf("%d blobs are left, want 2", n)
	}
}

// TestCheckFinds damages a store in every way that Check detects. Check must report the damage, and
// repair it unless mail is lost. Short tests make only some of the faults, because they take long
// under the race detector.
func TestCheckFinds(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		sql  string
		do   func(t *testing.T, s *Store)
		want string
		lost bool // beyond repair
	}{
		"counts":          {sql: `UPDATE mailboxes SET unseen = unseen + 1 WHERE name = 'INBOX'`, want: "the counts are"},
		"uidnext":         {sql: `UPDATE mailboxes SET uidnext = 2 WHERE name = 'INBOX'`, want: "UIDNEXT is 2"},
		"shared usage":    {sql: `INSERT INTO shared_quotas (name, storage_limit, messages_limit, mailboxes_limit, mailboxes) VALUES ('@example.org', -1, -1, 0, 7)`, want: "quota @example.org"},
		"modseq":          {sql: `UPDATE mailboxes SET modseq = 1 WHERE name = 'INBOX'`, want: "HIGHESTMODSEQ"},
		"floor":           {sql: `UPDATE mailboxes SET floor = modseq + 1`, want: "its expunge log begins"},
		"usage":           {sql: `UPDATE accounts SET storage = storage + 1`, want: "the usage is"},
		"expunge log":     {sql: `UPDATE expunged SET uids = x'ff'`, want: "cannot be read"},
		"expunged lives":  {sql: `UPDATE expunged SET uids = x'010300'`, want: "names messages that are there"},
		"expunged later":  {sql: `UPDATE expunged SET modseq = modseq + 100`, want: "the expunge log has modseq"},
		"owners":          {sql: `UPDATE shared SET owners = owners + 1`, want: "are written down"},
		"owners unknown":  {sql: `DELETE FROM shared`, want: "are written down"},
		"body of nobody":  {sql: `INSERT INTO bodies (body, encoding, data) VALUES (77, 0, x'00')`, want: "has no message"},
		"stray bytes":     {sql: `INSERT INTO packed (encoding, data) VALUES (0, x'00')`, want: "belongs to no message", lost: true},
		"no body":         {sql: `DELETE FROM packed WHERE number IN (SELECT packed FROM contents WHERE body & 4294967295 = 4)`, want: "is missing", lost: true},
		"no structure":    {sql: `DELETE FROM contents WHERE body & 4294967295 = 4`, want: "has no structure", lost: true},
		"bad structure":   {sql: `UPDATE contents SET structure = x'00'`, want: "structure cannot be read", lost: true},
		"wrong hash":      {sql: `UPDATE contents SET email_id = zeroblob(16)`, want: "not those that were stored", lost: true},
		"named body":      {sql: `UPDATE contents SET email_id = zeroblob(16)`, want: `; first stored in "INBOX" of `, lost: true},
		"named blob":      {sql: `UPDATE contents SET email_id = zeroblob(16)`, want: "; blob ", lost: true},
		"spoilt body":     {sql: `UPDATE packed SET data = substr(data, 2)`, want: "corrupt", lost: true},
		"size":            {sql: `UPDATE messages SET size = size + 1 WHERE uid = 4`, want: "its structure says", lost: true},
		"blob of nobody":  {want: "has no message", do: oldOrphan},
		"missing blob":    {want: "is missing", lost: true, do: func(t *testing.T, s *Store) { eachBlob(t, s, os.Remove) }},
		"truncated blob":  {want: "bytes instead of", lost: true, do: func(t *testing.T, s *Store) { eachBlob(t, s, func(f string) error { return os.Truncate(f, 9) }) }},
		"dead box's mail": {sql: `DELETE FROM messages WHERE box IN (SELECT box FROM dead_boxes)`, want: "has no message"},
	}
	for n, name := range slices.Sorted(maps.Keys(cases)) {
		if testing.Short() && n%5 > 0 {
			continue
		}
		c := cases[name]
		t.Run(name, func(t *testing.T) {
			s, _, _ := populated(t, Options{})
			if c.do != nil {
				c.do(t, s)
			} else {
				spoil(t, s, c.sql)
			}
			for _, repair := range []bool{false, true} {
				hits := 0
				for _, f := range check(t, s, repair) {
					if strings.Contains(f.What, c.want) {
						hits++
						if f.Repaired && !repair {
							t.Errorf("mended without being asked: %+v", f)
						}
					}
				}
				if hits == 0 {
					t.Errorf("repair %v: not found: %q", repair, c.want)
				}
			}
			left := check(t, s, false)
			if c.lost && len(left) == 0 {
				t.Error("a second check no longer reports the lost mail")
			}
			if !c.lost && len(left) > 0 {
				t.Errorf("after the repair: %+v", left)
			}
		})
	}
}

// TestRecountWritesNothing: if the usage of an account is correct, its recount does not need the
// writer. So it succeeds while the writer is busy.
func TestRecountWritesNothing(t *testing.T) {
	t.Parallel()
	s, a, _ := populated(t, Options{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.write(ctx, "wait", func(*tx) error {
		_, _, err := s.RecountQuota(ctx, a, true)
		return err
	}); err != nil {
		t.Error(err)
	}
}

// TestRepairUIDNext lowers UIDNEXT to the UID of an expunged message. After a repair, no other
// message may get this UID.
func TestRepairUIDNext(t *testing.T) {
	t.Parallel()
	for _, moved := range []bool{false, true} {
		s := open(t, Options{})
		a, inbox := account(t, s, "ada")
		other, err := s.Create(t.Context(), a, "other", nil)
		if err != nil {
			t.Fatal(err)
		}
		for n := range 3 {
			add(t, s, inbox, mail(n, 300), imap.FlagDeleted)
		}
		last := imap.UIDSet{{Start: 3, Stop: 3}}
		if moved {
			if _, err := s.Move(t.Context(), inbox, other.ID, last); err != nil {
				t.Fatal(err)
			}
			spoil(t, s, `DELETE FROM expunged`) // as after Options.ExpungeRetention
		} else if _, err := s.Expunge(t.Context(), inbox, last); err != nil {
			t.Fatal(err)
		}
		spoil(t, s, `UPDATE mailboxes SET uidnext = 3 WHERE name = 'INBOX'`)
		if list := check(t, s, true); len(list) != 1 || !strings.Contains(list[0].What, "UIDNEXT is 3, a message has had 3") {
			t.Errorf("moved %v: a repair: %+v", moved, list)
		}
		if uid := add(t, s, inbox, mail(3, 300)); uid <= uidJump {
			t.Errorf("moved %v: after the repair comes UID %d", moved, uid)
		}
		if list := check(t, s, false); len(list) > 0 {
			t.Errorf("moved %v: after the repair: %+v", moved, list)
		}
	}
}

// TestRepairModSeq lowers HIGHESTMODSEQ below an expunge, so that another change gets the same
// ModSeq. After the repair a client that saw only one of the two changes learns of the other.
func TestRepairModSeq(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	_, inbox := account(t, s, "ada")
	for n := range 3 {
		add(t, s, inbox, mail(n, 300), imap.FlagDeleted)
	}
	if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: 3, Stop: 3}}); err != nil {
		t.Fatal(err)
	}
	told, err := s.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	spoil(t, s, `UPDATE mailboxes SET modseq = modseq - 2`)
	if _, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 1}}, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen)}); err != nil {
		t.Fatal(err)
	}
	if list := check(t, s, true); len(list) != 1 || !strings.Contains(list[0].What, "the expunge log has modseq") {
		t.Errorf("a repair: %+v", list)
	}
	is, err := s.Snapshot(t.Context(), inbox)
	if err != nil || is.ModSeq <= told.ModSeq+modseqJump {
		t.Errorf("after the repair HIGHESTMODSEQ is %d, but clients already know %d, %v", is.ModSeq, told.ModSeq, err)
	}
	var p mailstore.Page
	if err := s.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: maxUID}}, mailstore.FieldFlags, 100, &p); err != nil || len(p.Rows) != 2 {
		t.Fatalf("%d messages, %v", len(p.Rows), err)
	}
	for _, r := range p.Rows {
		if r.ModSeq <= told.ModSeq {
			t.Errorf("message %d has modseq %d, but clients already know %d", r.UID, r.ModSeq, told.ModSeq)
		}
	}
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("after the repair: %+v", list)
	}
}

// TestRepairDuringCommit runs a repair during the commit of a message whose caller no longer waits.
// The repair must not delete the message's blob.
func TestRepairDuringCommit(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Inline: 5000})
	_, inbox := account(t, s, "ada")
	d := receive(t, s, mail(1, 20_000))
	list, err := s.receiver.Begin("append", []mailstore.Incoming{{Draft: d}})
	if err != nil {
		t.Fatal(err)
	}
	var found []mailstore.Finding
	repaired := make(chan error, 1)
	if err := s.write(t.Context(), "append", func(tx *tx) error {
		b, err := findBox(tx.c, "append", inbox)
		if err == nil {
			_, err = tx.append("append", &b, list)
		}
		incoming.End(list, true) // as Append does when its context ends
		d.Discard()
		go func() {
			repaired <- s.Check(context.Background(), mailstore.CheckOptions{Repair: true}, func(f mailstore.Finding) { found = append(found, f) })
		}()
		for len(repaired) == 0 && len(s.writer.queue) == 0 { // until it has finished or waits for the writer
			runtime.Gosched()
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if err := <-repaired; err != nil || len(found) > 0 {
		t.Errorf("the repair found %+v, %v", found, err)
	}
	if got := body(t, s, inbox, 1); !bytes.Equal(got, mail(1, 20_000)) {
		t.Errorf("%d bytes", len(got))
	}
}

// orphan stores a blob without a message.
func orphan(t *testing.T, s *Store) {
	if _, err := s.blobs.Put(t.Context(), blob.NewID(), strings.NewReader("nobody's")); err != nil {
		t.Fatal(err)
	}
}

// oldOrphan stores a blob without a message, which maintenance should have deleted by now.
func oldOrphan(t *testing.T, s *Store) {
	orphan(t, s)
	old := time.Now().Add(-orphanAge - surveyEvery)
	eachBlob(t, s, func(file string) error { return os.Chtimes(file, old, old) })
}

// TestCheckAfterCrash checks that the blob of an interrupted delivery is no fault, and that a
// repair puts it in quarantine.
func TestCheckAfterCrash(t *testing.T) {
	t.Parallel()
	s, _, _ := populated(t, Options{})
	orphan(t, s)
	if found := check(t, s, false); len(found) > 0 {
		t.Errorf("check: %+v", found)
	}
	if found := check(t, s, true); len(found) != 1 || !found[0].Repaired {
		t.Errorf("repair: %+v", found)
	}
}

// TestCheckNamesUsers checks that faults name the user, whom an administrator knows, instead of the
// account's ID.
func TestCheckNamesUsers(t *testing.T) {
	t.Parallel()
	s, _, _ := populated(t, Options{DeletedRetention: time.Hour})
	spoil(t, s, `UPDATE accounts SET storage = storage + 1`)
	spoil(t, s, `UPDATE mailboxes SET unseen = unseen + 1 WHERE name = 'INBOX'`)
	spoil(t, s, `UPDATE kept SET size = size + 1`)
	found := check(t, s, false)
	if len(found) < 3 {
		t.Errorf("check: %+v", found)
	}
	for _, f := range found {
		if !strings.Contains(f.What, "user ada") {
			t.Errorf("no user in %q", f.What)
		}
	}
}

// eachBlob calls the function do with the path of each blob's file.
func eachBlob(t *testing.T, s *Store, do func(string) error) {
	for b, err := range s.blobs.List(t.Context()) {
		if err == nil {
			name := b.ID.String()
			err = do(filepath.Join(s.o.Dir, blobsName, name[:2], name[2:]))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestPrivate checks that no other user of the machine can read mail and password hashes, even in a
// directory that is open to all.
func TestPrivate(t *testing.T) {
	t.Parallel()
	dir, backup := t.TempDir(), t.TempDir()
	s := open(t, Options{Dir: dir})
	account(t, s, "alice")
	if err := s.Backup(t.Context(), backup); err != nil {
		t.Fatal(err)
	}
	seen := 0
	for _, dir := range []string{dir, backup} {
		files, err := filepath.Glob(filepath.Join(dir, databaseName+"*"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			info, err := os.Stat(file)
			if err != nil {
				t.Fatal(err)
			}
			if mode := info.Mode().Perm(); mode != 0o600 {
				t.Errorf("%s has mode %v", file, mode)
			}
			seen++
		}
	}
	if seen < 3 { // the database, its log, and the copy
		t.Errorf("%d files", seen)
	}
}
