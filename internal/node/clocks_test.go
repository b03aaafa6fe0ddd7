package node

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestNodesCompareClocks: in one process, the delay of the answer explains the whole difference.
func TestNodesCompareClocks(t *testing.T) {
	t.Parallel()
	p := runSitePair(t, "")
	testwait.Until(t, "the other node has told its time", func() bool {
		p.checkStatus()
		return len(p.clockFacts().Peers) == 1
	})
	peer := p.clockFacts().Peers[0]
	if peer.Node != "n1" || peer.Ahead.Abs() > peer.Uncertainty+time.Millisecond {
		t.Errorf("got %+v", peer)
	}
	if problems := problemsOf(t, p.Server); strings.Contains(problems, "clock") {
		t.Error(problems)
	}
}
