package connpool_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
)

// TestRestartIsNotReportedAsLimit: a server that hangs up is at a limit only if it keeps the
// connections that it had.
func TestRestartIsNotReportedAsLimit(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable, f.perAddress = true, 1 })
		c := logIn(t, s, secret)
		if _, err := s.Connect(t.Context(), "bob", secret); err == nil {
			t.Fatal("a second connection is accepted")
		}
		if limit := c.account.Usage().Limit; !strings.HasPrefix(limit.Text, "server closes new connections") {
			t.Errorf("at the limit: %+v", limit)
		}
		f.cut()
		f.set(func() { f.perAddress = 0 })
		synctest.Sleep(time.Second)
		c.mustRun()
		if limit := c.account.Usage().Limit; !limit.At.IsZero() {
			t.Errorf("after the restart: %+v", limit)
		}
	})
}
