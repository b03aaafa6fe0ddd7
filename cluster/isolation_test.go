package cluster

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A deadEnd is a Network in which no node can be reached.
type deadEnd struct{ Network }

func (deadEnd) Join(at netip.AddrPort) error { return errors.New("no way to " + at.String()) }

// TestAlone shows that the log says why a node reaches no other node, first immediately and then at
// intervals. The log says nothing if the node has reached another node or has no node to join.
func TestAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var log logBuffer
		self, other := netip.MustParseAddrPort("127.0.0.1:1"), netip.MustParseAddrPort("127.0.0.2:1")
		n := &Node{network: deadEnd{}, members: newMembers("self", zerolog.Nop()), log: zerolog.New(&log).Level(zerolog.InfoLevel)}
		about := (&meta{}).append(nil)
		n.members.present("self", self, about)
		n.o.Join = []string{self.String()}
		want := func(what string, alone bool, warnings int) {
			t.Helper()
			n.joinMissing(t.Context())
			if got := len(log.with(`"level":"warn"`)); got != warnings || n.Stats().Alone != alone {
				t.Errorf("%s: alone: %t, %d warnings, want %d\n%s", what, n.Stats().Alone, got, warnings, strings.Join(log.with(""), ""))
			}
		}
		want("no other node to join", false, 0)
		n.o.Join = append(n.o.Join, other.String(), "127.0.0.3:1")
		want("first", true, 1)
		if !strings.Contains(log.with("warn")[0], `"error":"no way to 127.0.0.3:1"`) {
			t.Error(log.with("warn"))
		}
		for range 59 {
			time.Sleep(5 * time.Second)
			want("soon after", true, 1)
		}
		time.Sleep(5 * time.Second)
		want("after minutes", true, 2)
		n.members.present("other", other, about)
		if n.Stats().Alone { // the next attempt to join is not needed for this
			t.Error("Alone although another node is a member")
		}
		want("one other is there", false, 2)
		if len(log.with(`"after":"5m0s"`)) != 1 {
			t.Error(log.with(""))
		}
		n.members.gone("other")
		want("again", true, 3)
	})
}

// TestAnotherKey shows that a node with a different key from the others finds itself alone, and
// that the error of Join names the cause.
func TestAnotherKey(t *testing.T) {
	first := start(t, Options{Name: "n1", Keys: []Key{NewKey()}}, 64)
	second := start(t, Options{Name: "n2", Keys: []Key{NewKey()}, Join: []string{first.GossipAddress().String()}}, 64)
	await(t, "the node finds itself alone", func() bool { return second.Stats().Alone })
	err := second.network.Join(first.GossipAddress())
	if err == nil || !strings.Contains(err.Error(), "no installed keys could decrypt the message") || strings.Contains(err.Error(), "\n") {
		t.Errorf("%q", err)
	}
	if first.Stats().Alone {
		t.Error("a node without a join list reports Alone")
	}
}
