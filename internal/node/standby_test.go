package node

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// TestFailoverSettingsReachStore covers the settings of docs/guides/failover.md.
func TestFailoverSettingsReachStore(t *testing.T) {
	t.Parallel()
	c := newTestSite(t).configure(`store.postgres = { timeout = "41s", resolve_timeout = "7s", connections = 13 }`)
	o := storeOpener{base: newBase(c, zerolog.Nop())}.postgresOptions(c, "", nil)
	if o.Timeout != 41*time.Second || o.ResolveTimeout != 7*time.Second || o.Connections != 13 {
		t.Errorf("got the timeouts %v and %v, and %d connections", o.Timeout, o.ResolveTimeout, o.Connections)
	}
	if filepath.Dir(o.TraceFile) != c.Server.DataDir {
		t.Errorf("the newest timeline is kept in %q, want a file in data_dir", o.TraceFile)
	}
}

type storeWithoutStandby struct{ localStore }

func (storeWithoutStandby) MissingStandbys() []string { return []string{"eu"} }

func TestStatusOfMissingStandby(t *testing.T) {
	t.Parallel()
	s, stop := startQuiet(t, load(t, ""))
	stop() // so that no goroutine uses the store
	s.local = storeWithoutStandby{s.local}
	if got := s.gatherFacts(storedFacts{}).Store.NoStandby; !slices.Equal(got, []string{"eu"}) {
		t.Errorf("the status gets the shards %q, want eu", got)
	}
}
