// Package election chooses the leader of each watched mailbox of a backend: the one node that
// publishes its changes for webhooks (docs/internals/design/cluster.md#publishers).
//
// Rendezvous hashing gives each mailbox a home among the nodes. A node that begins to watch the
// mailbox claims it there, and the first claim wins. So a mailbox concerns only its home and the
// nodes that watch it, however large the cluster is.
//
// The home's answer is only advice. One rule keeps changes from being lost: a node publishes a
// change that it has found, unless another node confirms afterwards that it is the leader, and has
// watched the mailbox since before. If the leader does not confirm, the node replaces it at the
// home. So there are no heartbeats, and a lost or late message can only cause two leaders for a
// while. A leader that confirms a change, but does not publish it in time, is replaced too. Its
// successor publishes the change, and announces how far the mailbox has advanced.
//
// A leader that resigns tells the nodes that rely on it to claim the mailbox again. The home tells a
// replaced leader the same. After a change of the cluster's nodes all leaders repeat their claims,
// because homes may have moved or restarted.
package election
