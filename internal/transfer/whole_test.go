package transfer

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

// TestItemBody: only a large message is read again, and a truncated source is an error at any size.
func TestItemBody(t *testing.T) {
	for size, wantOpened := range map[int]bool{1: false, maxInMemory: false, maxInMemory + 1: true, maxInMemory + 2: true} {
		text := strings.Repeat("x", size)
		opened := false
		item := Item{Open: func() (io.ReadCloser, error) {
			opened = true
			return io.NopCloser(strings.NewReader(text)), nil
		}}
		truncated := io.MultiReader(strings.NewReader(text), iotest.ErrReader(io.ErrUnexpectedEOF))
		if err := item.read(truncated); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%d bytes, truncated: %v", size, err)
		}
		if err := item.read(iotest.DataErrReader(strings.NewReader(text))); err != nil || item.Size != int64(size) {
			t.Fatalf("%d bytes: size %d, %v", size, item.Size, err)
		}
		body, err := item.body()
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(body)
		if err != nil || string(got) != text || opened != wantOpened {
			t.Errorf("%d bytes: got %d, %v; opened again: %t", size, len(got), err, opened)
		}
	}
}

// TestRewrittenMbox: a server's expunge shifts the messages, so those that were found before it are rejected.
func TestRewrittenMbox(t *testing.T) {
	const from = "From a@example.org Mon Jan  4 10:00:00 2021\n"
	const first, second = from + "Subject: 1\n\nshort\n\n", from + "Subject: 2\n\na longer text\n\n"
	path := filepath.Join(t.TempDir(), "mbox")
	if err := os.WriteFile(path, []byte(first+second+second), 0o600); err != nil {
		t.Fatal(err)
	}
	box := mboxFile{open: func() (readerAtCloser, error) { return os.Open(path) }}
	for item, err := range box.items() {
		if err := errors.Join(err, os.WriteFile(path, []byte(second+second), 0o600)); err != nil {
			t.Fatal(err)
		}
		body, err := item.body()
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadAll(body)
		body.Close()
		if !errors.Is(err, errChanged) {
			t.Errorf("got %v", err)
		}
		break
	}
}
