package certificates

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

// pipedPair returns a pair whose key is a named pipe, and the text for it.
func (s *testDir) pipedPair() (config.Certificate, []byte) {
	pair := s.issue("piped", day)
	key, err := os.ReadFile(pair.Key)
	s.must(err)
	s.must(os.Remove(pair.Key))
	s.must(syscall.Mkfifo(pair.Key, 0o600))
	return pair, key
}

// TestKeyFromPipe has a writer that comes late, and only once.
func TestKeyFromPipe(t *testing.T) {
	for _, withCopies := range []bool{false, true} {
		copies := t.TempDir()
		t.Setenv(CopiesVariable, copies)
		synctest.Test(t, func(t *testing.T) {
			s := newTestDir(t)
			pair, key := s.pipedPair()
			c := withPairs(pair)
			written := make(chan error, 1)
			time.AfterFunc(pipeTimeout/2+pipeInterval/2, func() { written <- os.WriteFile(pair.Key, key, 0o600) })
			if withCopies {
				s.must(Copy(c, copies, os.Getgid()))
			}
			before, _ := Inspect(c)
			set := s.load(c)
			s.must(<-written)
			if after, _ := Inspect(c); after != before {
				t.Error("reading the pipe counts as a renewal")
			}
			s.must(set.Refresh(c))
		})
	}
}

func TestPipeWithoutWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pair, _ := newTestDir(t).pipedPair()
		if err := Check(withPairs(pair)); !errors.Is(err, errNoWriter) {
			t.Errorf("got %v", err)
		}
	})
}
