package watch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream/watch"
	"github.com/starling-mail/starling/mailbox"
)

// A node is a Table with one other node.
type node struct {
	name  string
	other *node
	table *watch.Table
	ready chan struct{} // closed when both tables exist
}

func (n *node) Self() string             { return n.name }
func (n *node) Others() []string         { return []string{n.other.name} }
func (n *node) Changed() <-chan struct{} { return nil }

func (n *node) Ask(_ context.Context, _ string, request []byte) ([]byte, error) {
	<-n.ready
	return n.other.table.Answer(n.name, request)
}

// TestReleasedTable checks the election that programs for release 0.5.0 may still use.
func TestReleasedTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := make(chan struct{})
		ant := &node{name: "ant", ready: ready}
		bee := &node{name: "bee", ready: ready, other: ant}
		ant.other = bee
		box := mailbox.ID{1}
		for _, n := range []*node{ant, bee} {
			n.table = watch.New(watch.Options{Peers: n, Changed: func(mailbox.ID, bool) {}})
			defer n.table.Close()
			n.table.Watch(box)
			n.table.Able(box, true)
		}
		close(ready)
		agreedLeader := func() string {
			time.Sleep(time.Second)
			first, _ := ant.table.Leader(box)
			second, _ := bee.table.Leader(box)
			if first == "" || first != second {
				t.Fatalf("got the leaders %q and %q, want one", first, second)
			}
			return first
		}

		leader := map[string]*node{"ant": ant, "bee": bee}[agreedLeader()]
		leader.table.Unwatch(box)
		if got := agreedLeader(); got != leader.other.name {
			t.Errorf("got the leader %s, which has stopped watching", got)
		}
	})
}
