// Package connpool shares connections to IMAP servers among the clients of each credential
// (docs/internals/design/connections.md#credentials). Package scheduler makes the decisions, and
// this one does the I/O.
//
// A [Server] is one backend. [Server.Login] lets it verify a client, and returns the user's
// [Account]. The connection of that login stays open, and belongs to the client's [Credential].
// A [Session] leases the connections of one credential, and never those of another.
//
// Commands, resyncs and watchers take turns on the same connections. A watcher holds its lease until
// it is preempted, and then asks for one again. A connection that nobody needs waits in IDLE.
package connpool
