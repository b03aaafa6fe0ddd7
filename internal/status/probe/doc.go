// Package probe is a canary for IMAP servers that show the same mail: it logs in on several of them
// as an ordinary client, changes a mailbox on one server, and measures how soon another server
// reports the change. It works with any IMAP4rev1 server.
//
// The client is go-imap v1 with go-imap-idle, as in many programs. The probe avoids the convenience
// methods of go-imap for three reasons. The client's channel of updates blocks the whole client
// unless it is read. The state of the selected mailbox cannot be read without a race. And if a
// server goes away before it requests a literal, the client waits for ever. So each command runs
// through Client.Execute with a handler that sees all responses meanwhile.
package probe
