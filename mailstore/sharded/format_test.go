package sharded

import (
	"bytes"
	"testing"
)

// TestNewShardFormat: a shard that joins a store with format 1 must not exclude earlier nodes.
func TestNewShardFormat(t *testing.T) {
	list := shards(t, 2)
	if _, err := open(t, Options{Shards: list[:1]}).Format(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	s := open(t, Options{Shards: list, TempDir: t.TempDir()})
	if format, err := s.Format(t.Context(), 0); format != 1 || err != nil {
		t.Fatalf("format %d, %v", format, err)
	}
	_, boxes := spread(t, s, "b")
	uid, err := add(t.Context(), s, boxes[0], 1, 200_000)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(read(t, s, boxes[0], uid), mail(1, 200_000)) {
		t.Error("the message has changed")
	}
}
