package serverlog

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

func TestStalledLogDropsAndCountsLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		log, _ := New(w, config.Server{LogFormat: "json", LogLevel: "info"})
		go func() {
			log.Info().Msg("first")
			log.Info().Msg("last")
			w.Close()
		}()
		synctest.Wait()
		start := time.Now()
		for range 3 {
			log.Info().Msg("meanwhile")
		}
		if waited := time.Since(start); waited != stallAfter {
			t.Errorf("three lines have waited for %v, want %v", waited, stallAfter)
		}
		lines := bufio.NewScanner(r)
		for _, want := range []string{"first", `"lines":3`, "last"} {
			if !lines.Scan() || !strings.Contains(lines.Text(), want) {
				t.Errorf("got %q, want %q", lines.Text(), want)
			}
		}
	})
}
