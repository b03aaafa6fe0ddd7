package transfer

import (
	"errors"
	"io"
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
