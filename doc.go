// Package starling has no code. It says which packages of Starling, an IMAP proxy and server, are
// meant for other Go programs. The program itself is cmd/imapd.
//
// # Packages for programs
//
// To run a node with your own event listeners, start with examples/node. It needs three packages:
//
//   - [github.com/starling-mail/starling/server] runs a node from a configuration file.
//   - [github.com/starling-mail/starling/eventbus] delivers events to listeners.
//   - [github.com/starling-mail/starling/mailbox] has the events, IDs, flags and kinds of errors.
//
// The last two also work without a node, and so do these:
//
//   - [github.com/starling-mail/starling/msn] keeps the message sequence numbers of IMAP clients.
//   - [github.com/starling-mail/starling/cluster] connects the event buses of several processes.
//   - [github.com/starling-mail/starling/quota] parses limits, and formats reports and warnings.
//     It does not enforce limits.
//
// Programs that use these six packages as the manual shows keep compiling with later releases. So do
// those that choose a codec for a cluster from [github.com/starling-mail/starling/eventbus/codec].
//
// # Parts of imapd
//
// All other packages, also imapserver, can change or disappear in any release.
// docs/internals/architecture.md describes them.
package starling
