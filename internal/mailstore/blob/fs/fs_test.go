package fs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/mailbox"
)

func open(t *testing.T, dir string) *fs.Store {
	t.Helper()
	files, err := fs.OS(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := fs.Open(files)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func put(t *testing.T, s blob.Store, b []byte) blob.ID {
	t.Helper()
	id := blob.NewID()
	n, err := s.Put(t.Context(), id, bytes.NewReader(b))
	if err != nil || n != int64(len(b)) {
		t.Fatalf("put %d bytes: %d, %v", len(b), n, err)
	}
	return id
}

func get(t *testing.T, s blob.Store, id blob.ID) []byte {
	t.Helper()
	b, err := s.Open(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	got, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// list returns all listed blobs.
func list(t *testing.T, s blob.Store) map[blob.ID]int64 {
	t.Helper()
	all := make(map[blob.ID]int64)
	for info, err := range s.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		all[info.ID] = info.Size
	}
	return all
}

func TestStore(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	s := open(t, dir)
	want := make(map[blob.ID][]byte)
	for _, size := range []int{0, 1, 5000, 1 << 20} {
		b := bytes.Repeat([]byte{byte(size)}, size)
		want[put(t, s, b)] = b
	}
	s = open(t, dir) // the blobs stay
	for id, b := range want {
		if got := get(t, s, id); !bytes.Equal(got, b) {
			t.Errorf("stored %d bytes, read %d", len(b), len(got))
		}
	}
	if all := list(t, s); len(all) != len(want) {
		t.Errorf("list: %v", all)
	}
	for id, b := range want {
		o, err := s.Open(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := s.Delete(t.Context(), id); err != nil {
				t.Error(err)
			}
		}
		if got, err := io.ReadAll(io.NewSectionReader(o, 0, o.Size())); err != nil || !bytes.Equal(got, b) {
			t.Errorf("deleted while open: read %d bytes, %v", len(got), err)
		}
		o.Close()
		if _, err := s.Open(t.Context(), id); mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("open of a deleted blob: %v", err)
		}
	}
	if all := list(t, s); len(all) != 0 {
		t.Errorf("list: %v", all)
	}
}

// TestPutFails: if the reader fails or the context ends, nothing is stored, and an error of the
// reader is returned unchanged.
func TestPutFails(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	cause := errors.New("the client went away")
	_, err := s.Put(t.Context(), blob.NewID(), io.MultiReader(strings.NewReader("some"), iotest.ErrReader(cause)))
	if err != cause {
		t.Errorf("reader's error: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Put(ctx, blob.NewID(), strings.NewReader("some")); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("ended context: %v", err)
	}
	if all := list(t, s); len(all) != 0 {
		t.Errorf("list: %v", all)
	}
	left, err := os.ReadDir(filepath.Join(dir, "incoming"))
	if err != nil || len(left) != 0 {
		t.Errorf("files left behind: %v, %v", left, err)
	}
}

// TestUnfinished: Open removes incomplete blobs of a dead process, and List ignores files that are
// not blobs.
func TestUnfinished(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	id := put(t, s, []byte("whole"))
	for _, name := range []string{"incoming/half", id.String()[:2] + "/README"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s = open(t, dir)
	if _, err := os.Stat(filepath.Join(dir, "incoming/half")); !os.IsNotExist(err) {
		t.Errorf("an incomplete blob was left behind: %v", err)
	}
	if all := list(t, s); len(all) != 1 || all[id] != 5 {
		t.Errorf("list: %v", all)
	}
}

// TestShared: a starting node does not remove incomplete blobs of other nodes.
func TestShared(t *testing.T) {
	dir := t.TempDir()
	files, err := fs.OS(dir)
	if err != nil {
		t.Fatal(err)
	}
	stores := make(map[string]*fs.Store)
	for _, name := range []string{"n1", "n2"} {
		if stores[name], err = fs.OpenShared(files, name); err != nil {
			t.Fatal(err)
		}
	}
	r, w := io.Pipe()
	id, stored := blob.NewID(), make(chan error)
	go func() {
		_, err := stores["n1"].Put(t.Context(), id, r)
		stored <- err
	}()
	if _, err := io.WriteString(w, "begun"); err != nil {
		t.Fatal(err)
	}
	if stores["n2"], err = fs.OpenShared(files, "n2"); err != nil {
		t.Fatal(err)
	}
	w.Close()
	if err := <-stored; err != nil {
		t.Fatal(err)
	}
	if got := string(get(t, stores["n2"], id)); got != "begun" {
		t.Errorf("the other node reads %q", got)
	}
}

func TestConcurrent(t *testing.T) {
	s := open(t, t.TempDir())
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for n := range 10 {
				id, b := blob.NewID(), bytes.Repeat([]byte{byte(w)}, 1000+n)
				if _, err := s.Put(t.Context(), id, bytes.NewReader(b)); err != nil {
					t.Error(err)
					return
				}
				o, err := s.Open(t.Context(), id)
				if err != nil {
					t.Error(err)
					return
				}
				got := make([]byte, len(b))
				if _, err := o.ReadAt(got, 0); err != nil || !bytes.Equal(got, b) {
					t.Errorf("read: %v", err)
				}
				o.Close()
			}
		})
	}
	wg.Wait()
	if n := len(list(t, s)); n != 80 {
		t.Errorf("the store has %d blobs, want 80", n)
	}
}

func TestParseID(t *testing.T) {
	id := blob.NewID()
	if got, err := blob.ParseID(id.String()); err != nil || got != id || id.IsZero() {
		t.Errorf("%s: %s, %v", id, got, err)
	}
	for _, s := range []string{"", "xyz", strings.Repeat("g", 32), id.String() + "0"} {
		if _, err := blob.ParseID(s); err == nil {
			t.Errorf("%q was accepted as an ID", s)
		}
	}
}

// TestNodesComeAndGo: nodes leave no directory of their own, and no incomplete blob for ever.
func TestNodesComeAndGo(t *testing.T) {
	dir := t.TempDir()
	files, err := fs.OS(dir)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(files.Mkdir("incoming"), files.Mkdir("incoming-n1"))
	for name, age := range map[string]time.Duration{"own@n1": 0, "slow@n2": time.Hour, "abandoned@n3": 25 * time.Hour} {
		file := filepath.Join(dir, "incoming", name)
		err = errors.Join(err, os.WriteFile(file, nil, 0o600), os.Chtimes(file, time.Time{}, time.Now().Add(-age)))
	}
	if _, opened := fs.OpenShared(files, "n1"); err != nil || opened != nil {
		t.Fatal(err, opened)
	}
	folders, _ := filepath.Glob(filepath.Join(dir, "*"))
	left, _ := filepath.Glob(filepath.Join(dir, "incoming", "*"))
	if len(folders) != 1 || len(left) != 1 || filepath.Base(left[0]) != "slow@n2" {
		t.Errorf("folders %v with %v", folders, left)
	}
}

// TestFolderGone: callers take NonExistent for a missing blob or user, so Put never returns it.
func TestFolderGone(t *testing.T) {
	for _, gone := range []string{".", "incoming"} {
		dir := t.TempDir()
		s := open(t, dir)
		if err := os.RemoveAll(filepath.Join(dir, gone)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Put(t.Context(), blob.NewID(), strings.NewReader("mail")); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("without the folder %q: %v, of kind %v", gone, err, mailbox.KindOf(err))
		}
	}
}

func TestListAmongOtherFiles(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	id := put(t, s, []byte("text"))
	shard := filepath.Join(dir, id.String()[:2])
	moved := shard + ".moved"
	err := errors.Join(
		os.Rename(shard, moved),
		os.Symlink(moved, shard),
		os.Mkdir(filepath.Join(dir, "lost+found"), 0),
		os.MkdirAll(filepath.Join(dir, "incoming", ".snapshot", "daily"), 0o700),
		os.WriteFile(filepath.Join(dir, "a~"), nil, 0o600),
		os.WriteFile(filepath.Join(dir, "cafe"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if got := list(t, open(t, dir)); len(got) != 1 || got[id] != 4 {
		t.Errorf("got %v, want only %v", got, id)
	}
}

// Callers delete listed blobs that they do not know, so no file may be listed under a wrong ID.
func TestListLinkedFolders(t *testing.T) {
	for name, c := range map[string]struct {
		links   map[string]string
		refused bool
	}{
		"separate targets":  {links: map[string]string{"aa": "disk1", "bb": "disk2"}},
		"missing targets":   {links: map[string]string{"bb": "gone", "cc": "gone"}},
		"one target":        {links: map[string]string{"aa": "disk1", "bb": "./disk1/"}, refused: true},
		"link to a sibling": {links: map[string]string{"bb": "aa"}, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			err := errors.Join(os.Mkdir(filepath.Join(dir, "disk1"), 0o700), os.Mkdir(filepath.Join(dir, "disk2"), 0o700))
			for link, target := range c.links {
				err = errors.Join(err, os.Symlink(target, filepath.Join(dir, link)))
			}
			if err != nil {
				t.Fatal(err)
			}
			s := open(t, dir)
			id := blob.ID{0xaa, 1}
			if _, err := s.Put(t.Context(), id, strings.NewReader("text")); err != nil {
				t.Fatal(err)
			}

			want := id.String()
			if c.refused {
				want = "aa and bb lead to the same directory"
			}
			var got []string
			for info, err := range s.List(t.Context()) {
				got = append(got, fmt.Sprint(info.ID, err))
			}
			if len(got) != 1 || !strings.Contains(got[0], want) {
				t.Errorf("listed %q, want only %q", got, want)
			}
			if text := get(t, s, id); string(text) != "text" {
				t.Errorf("read %q", text)
			}
		})
	}
}

type failingOpen struct {
	fs.Files
	err error
}

func (f failingOpen) Open(string) (fs.File, error) { return nil, f.err }

// Files need not open directories. But a temporary failure must not skip the comparison of the
// directories.
func TestListWithoutOpeningFolders(t *testing.T) {
	dir := t.TempDir()
	put(t, open(t, dir), []byte("text"))
	files, err := fs.OS(dir)
	if err != nil {
		t.Fatal(err)
	}
	for openErr, want := range map[error]error{syscall.EISDIR: nil, os.ErrNotExist: nil, syscall.EMFILE: syscall.EMFILE} {
		s, err := fs.Open(failingOpen{files, openErr})
		if err != nil {
			t.Fatal(err)
		}
		var got []error
		for _, err := range s.List(t.Context()) {
			got = append(got, err)
		}
		if len(got) != 1 || !errors.Is(got[0], want) {
			t.Errorf("after %q: %v, want %v", openErr, got, want)
		}
	}
}
