package node

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestClusterFacts: a node is missing after it has stopped, unless it was drained. Its vote is missing
// in both cases.
func TestClusterFacts(t *testing.T) {
	t.Parallel()
	keys := filepath.Join(t.TempDir(), "cluster.keys")
	write(t, keys, cluster.NewKey().String())
	start := func(name string, join ...string) (*Server, func()) {
		c := load(t, "[[upstream]]\nname = 'pool'\naddress = '127.0.0.1:1'\ntls = 'none'\nusers = ['*']\n")
		c.Upstreams[0].Address, c.Upstreams[0].Servers = "", []string{"127.0.0.1:1"}
		c.Store.Kind = config.StoreNone
		c.Cluster.Enabled, c.Cluster.Name, c.Cluster.Profile = true, name, "local"
		c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
		c.Cluster.KeysFile, c.Cluster.Join = keys, join
		c.Director.Voters = []string{"n1", "n2", "n3"}
		c.Director.Lease = 3 * time.Second // a voter waits so long after its start
		return startQuiet(t, c)
	}
	n1, _ := start("n1")
	await := func(want string) {
		t.Helper()
		testwait.Until(t, want, func() bool {
			f := n1.gatherFacts(storedFacts{}).Cluster
			return want == fmt.Sprint("missing ", f.Missing, ", unlinked ", f.Unlinked, ", down ", f.DownVoters, ", quorum ", f.NoQuorum == nil)
		})
	}
	await("missing [], unlinked [], down [n2 n3], quorum false")
	_, stop2 := start("n2", n1.member.GossipAddress().String())
	n3, stop3 := start("n3", n1.member.GossipAddress().String())
	await("missing [], unlinked [], down [], quorum true")

	_ = n3.member.Drain(true) // the test waits for the effect
	testwait.Until(t, "n1 knows of the drain", func() bool {
		return slices.ContainsFunc(n1.member.Members(), func(m cluster.Member) bool { return m.Draining })
	})
	stop3()
	await("missing [], unlinked [], down [n3], quorum true")
	stop2()
	await("missing [n2], unlinked [], down [n2 n3], quorum false")
}

func TestLoginFacts(t *testing.T) {
	s, _ := startQuiet(t, load(t, `
[[auth.source]]
name = "staff"
kind = "http"
url = "http://127.0.0.1:1/"
`))
	if _, err := s.auth.Authenticate(t.Context(), netip.MustParseAddr("192.0.2.1"), auth.Credentials{User: "ada", Password: "x"}); err == nil {
		t.Fatal("the login has worked")
	}
	awaitProblem(t, s, "login_source_failing staff")
	faults := s.clientFaults()
	if len(faults) != 1 || faults[0].Kind != status.LoginsDeferred || !strings.Contains(faults[0].Detail, "refused") {
		t.Errorf("%+v", faults)
	}
}

func TestSystemFacts(t *testing.T) {
	s, _ := startQuiet(t, load(t, ""))
	f := s.gatherFacts(s.queryStore())
	if f.OpenFiles == 0 && f.MaxFiles > 0 || f.OpenFiles > f.MaxFiles || f.Disk.Size == 0 || f.Disk.Free > f.Disk.Size {
		t.Errorf("%d of %d files, %+v", f.OpenFiles, f.MaxFiles, f.Disk)
	}
	if disk := diskOf(filepath.Join(t.TempDir(), "missing")); disk != (status.Disk{}) {
		t.Errorf("%+v", disk)
	}
}

// TestGuessedNames: a name that no user has is noted only if a client keeps sending it.
func TestGuessedNames(t *testing.T) {
	c := load(t, "")
	c.Auth.Throttle = false
	s, _ := startQuiet(t, c)
	for attempts := range minRepeats + 1 {
		if noted := len(s.clientFaults()) > 0; noted != (attempts == minRepeats) {
			t.Errorf("after %d attempts: %+v", attempts, s.clientFaults())
		}
		s.auth.Authenticate(t.Context(), netip.MustParseAddr("192.0.2.1"), auth.Credentials{User: "nobody", Password: "x"})
	}
}

// Clients that have just sent a command miss its answer. Others may be asleep.
func TestUndeliveredResponses(t *testing.T) {
	for silence, isSymptom := range map[time.Duration]bool{0: true, time.Hour: false} {
		s, _ := startQuiet(t, load(t, ""))
		for range 2 { // checks
			for i, user := range []string{"ada", "bob", "eve"} {
				s.recordUndelivered(admin.Connection{User: user, Address: fmt.Sprint("192.0.2.", i+1), Active: time.Now().Add(-silence)})
			}
		}
		symptoms := s.frontends.Stages.Symptoms()
		if isSymptom != (len(symptoms) == 1 && len(symptoms[0].Users) == 3) {
			t.Errorf("%v after the command: %+v", silence, symptoms)
		}
	}
}
