package upstreamcheck

import (
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
)

func TestUnfinishedMove(t *testing.T) {
	pool := &config.Upstream{Name: "pool", Servers: []string{"a:143", "b:143"}}
	for moved, want := range map[string]string{"": "", "pool": "", "pool/a:143": "", "pool/b:143": "b:143"} {
		target := Target{Upstream: pool, used: admin.UserServer{Address: "a:143", Moved: moved}}
		if got := target.unfinishedMove(); got != want {
			t.Errorf("moved to %q: got %q, want %q", moved, got, want)
		}
	}
}
