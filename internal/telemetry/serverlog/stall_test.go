package serverlog

import (
	"bufio"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

func TestStalledLogDropsAndCountsLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		log, _ := New(w, config.Server{LogFormat: "json", LogLevel: "info"})
		start := time.Now()
		log.Info().Msg("first")
		for range 3 {
			log.Info().Msg("meanwhile")
		}
		if waited := time.Since(start); waited != 2*stallAfter {
			t.Errorf("four lines have waited for %v, want %v", waited, 2*stallAfter)
		}
		lines := bufio.NewScanner(r)
		for _, want := range []string{"first", `"lines":3`} {
			if !lines.Scan() || !strings.Contains(lines.Text(), want) {
				t.Errorf("got %q, want %q", lines.Text(), want)
			}
		}
	})
}

// TestFullLogHoldsNoCaller: a caller that stayed in its write would keep the node from stopping.
func TestFullLogHoldsNoCaller(t *testing.T) {
	for name, size := range map[string]int{"short lines": 100, "long lines": 100_000} {
		for kind, open := range map[string]func() (r, w *os.File, err error){"pipe": os.Pipe, "socket": socketPair} {
			t.Run(name+" to a "+kind, func(t *testing.T) {
				t.Parallel()
				r, w, err := open()
				if err != nil {
					t.Fatal(err)
				}
				defer w.Close()
				defer r.Close()
				guard := newStallGuard(w)
				guard.report = func(int64) {}
				for guard.dropped.Load() == 0 {
					if _, err := guard.Write(make([]byte, size)); err != nil {
						t.Fatal(err)
					}
				}
			})
		}
	}
}

// socketPair returns a connection like that to journald.
func socketPair() (r, w *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	return os.NewFile(uintptr(fds[0]), "reader"), os.NewFile(uintptr(fds[1]), "writer"), nil
}

func BenchmarkLineToPipe(b *testing.B) {
	r, w, err := os.Pipe()
	if err != nil {
		b.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	go io.Copy(io.Discard, r)
	log, _ := New(w, config.Server{LogFormat: "json", LogLevel: "info"})
	for b.Loop() {
		log.Info().Str("user", "ada@example.org").Str("remote", "192.0.2.7").Msg("login")
	}
}
