package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/starling-mail/starling/cluster"
)

// namesakeWindow is how long a node with a member's name counts as running after it was last seen.
// Such a node keeps trying to join, whereas the old address of a restarted node is soon forgotten.
const namesakeWindow = 15 * time.Second

// absentNodes returns the nodes that may serve clients, but are not members: commands cannot reach
// them.
func (n *clusterStage) absentNodes() []string {
	absent := n.member.Lost()
	members := n.member.Members()
	if other := namesake(n.member.LastConflict(), members, time.Now()); other != "" {
		absent = append(absent, other)
	}
	// Before the first attempt, or without DNS, nobody knows who is missing.
	unknown := !n.member.Joined() || len(absent)+len(n.member.Missing()) == 0 && n.member.Stats().Alone
	if unknown && len(members) == 1 {
		absent = append(absent, "the nodes in cluster.join")
	}
	return absent
}

// namesake describes the node that has the name of a member, or returns "" if there is none.
func namesake(conflict cluster.Conflict, members []cluster.Member, now time.Time) string {
	isTaken := func(m cluster.Member) bool { return m.Name == conflict.Name && m.Gossip == conflict.Addresses[0] }
	if now.Sub(conflict.At) > namesakeWindow || !slices.ContainsFunc(members, isTaken) {
		return ""
	}
	return fmt.Sprintf("%s at %s", conflict.Name, conflict.Addresses[1])
}
