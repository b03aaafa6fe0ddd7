package sharded

import (
	"bytes"
	"strings"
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

// TestMixedFormats: a change that has reached only one shard is no format, until it is repeated.
func TestMixedFormats(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2), TempDir: t.TempDir()})
	first, err := s.shards[0].get("test")
	if err != nil {
		t.Fatal(err)
	}
	for _, to := range []int{2, 1} {
		if _, err := first.Format(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		if format, err := s.Format(t.Context(), 0); err == nil || !strings.Contains(err.Error(), "[a] have format 1, and [b] format 2") {
			t.Errorf("format %d, %v", format, err)
		}
		format, err := s.Format(t.Context(), to)
		if format != to || err != nil {
			t.Errorf("format %d instead of %d: %v", format, to, err)
		}
	}
}
