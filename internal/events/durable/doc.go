// Package durable runs durable groups: named listeners that miss no event.
//
// The bus of package eventbus is fast but does not remember events. A durable group therefore reads
// the store's feed, which has every committed event. The group uses the bus only to learn
// immediately that there are new events. In the whole cluster, one node at a time handles the
// events of a group: the holder of its lease in the store. A store of several databases has one
// lease of the group for each database.
//
// The promises, each with the subtest of durabletest that shows it:
//
//   - Each event is handled by each group on one node while nothing fails ("OneNode"), and at least
//     once when something does ("HolderKilled").
//   - The events of a mailbox are handled in their order, one call at a time. Events of different
//     mailboxes are handled in parallel ("Order", "Parallel").
//   - Groups are independent, and two listeners with one group name are refused
//     ("GroupsIndependent", "SameNameRefused").
//   - An event that fails is tried again with growing pauses, and becomes a dead letter after the
//     last attempt ("Retried", "DeadLetter"). Meanwhile its mailbox waits, and the events of other
//     mailboxes are handled ("OthersGoOn"). Other events of the same batch do not become dead
//     letters ("Neighbours").
//   - Dead letters are delivered again on request ("Redelivery").
//   - A new group, and a group that has missed events, is rebuilt before it gets events
//     ("Rebuild").
//   - A node that loses the lease ends the contexts of its handlers and records nothing more
//     ("LeaseLost"). A node that stops hands over its groups immediately ("HandOver").
package durable
