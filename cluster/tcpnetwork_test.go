package cluster

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"
)

// TestRemovedKeysAreRefused shows that gossip refuses every key that one call of SetKeys has
// removed, and accepts the others.
func TestRemovedKeysAreRefused(t *testing.T) {
	old := []Key{NewKey(), NewKey(), NewKey(), NewKey(), NewKey()}
	kept := old[len(old)-1]
	first := start(t, Options{Name: "n1", Keys: old}, 64)
	if err := first.SetKeys([]Key{NewKey(), kept}); err != nil {
		t.Fatal(err)
	}
	for i, key := range old {
		other := start(t, Options{Name: "n2", Keys: []Key{key}}, 64)
		before := first.Stats().GossipRefused
		// The answer has the new key, so the attempt fails even if the first node has accepted it.
		_ = other.network.Join(first.GossipAddress())
		await(t, "a refusal or a new member", func() bool {
			return first.Stats().GossipRefused > before || len(first.Members()) > 1
		})
		if got, want := len(first.Members()) > 1, key == kept; got != want {
			t.Fatalf("key %d: is a member: got %t, want %t", i, got, want)
		}
		other.kill()
	}
}

func TestUpdateIsRepeated(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		failures int
		closed   bool
		limit    time.Duration
		waits    []time.Duration
		err      error
	}{
		"confirmed":       {limit: 5 * s, waits: []time.Duration{s}},
		"missed once":     {failures: 1, limit: 5 * s, waits: []time.Duration{s, 2 * s}},
		"never confirmed": {failures: 9, limit: 5 * s, waits: []time.Duration{s, 2 * s, 2 * s}, err: os.ErrDeadlineExceeded},
		"no time left":    {failures: 1, limit: s, waits: []time.Duration{s}, err: os.ErrDeadlineExceeded},
		"closed":          {failures: 1, closed: true, limit: 5 * s, waits: []time.Duration{s}, err: os.ErrDeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if test.closed {
				cancel()
			}
			var waits []time.Duration
			err := repeatUpdate(ctx, test.limit, func(timeout time.Duration) error {
				waits = append(waits, timeout)
				if len(waits) <= test.failures {
					return os.ErrDeadlineExceeded
				}
				return nil
			})
			if !errors.Is(err, test.err) || !slices.Equal(waits, test.waits) {
				t.Errorf("got %v after %v, want %v after %v", err, waits, test.err, test.waits)
			}
		})
	}
}
