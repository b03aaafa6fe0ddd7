package postgres

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestSharedFile: one node at a time changes a file, and a failed change keeps the old content.
func TestSharedFile(t *testing.T) {
	nodes := openNodes(t, 2, database(t))
	a, b := nodes.stores[0], nodes.stores[1]
	ctx := t.Context()
	if content, err := a.SharedFile(ctx, "x"); len(content) != 0 || err != nil {
		t.Fatalf("a new file has %q, %v", content, err)
	}
	to := func(text string, err error) func([]byte) ([]byte, error) {
		return func([]byte) ([]byte, error) { return []byte(text), err }
	}
	err := a.ChangeSharedFile(ctx, "x", func(old []byte) ([]byte, error) {
		second := func([]byte) ([]byte, error) {
			t.Error("two nodes change the file at the same time")
			return []byte("b"), nil
		}
		if err := b.ChangeSharedFile(ctx, "x", second); mailbox.KindOf(err) != mailbox.InUse {
			t.Errorf("a change by another node: %v, want kind InUse", err)
		}
		if err := b.ChangeSharedFile(ctx, "y", to("y", nil)); err != nil {
			t.Errorf("a change of another file: %v", err)
		}
		return append(old, 'a'), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	failure := errors.New("failure")
	if err := b.ChangeSharedFile(ctx, "x", to("lost", failure)); !errors.Is(err, failure) {
		t.Errorf("a failed change: %v", err)
	}
	if content, err := b.SharedFile(ctx, "x"); string(content) != "a" || err != nil {
		t.Errorf("the file has %q, %v", content, err)
	}
	if err := a.ChangeSharedFile(ctx, "x", func(old []byte) ([]byte, error) { return append(old, 'b'), nil }); err != nil {
		t.Errorf("after a failed change: %v", err)
	}
	if content, err := b.SharedFile(ctx, "x"); string(content) != "ab" || err != nil {
		t.Errorf("the file has %q, %v", content, err)
	}
}
