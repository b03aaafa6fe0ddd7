package postgres

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/mailbox"
)

// fullBlobs accept no blobs while they are full.
type fullBlobs struct {
	blob.Store
	full bool
}

func (f *fullBlobs) Put(ctx context.Context, id blob.ID, r io.Reader) (int64, error) {
	if f.full {
		return 0, &mailbox.Error{Kind: mailbox.Unavailable, Op: "store blob", Err: syscall.ENOSPC}
	}
	return f.Store.Put(ctx, id, r)
}

// TestPurgeAfterReboot: on a full disk, the store says how long purged mail stays, and how to free it.
func TestPurgeAfterReboot(t *testing.T) {
	for _, silent := range []time.Duration{0, 2 * cleanup.ServerWait} {
		t.Run(silent.String(), func(t *testing.T) {
			disk := &fullBlobs{Store: blobs(t)}
			s := open(t, Options{Blobs: disk, BodyGrace: time.Microsecond, NoMaintenance: true})
			_, inbox := addAccount(t, s, "ada")
			add(t, s, inbox, mail(1, 300_000))
			cleanUp(t, s)
			changeRecord(t, s, func(r *cleanup.Record) { r.Server = "before the reboot" })
			ageRecord(t, s, silent)
			disk.full = true
			cleanUp(t, s)
			if list := s.cleaner.Problems(); len(list) != 1 || !list[0].Passing {
				t.Errorf("got %+v while nothing waits for its deletion, want a note", list)
			}

			expunge(t, s, inbox)
			remains, err := s.Erase(t.Context())
			until := time.Now().UTC().Add(cleanup.QuarantineTime).Format("until 2006-")
			if err != nil || !strings.Contains(remains[0], until) || count(t, s) != 1 {
				t.Errorf("got %q, %v and %d blobs, want one that stays %s", remains, err, count(t, s), until)
			}
			if list := s.cleaner.Problems(); len(list) != 1 || list[0].Passing || !strings.Contains(list[0].Remedy, "resume-cleanup") {
				t.Errorf("got %+v, want a problem with the command", list)
			}
			if err := s.ResumeCleanup(t.Context()); err != nil || count(t, s) != 0 || len(s.cleaner.Problems()) > 0 {
				t.Errorf("got %v, %d blobs and %+v after the confirmation, want none", err, count(t, s), s.cleaner.Problems())
			}
		})
	}
}

// TestResumeCleanupOnClone: the command refuses while the original is seen to run.
func TestResumeCleanupOnClone(t *testing.T) {
	s := open(t, Options{NoMaintenance: true})
	cleanUp(t, s)
	changeRecord(t, s, func(r *cleanup.Record) { r.Server = "production" })
	cleanUp(t, s)
	changeRecord(t, s, func(r *cleanup.Record) {
		r.Position++
		r.Renewed = time.Now()
	})
	if err := s.ResumeCleanup(t.Context()); mailbox.KindOf(err) != mailbox.InUse {
		t.Errorf("got %v, want kind InUse", err)
	}
	ageRecord(t, s, cleanup.ServerWait)
	if err := s.ResumeCleanup(t.Context()); err != nil {
		t.Errorf("got %v after the original has stopped", err)
	}
}

// TestStraysAfterRestore: blobs of an earlier Line are reported, and deleted after a repair.
func TestStraysAfterRestore(t *testing.T) {
	s := open(t, Options{BodyGrace: time.Microsecond, OrphanAge: time.Nanosecond, NoMaintenance: true})
	if _, err := s.blobs.Put(t.Context(), blob.NewID(), strings.NewReader("after the dump")); err != nil {
		t.Fatal(err)
	}
	cleanUp(t, s)
	ageRecord(t, s, cleanup.QuarantineTime)
	cleanUp(t, s)
	if problems := fmt.Sprint(s.cleaner.Problems()); count(t, s) != 1 || !strings.Contains(problems, "before a restore") {
		t.Errorf("got %d blobs and %s, want one, and a problem", count(t, s), problems)
	}
	if err := s.Check(t.Context(), mailstore.CheckOptions{Repair: true}, func(mailstore.Finding) {}); err != nil {
		t.Fatal(err)
	}
	if err := s.ResumeCleanup(t.Context()); err != nil { // the quarantine goes on
		t.Fatal(err)
	}
	ageRecord(t, s, cleanup.QuarantineTime)
	cleanUp(t, s)
	if count(t, s) != 0 || len(s.cleaner.Problems()) > 0 {
		t.Errorf("got %d blobs and %+v after the quarantine, want none", count(t, s), s.cleaner.Problems())
	}
}

// TestOutdatedDirectory starts a node on an older copy of the directory.
func TestOutdatedDirectory(t *testing.T) {
	for name, outdate := range map[string]func(*testing.T, *Store, mailbox.ID){
		"lacks a new blob": func(t *testing.T, s *Store, inbox mailbox.ID) {
			add(t, s, inbox, mail(1, 300_000))
			for info := range s.blobs.List(t.Context()) {
				if info.ID != blob.ID(s.system) && info.ID != s.ownerID() && s.blobs.Delete(t.Context(), info.ID) != nil {
					t.Fatal("cannot delete the blob")
				}
			}
		},
		"older record": func(t *testing.T, s *Store, _ mailbox.ID) {
			changeRecord(t, s, func(r *cleanup.Record) { r.Position -= 2 })
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{URL: database(t), Blobs: blobs(t), NoMaintenance: true}
			s := open(t, o)
			_, inbox := addAccount(t, s, "ada")
			cleanUp(t, s)
			ageRecord(t, s, time.Second)
			outdate(t, s, inbox)
			first, second := open(t, o), open(t, o)
			cleanUp(t, first)
			_, err := first.Receive(t.Context(), bytes.NewReader(mail(2, 300_000)), 1<<20)
			if mailbox.KindOf(err) != mailbox.Unavailable || len(first.cleaner.Problems()) != 1 {
				t.Errorf("got %v and %+v, want deferred mail", err, first.cleaner.Problems())
			}
			if err := second.ResumeCleanup(t.Context()); err != nil {
				t.Fatal(err)
			}
			cleanUp(t, first)
			add(t, first, inbox, mail(2, 300_000))
		})
	}
}
