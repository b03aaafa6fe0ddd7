// Package imapserver speaks IMAP4rev1 (RFC 3501), IMAP4rev2 (RFC 9051) and their extensions with
// clients. A [Server] accepts connections. A client is the part of a connection that both proxy modes
// have: socket, login, record and end. A conn interprets its commands, and a relay passes them on. An
// account is the mail of its login, in the store or on a backend; a session is its selected mailbox.
// Package imapwire has the grammar, package park manages the connections that wait for input, and
// package stream has the layers of a client's byte stream.
//
// Read these files first:
//
//	client.go       a client's fields, by the goroutines that may use them; client_*.go has its other methods
//	conn.go         a connection's loop: it runs commands, reports changes, and parks
//	command.go      the table of commands, and the steps that all of them take
//	confirm.go      when a session asks the store whether its login and rights still hold
//	session.go      the selected mailbox, and the responses for its changes
//	idle.go         IDLE, and who subscribes to the event bus
//	unsolicited.go  notifications between commands
//
// At any moment one goroutine owns a client and its conn, or none while it is parked. Only the owner
// touches them, unless a field says otherwise, so the fields need no lock. In a running relay, the
// owner is the direction that holds its lock.
//
// A family of commands that needs only a part of a conn has a receiver of its own, such as searcher or
// quotaCommands. Its fields name all that it uses, and the interface in its field client names the
// methods of conn that it calls. A method of conn makes the receiver. It is valid for one command or
// one round of notifications, so it takes no memory in a parked connection.
package imapserver
