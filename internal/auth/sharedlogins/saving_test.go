package sharedlogins

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// TestSaving: a failed write is repeated after a longer pause, and an unchanged file is not written.
func TestSaving(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	path := filepath.Join(dir, "known")
	m := New(time.Hour, time.Hour)
	m.AddKnown("alice", school)
	if wait := m.saveChanges(path, zerolog.Nop()); wait != saveRetry {
		t.Errorf("pause after a failure: %v", wait)
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	m.saveChanges(path, zerolog.Nop())
	if err := os.Remove(path); err != nil {
		t.Fatalf("the write was not repeated: %v", err)
	}

	m.saveChanges(path, zerolog.Nop())
	if _, err := os.Stat(path); err == nil {
		t.Error("the file was written without a change")
	}
}

func TestLeaseWithoutCluster(t *testing.T) {
	if !New(time.Hour, time.Hour).Acquire(t.Context(), Lease{}) {
		t.Error("a single node refuses a lease")
	}
}

func TestRecordsEndEarly(t *testing.T) {
	seen := 0
	for range records(make([]byte, 2*recordSize)) {
		seen++
		break
	}
	if seen != 1 {
		t.Errorf("%d records", seen)
	}
}

// TestPeerIsFetchedOnce: a change among the other nodes does not copy a known node's records again.
func TestPeerIsFetchedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, l := newMember("k"), &link{other: newMember("k"), changed: make(chan struct{})}
		go m.fetchFromNewPeers(t.Context(), l, zerolog.Nop())
		l.set(true, 0)

		l.mu.Lock()
		l.asked = 0
		close(l.changed)
		l.changed = make(chan struct{})
		l.mu.Unlock()
		synctest.Wait()
		if l.asked != 0 {
			t.Errorf("%d more requests", l.asked)
		}
	})
}
