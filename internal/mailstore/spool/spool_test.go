package spool

import (
	"errors"
	"os"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/mailbox"
)

// TestModel compares a Spool with a slice of bytes. No file has a name at any time.
func TestModel(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		s := &Spool{Dir: dir, Memory: rapid.Int64Range(0, 30).Draw(t, "memory")}
		defer s.Close()
		var want []byte
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				b := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "bytes")
				if n, err := s.Write(b); n != len(b) || err != nil {
					t.Fatal(n, err)
				}
				want = append(want, b...)
			},
			"truncate": func(t *rapid.T) {
				size := rapid.IntRange(0, len(want)).Draw(t, "size")
				if err := s.Truncate(int64(size)); err != nil {
					t.Fatal(err)
				}
				want = want[:size]
			},
			"": func(t *rapid.T) {
				if err := iotest.TestReader(s.Reader(), want); err != nil {
					t.Fatal(err)
				}
				if s.Size() != int64(len(want)) || string(s.Head()) != string(want[:min(s.Size(), s.Memory)]) {
					t.Fatalf("size %d and head %q for %q", s.Size(), s.Head(), want)
				}
				if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
					t.Fatal(left, err)
				}
			},
		})
	})
}

func TestWithoutDisk(t *testing.T) {
	s := &Spool{Dir: t.TempDir() + "/missing", Memory: 2}
	if n, err := s.Write([]byte("abc")); n != 2 || !errors.Is(err, ErrWrite) || mailbox.KindOf(err) != mailbox.Unavailable {
		t.Error(n, err)
	}
}

func TestCloseWithoutFile(t *testing.T) {
	if err := new(Spool).Close(); err != nil {
		t.Error(err)
	}
}
