package lmtp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/mailbox"
)

// TestBlobFolderGone: while the disk of large messages is not mounted, mail waits and does not bounce.
func TestBlobFolderGone(t *testing.T) {
	dir := t.TempDir()
	store, _ := realStore(t, dir)
	c := newTestServer(t, func(o *Options) { o.Store = fakes.LocalDelivery{Store: store} }).client(t)
	if err := os.Rename(filepath.Join(dir, "blobs"), filepath.Join(dir, "unmounted")); err != nil {
		t.Fatal(err)
	}
	for to, got := range send(t, c, "", largeMail, crowd...) {
		if got != "451 4.3.0" {
			t.Errorf("%s: %q", to, got)
		}
	}
}

// A blobless store fails to receive messages with an error of this kind.
type blobless struct {
	Store
	kind mailbox.Kind
}

func (s blobless) Receive(context.Context, io.Reader, int64) (mailstore.Draft, error) {
	return nil, failed("store blob", s.kind)
}

// TestBlobErrorsRefuseNoAddress: a blob store knows nothing about users.
func TestBlobErrorsRefuseNoAddress(t *testing.T) {
	store, _ := realStore(t, t.TempDir())
	for _, kind := range []mailbox.Kind{mailbox.NonExistent, mailbox.Cannot} {
		c := newTestServer(t, func(o *Options) { o.Store = blobless{fakes.LocalDelivery{Store: store}, kind} }).client(t)
		if got := send(t, c, "", largeMail, crowd[0])[crowd[0]]; got != "451 4.3.0" {
			t.Errorf("%v: %q", kind, got)
		}
	}
}

var (
	crowd     = []string{"ada@example.org", "barbara@example.org", "cy@example.org"}
	largeMail = testMail + strings.Repeat("a line of a large mail\r\n", 10_000)
)

// realStore opens an embedded store with the users of crowd, and returns their INBOXes.
func realStore(t *testing.T, dir string) (*sqlite.Store, []mailbox.ID) {
	s, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Reserve: emptystore.SmallReserve})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	var boxes []mailbox.ID
	for _, name := range crowd {
		u, err := s.AddUser(t.Context(), mailbox.User{Name: name}, nil)
		if err != nil {
			t.Fatal(err)
		}
		b, err := s.Lookup(t.Context(), u.Account, mailbox.Inbox)
		if err != nil {
			t.Fatal(err)
		}
		boxes = append(boxes, b.ID)
	}
	return s, boxes
}

// A faultyStore calls step before, during and after each call of a delivery. If step returns true,
// the call fails there.
type faultyStore struct {
	*sqlite.Store
	step func() bool
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func (s faultyStore) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	fail := readFunc(func([]byte) (int, error) {
		if s.step() {
			return 0, failed("receive", mailbox.Unavailable)
		}
		return 0, io.EOF
	})
	own := r.(mailstore.RecipientCopy)
	own.Reader = io.MultiReader(fail, io.LimitReader(r, limit/2), fail, r, fail)
	return s.Store.Receive(ctx, own, limit)
}

func (s faultyStore) Append(ctx context.Context, box mailbox.ID, list []mailstore.Incoming) (a mailstore.Appended, err error) {
	if s.step() {
		return a, failed("append", mailbox.Unavailable)
	}
	if a, err = s.Store.Append(ctx, box, list); s.step() {
		return a, failed("append", mailbox.Unknown)
	}
	return a, err
}

// steps is the number of steps of a faultyStore for one recipient. The last one follows the commit.
const steps = 5

// TestFaultAtEachStep delivers a large mail to three recipients. At one step the store fails, or the
// earlier recipients delete their mail, or a copy of the files stands for a crash. Maintenance runs
// at each step. No acknowledged mail is lost, and a failure concerns only its recipient.
func TestFaultAtEachStep(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	store, boxes := realStore(t, dir)
	var mu sync.Mutex
	var step func() bool
	c := newTestServer(t, func(o *Options) {
		step := func() bool {
			mu.Lock()
			defer mu.Unlock()
			return step()
		}
		o.Store = fakes.LocalDelivery{Store: faultyStore{store, step}}
	}).client(t)
	for _, fault := range []string{"failure", "deletion", "crash"} {
		for at := range steps * len(crowd) {
			n, name, crashed := 0, fmt.Sprint(fault, " at step ", at), t.TempDir()
			stored := (at + 1) / steps // recipients whose mail is committed at this step
			mu.Lock()
			step = func() bool {
				now := n == at
				switch n++; {
				case now && fault == "deletion":
					empty(t, store, boxes[:stored])
				case now && fault == "crash":
					if err := copyStore(crashed, dir); err != nil {
						t.Error(err)
					}
				}
				if err := store.Maintain(ctx); err != nil {
					t.Error(err)
				}
				return now && fault == "failure"
			}
			mu.Unlock()
			replies := send(t, c, "", largeMail, crowd...)
			for i, to := range crowd {
				fails := fault == "failure" && i == at/steps
				if replies[to] != map[bool]string{true: "451 4.3.0"}[fails] {
					t.Errorf("%s: %s: %q", name, to, replies[to])
				}
				wantMail(t, name, store, boxes[i], to, !(fails && i >= stored) && !(fault == "deletion" && i < stored))
			}
			wantBlobs(t, name, store, dir, map[bool]int{true: 1}[fault != "deletion" || stored < len(crowd)])
			empty(t, store, boxes)
			wantBlobs(t, name, store, dir, 0)
			if fault == "crash" {
				after, err := sqlite.Open(ctx, sqlite.Options{Dir: crashed, Reserve: emptystore.SmallReserve})
				if err != nil {
					t.Fatal(err)
				}
				err = after.Maintain(ctx)
				for i, to := range crowd {
					wantMail(t, name+", after it", after, boxes[i], to, i < stored)
				}
				if err := errors.Join(err, after.Close()); err != nil {
					t.Error(err)
				}
			}
		}
	}
}

// copyStore copies the database, its log and the blobs of an idle store.
func copyStore(to, from string) error {
	err := os.CopyFS(filepath.Join(to, "blobs"), os.DirFS(filepath.Join(from, "blobs")))
	for _, name := range []string{"mail.db-wal", "mail.db"} {
		// Closing a file of the database in this process would release SQLite's locks.
		err = errors.Join(err, exec.Command("cp", filepath.Join(from, name), to).Run())
	}
	return err
}

var anyUID = imap.UIDSet{{Start: 1, Stop: math.MaxUint32}}

func empty(t *testing.T, s *sqlite.Store, boxes []mailbox.ID) {
	for _, box := range boxes {
		_, err := s.UpdateFlags(t.Context(), box, anyUID, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)})
		if err == nil {
			_, err = s.Expunge(t.Context(), box, anyUID)
		}
		if err != nil {
			t.Error(err)
		}
	}
}

// wantMail checks that a mailbox is empty, or has exactly the copy of largeMail for this address.
func wantMail(t *testing.T, name string, s *sqlite.Store, box mailbox.ID, to string, want bool) {
	t.Helper()
	var p mailstore.Page
	if err := s.Page(t.Context(), box, anyUID, 0, 2, &p); err != nil || len(p.Rows) != map[bool]int{true: 1}[want] {
		t.Fatalf("%s: %s has %d messages: %v", name, to, len(p.Rows), err)
	}
	for _, m := range p.Rows {
		body, err := s.Body(t.Context(), box, m.UID)
		if err != nil {
			t.Fatalf("%s: %s: %v", name, to, err)
		}
		text, err := io.ReadAll(io.NewSectionReader(body, 0, body.Size()))
		if body.Close(); err != nil || !strings.HasPrefix(string(text), "Return-Path: <>\r\nDelivered-To: "+to) || !strings.HasSuffix(string(text), largeMail) {
			t.Errorf("%s: %s has another message, of %d bytes: %v", name, to, len(text), err)
		}
	}
}

// wantBlobs waits until maintenance has left this number of blobs. The last draft of a delivery ends
// only after the last reply.
func wantBlobs(t *testing.T, name string, s *sqlite.Store, dir string, want int) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		err := s.Maintain(t.Context())
		files, _ := filepath.Glob(filepath.Join(dir, "blobs", "*", "*"))
		if err == nil && len(files) == want {
			return
		}
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("%s: %d blobs, want %d: %v", name, len(files), want, err)
		}
	}
}
