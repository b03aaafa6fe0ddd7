//go:build unix

package migration

import (
	"net/textproto"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// addNode starts a node that the others do not know. An empty binary means the tested one.
func (l *lab) addNode(t *testing.T, binary string, settings node.Settings) *node.Node {
	t.Helper()
	i := len(l.plan.Spots)
	spot := e2e.LoopbackSpots(t, i+1)[i]
	spot.Binary = binary
	spot.Settings = settings
	l.plan.Spots = append(l.plan.Spots, spot)
	n := l.plan.Node(t, i)
	e2e.Serve(t, n)
	return n
}

// TestMigrateNodes checks, in relay mode, that each node and each protocol takes part.
func TestMigrateNodes(t *testing.T) {
	t.Parallel()
	l := startLab(t, 1, userNames(1), modes["relay"])
	ada := newUser(t, l.nodes, e2e.User, 20)
	pop3 := e2e.FreeOn(t, 1)
	second := l.addNode(t, "", node.Settings{"listen": {"pop3": pop3}})
	e2e.AwaitStreams(t, l.nodes[0], 1)
	second.Kill()
	l.wantRefusal(t, "n2", "new", e2e.User)
	e2e.Must(t, second.Start(t.Context()))
	e2e.AwaitStreams(t, l.nodes[0], 1)
	ada.nodes = append(ada.nodes, second)

	c, err := textproto.Dial("tcp", pop3)
	e2e.Must(t, err)
	defer c.Close()
	for _, command := range []string{"USER " + e2e.User, "PASS " + e2e.Password, "STAT"} {
		line, _ := c.ReadLine() // the check below reports an error
		e2e.WantOutput(t, line, "+OK")
		e2e.Must(t, c.PrintfLine("%s", command))
	}
	stop := work(t, 50*time.Millisecond, ada)
	e2e.Within(t, e2e.Soon, "a migration after the node's return", func() bool {
		_, err := l.tryMigrate(t, "new", e2e.User)
		return err == nil
	})
	stop()
	for err == nil { // until the session has ended
		_, err = c.ReadLine()
	}

	// The first mail through a node that has missed everything must reach the target.
	late := l.addNode(t, "", nil)
	e2e.Must(t, ada.deliver(late))
	ada.nodes = append(ada.nodes, late)
	ada.verify(t)
}
