// Package contract declares all that imapserver asks of a store for an account on a backend, beyond
// mailstore.Store. The released interfaces in mailstore.Traits cannot grow, so this package extends
// them:
//
//	Traits.Remote   Mailboxes   opens mailboxes, and finds their changes
//	Traits.Remote   Batcher     sends several commands together
//	Traits.Relay    Messages    reads, sorts and threads messages; FETCH gets an Answer
//	Traits.Passer   Passer      runs other commands, and watches mailboxes for NOTIFY
//
// Package internal/proxy/upstream implements all methods, and the compiler checks that. The store
// of another program may lack some: adapter.go has the fallback of each.
//
// # SELECT
//
// remoteMailboxes.tryOpen (imapserver/account_remote.go) takes these steps:
//
//  1. BeginSelect returns the context that connects the next steps. It sends nothing.
//  2. Known looks for the mailbox in this node's memory.
//  3. If the mailbox is unknown or has no mod-sequences, Find sends SELECT or EXAMINE. Without
//     mod-sequences, Poll also lets the mailbox's watcher look for changes.
//  4. A tracker opens the mailbox under its TrackedID, and reads it from the mailstore.Store. The store
//     uses the answer of step 3, or sends the SELECT now.
//  5. FirstUnseen and Answer return UNSEEN, PERMANENTFLAGS and READ-ONLY from the backend's answer.
//
// The first questions about the messages go with the command (internal/proxy/upstream/opening.go and
// mirroropening.go). For a mailbox that is new to the node, a backend with QRESYNC gets:
//
//	SELECT "INBOX"
//	UID SEARCH RETURN (ALL) ALL
//
// If the node still has the list of messages, it gets:
//
//	SELECT "INBOX" (QRESYNC (798361555 10))
//
// internal/proxy/proxysim/testdata/commands.txt has such lists for other commands and backends.
package contract
