// Package nodemsg lists and reads the requests that nodes send each other (cluster.Node.Ask). The
// first byte of a request is its kind, and the package that answers a kind defines its fields.
// clusterStage.answer in internal/node passes each kind to that package.
//
// Nodes of different versions work together, so a kind never changes its byte or its meaning. These
// bytes are retired, and must not be reused: 0x01, 0x10 to 0x12, 0x14, 0x15, 0x20 to 0x22, 'f' and 'v'.
package nodemsg

// Requests about the mailboxes of backends, for package internal/proxy/upstream.
const (
	Publishers = 0x03 // claims and checks for the publishers of mailboxes (package election)
	Verify     = 0x13 // close a connection of this account: the backend allows no more
)

// Requests about the servers of users, for package internal/proxy/director.
const (
	Votes    = 'V' // consent to these servers of users, or release them
	Decision = 'F' // here is a new decision
	Compare  = 'p' // send the decisions and the placements that differ from mine
	Changes  = 'P' // here are new decisions and placements
	Status   = 'S' // here is my view of voters and servers
)

// Clients asks for the connections of users, and the state of a node, for package internal/node.
const Clients = 's'

// ConsoleLogout ends the console logins of a user that are not in the store, for package internal/node.
const ConsoleLogout = 'o'

// Backends asks which backends a node cannot use, for package internal/node.
const Backends = 'b'

// Store asks whether a node can use the store, for package internal/node.
const Store = 'd'

// Migration checks, pauses and resumes a user who is being migrated, for package internal/node.
const Migration = 'm'

// ForgetSearches clears a node's cache of search results, for package internal/node.
const ForgetSearches = 'i'

// Logins tells and asks about recent logins, for package internal/auth/sharedlogins.
const Logins = 'l'

// Trace starts, polls and ends a protocol trace, for package internal/telemetry/tracing.
const Trace = 't'
