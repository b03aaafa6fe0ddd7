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
// Programs written for a release keep compiling with later ones. The few exceptions are in
// scripts/api-exceptions.txt.
//
// # Parts of imapd
//
// All packages that this page does not list, such as imapserver, mailstore, lmtp and admin, are parts
// of imapd. Their released names keep compiling too, but new programs should not build on them:
// some of their options have internal types, which only imapd can provide.
//
// # Packages without a promise
//
// These can change or disappear in any release:
//
//   - latency, seldom and internal/mailstore/memory;
//   - bench, e2e and internal, with all packages below them;
//   - test helpers, whose names end in "test", such as internal/mailstore/storetest.
package starling
