// Package server runs a Starling node in a Go program, with the program's own event listeners. The
// node is an ordinary member of its cluster, and the commands of imapd reach it with the same
// configuration file. docs/guides/event-system.md shows how to build such a program, and lists the
// events that are published.
//
// # Scopes
//
// The scope of a listener selects its events:
//
//   - [eventbus.Mailbox] receives the events of one mailbox from all nodes, also after a rename.
//   - [eventbus.Account] receives the events of one account from all nodes.
//   - [eventbus.Local] receives the events that are published on this node.
//   - [eventbus.Cluster] receives all events from all nodes.
//   - [eventbus.AllAccounts] receives the same as Cluster, without changes and deliveries.
//
// To handle each event once, run Cluster on one node, or Local on all of them.
//
// With cluster.mode = "interest", each scope receives the same events, once the other nodes know of
// the registration. [eventbus.Registration.Announced] returns a channel to wait for that. A Cluster
// listener makes its node receive everything, as in broadcast mode.
//
// # Events
//
// In a [mailbox.Event], Change.Flags has the new flags, and Delivery has the ID, time and size of a
// delivery. If Change.Truncated is set, the mailbox may have changed, but no UIDs are listed: there
// were too many, or a proxy has just begun to follow the mailbox.
//
// Changes from different nodes can arrive out of order, even on streams, so compare their ModSeq.
//
// # Lost events
//
// Read the initial state by IMAP, and again after the listener's Lost is called. No listener gets
// the events from the time in which its node was stopped.
//
// With the built-in store, a running node reads missed events from the database. Between proxies,
// events are not repeated. After a gap in a stream, or another node's restart, a listener gets its
// queued events and then Lost. On gossip alone it is not told. The scope Local does not depend on
// the network.
//
// # On a proxy
//
// A listener opens no mailbox, so it gets changes only while a client has the mailbox open. Mail
// for an open mailbox appears both as a delivery and as a change. Two nodes may report the same
// change, as for webhooks (docs/reference/webhooks.md#guarantees). Give this node the same webhooks
// as the others.
//
// The scopes differ as follows:
//
//   - Mailbox receives the events of the mailbox that has the given name. It gets no deliveries,
//     and so nothing in relay mode.
//   - Account and Cluster receive deliveries too.
//   - Local receives this node's deliveries, and the changes of the open mailboxes that this node
//     is elected to report.
//   - Account and Mailbox mean the user's present backend, and logins in lower case. To follow
//     users through a migration, or logins such as "Alice", use Cluster and compare the result of
//     [Node.Names].
//
// While the program is in the cluster, all nodes ask the backend for the Counts of each change, as
// for a webhook. Counts has the figures that the backend's STATUS offers: Size needs STATUS=SIZE,
// and Deleted and DeletedSize can be 0 for unknown.
package server
