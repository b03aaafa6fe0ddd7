// Package ask lists the requests that nodes send each other (cluster.Node.Ask). The first byte of a
// request is its kind. Nodes of different versions work together, so a kind never changes its byte
// or its meaning. clusterStage.answer in internal/node passes each kind to the package that answers it.
package ask

// Requests about the mailboxes of upstreams, for package mailstore/upstream.
const (
	Watched  = 0x01 // here are the mailboxes that I watch or lead (package watch)
	Resync   = 0x10 // resync a mailbox that you lead
	Compare  = 0x11 // report your progress in mailboxes that you lead
	Publish  = 0x12 // publish the effect of my client's command, in a mailbox that you lead
	Verify   = 0x13 // verify your credentials for accounts that I use
	Poll     = 0x14 // send NOOP in a mailbox that you lead, and report your progress
	Hint     = 0x15 // these users may have new mail: check their mailboxes that you watch
	Snapshot = 0x20 // send all messages of a mailbox whose changes you number
	Changes  = 0x21 // send its changes since a mod-sequence
	Page     = 0x22 // send the flags of some of its messages
)

// Requests about the servers of users, for package internal/director.
const (
	Votes        = 'v' // consent to these servers of users, or release them
	VotesOnTerms = 'V' // the same, with the lease and the voters that I assume
	Decisions    = 'f' // send the decisions of administrators, if their digest differs from mine
	Decision     = 'F' // here is a new decision
	Status       = 'S' // here is my view of voters and servers
)

// Clients asks for the connections of users, and the state of a node, for package internal/node.
const Clients = 's'

// Logins tells and asks about recent logins, for package internal/logins.
const Logins = 'l'

// Trace starts, polls and ends a protocol trace, for package internal/tracing.
const Trace = 't'
