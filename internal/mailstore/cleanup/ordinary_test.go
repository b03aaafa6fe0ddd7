package cleanup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// A cleaningStore is an SQL store.
type cleaningStore interface {
	Cleaners() []*cleanup.Cleaner
	Erase(context.Context) ([]string, error)
	ResumeCleanup(context.Context) error
}

// purgedSize is the size of the message that addPurged adds. No other blob is half as large.
const purgedSize = 100_000

// addPurged adds a user with a large message, and deletes the account.
func (l *ledger) addPurged(s mailstore.Store) {
	ctx := l.t.Context()
	u, err := s.AddUser(ctx, mailbox.User{Name: "leaver"}, nil)
	must(l.t, err)
	inbox, err := s.Lookup(ctx, u.Account, mailbox.Inbox)
	must(l.t, err)
	text := []byte("Subject: purged\r\n\r\n")
	for len(text) < 2*purgedSize { // it is compressed to a half
		text = fmt.Appendf(text, "%x\r\n", l.rand.Uint64())
	}
	draft, err := s.Receive(ctx, bytes.NewReader(text), int64(len(text)))
	must(l.t, err)
	defer draft.Discard()
	_, err = s.Append(ctx, inbox.ID, []mailstore.Incoming{{Draft: draft}})
	must(l.t, err)
	must(l.t, s.RemoveUser(ctx, u.Account, nil))
}

// purge checks that a store accepts mail, and frees the space of purged mail.
func (l *ledger) purge(s mailstore.Store, blobs func() (blob.Store, error)) {
	l.addPurged(s)
	l.wantFreed(s, blobs)
}

// wantFreed checks that the blob of addPurged goes, if necessary after the confirmation that the store
// asks for.
func (l *ledger) wantFreed(s mailstore.Store, openBlobs func() (blob.Store, error)) {
	l.t.Helper()
	store := s.(cleaningStore)
	remains, err := store.Erase(l.t.Context())
	must(l.t, err)
	if strings.Contains(fmt.Sprint(remains), "resume-cleanup") && l.rebooted {
		if problems := store.Cleaners()[0].Problems(); len(problems) == 0 || problems[0].Passing {
			l.t.Errorf("got %+v, want a problem, because %q", problems, remains)
		}
		must(l.t, store.ResumeCleanup(l.t.Context()))
	}
	l.rebooted = false
	blobs, err := openBlobs()
	must(l.t, err)
	for info, err := range blobs.List(l.t.Context()) {
		must(l.t, err)
		if info.Size > purgedSize/2 {
			l.t.Fatalf("the blob of a purged message stays: %q, %+v", remains, store.Cleaners()[0].Problems())
		}
	}
}

func openFolder(dir string) (blob.Store, error) {
	files, err := fs.OS(dir)
	if err != nil {
		return nil, err
	}
	return fs.Open(files)
}

// moveFolder moves a directory to another disk: all files are new, and their path stays.
func moveFolder(t *testing.T, dir string) {
	must(t, os.CopyFS(dir+".new", os.DirFS(dir)))
	must(t, os.RemoveAll(dir))
	must(t, os.Rename(dir+".new", dir))
}

// outdatedBlobs runs a store on the copy of its blobs that a missing mount uncovers.
func outdatedBlobs(l *ledger, blobs string, open func() (mailstore.Store, error)) {
	old := blobs + ".old"
	must(l.t, os.CopyFS(old, os.DirFS(blobs)))
	l.with(open, l.deliver)
	whileAway(l.t, blobs, func() {
		must(l.t, os.Rename(old, blobs))
		l.with(open, func(s mailstore.Store) { _ = l.deliverOne(s, true) }) // an acknowledged one is in the ledger
	})
}

func ordinaryEmbedded(t *testing.T, dir string) []func(*ledger) {
	open := openEmbedded(t, dir)
	restoreFrom := func(folder string) {
		backups, err := sqlite.OpenBackups(folder)
		must(t, err)
		must(t, os.RemoveAll(dir))
		_, err = backups.Restore(t.Context(), time.Time{}, dir)
		must(t, errors.Join(err, backups.Close()))
	}
	snapshot := func(l *ledger) (folder string) {
		folder = filepath.Join(t.TempDir(), "snapshot")
		l.with(open, func(s mailstore.Store) {
			l.deliver(s)
			must(t, l.deliverOne(s, true))
			must(t, os.CopyFS(folder, os.DirFS(dir)))
		})
		return folder
	}
	return []func(*ledger){
		func(*ledger) { moveFolder(t, dir) },
		func(*ledger) { moveFolder(t, filepath.Join(dir, "blobs")) },
		func(l *ledger) { // a reboot without a shutdown
			crashed := snapshot(l)
			must(t, errors.Join(os.RemoveAll(dir), os.Rename(crashed, dir)))
		},
		func(l *ledger) { restoreFrom(snapshot(l)) },
		func(l *ledger) {
			folder := t.TempDir()
			l.with(open, func(s mailstore.Store) {
				_, err := s.BackUp(t.Context(), folder, 1)
				must(t, err)
			})
			restoreFrom(folder)
		},
		func(l *ledger) { onFullDisk(l, dir) },
	}
}

// onFullDisk moves an embedded store to a small disk, and purges mail after that has filled up. It does
// nothing without the right to mount a file system.
func onFullDisk(l *ledger, dir string) {
	t := l.t
	disk := t.TempDir()
	if err := syscall.Mount("starling", disk, "tmpfs", 0, "size=8m"); err != nil {
		t.Logf("no test of a full disk: %v", err)
		return
	}
	defer syscall.Unmount(disk, syscall.MNT_DETACH)
	must(t, os.Remove(filepath.Join(dir, "reserve")))
	must(t, os.CopyFS(disk, os.DirFS(dir)))
	ballast := filepath.Join(disk, "ballast")
	l.with(openEmbedded(t, disk), l.addPurged)
	if err := os.WriteFile(ballast, make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v, want a full disk", err)
	}
	l.with(openEmbedded(t, disk), func(s mailstore.Store) {
		l.wantFreed(s, func() (blob.Store, error) { return openFolder(filepath.Join(disk, "blobs")) })
	})
	must(t, errors.Join(os.Remove(ballast), os.RemoveAll(dir)))
	must(t, os.CopyFS(dir, os.DirFS(disk)))
}

// A fillable is a disk that a test can fill.
type fillable struct{ full atomic.Bool }

type fillableBlobs struct {
	blob.Store
	disk *fillable
}

func (f fillableBlobs) Put(ctx context.Context, id blob.ID, r io.Reader) (int64, error) {
	if f.disk.full.Load() {
		return 0, mailbox.NoSpace("store blob", syscall.ENOSPC)
	}
	return f.Store.Put(ctx, id, r)
}
