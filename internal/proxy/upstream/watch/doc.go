// Package watch has the interface [Peers], by which a store for backends reaches other nodes.
//
// It also has [Table], the election of release 0.5.0 and earlier, which Starling no longer uses
// (docs/internals/design/cluster.md#publishers). A Table elects the leader of each mailbox of a
// backend: the node that watches the mailbox there for the whole cluster.
//
// Each node announces the mailboxes whose changes its sessions need, and whether it is able to
// watch them there ([Table.Watch], [Table.Able]). Rendezvous hashing picks the leader among the
// able nodes. So nodes with the same knowledge agree, and if a node joins or leaves, only its own
// mailboxes change leaders. Nodes neither vote nor wait: a node that elects itself is the leader.
// Two leaders at a time are harmless. Only a mailbox without a leader is a problem, and must get
// one soon.
//
// If no node is able, nodes whose last failure is older than [Options.Retry] are preferred, so that
// all nodes try in turn.
//
// # Requests between nodes
//
// A node sends its whole list to each other node, and then only changes. The requests are numbered,
// and each one waits for the answer to the previous one. If there are no changes, the node sends an
// empty request every third of [Options.Takeover], because the answer is a sign of life. Each
// request contains the current state of all mailboxes that changed since the last answered request.
// So if an answer is missing, it does not matter whether the request was applied. A node that lacks
// an earlier request gets the whole list again. Each node keeps the lists of the others in memory
// until they leave the cluster.
//
// # Nodes that take part in elections
//
// Node A sees node B if A has the complete list of B, and has received a request and an answer from
// B within the last Takeover. Only seen nodes take part in elections. So a node that hangs or is
// cut off drops out after a Takeover. A node with a broken stream drops out immediately.
//
// If some nodes cannot reach each other, they see different nodes. A node may then rely on a leader
// that relies on a third node. Therefore nodes also exchange their views, the names of the nodes
// that they see. A node is the leader of a mailbox if it wins the election in its own view, or in
// the view of another node that it sees and that watches the mailbox.
package watch
