// Package imapserver speaks IMAP4rev1 (RFC 3501), IMAP4rev2 (RFC 9051) and their extensions with
// clients. A [Server] accepts connections; a conn is one client's connection; an account is the mail
// of its login, in the store or on a backend; a session is its selected mailbox. Package wire has
// the grammar, package park manages the connections that wait for input, and package stream has the
// layers of a client's byte stream.
//
// At any moment one goroutine owns a connection, or none while it is parked. Only the owner touches
// a conn, unless a field says otherwise, so the fields need no lock.
//
// A family of commands that needs only a part of a conn has a receiver of its own, such as searcher or
// quotaCommands. Its fields name all that it uses, and the interface in its field client names the
// methods of conn that it calls. A method of conn makes the receiver. It is valid for one command or
// one round of notifications, so it takes no memory in a parked connection.
//
// # Files
//
//   - The server: server.go, options.go, policy.go, accept.go, connections*.go, userchanges.go.
//   - A connection: conn.go, conn_buffers.go, command.go (the table of commands), respond.go,
//     progress.go, capability.go, starttls_compress.go.
//   - Logins: login.go, credential.go, aliases.go, bridged.go, filter.go, stack.go.
//   - The store or a backend: account*.go, spans.go, passon.go, labels.go. Package
//     internal/proxy/contract describes the calls for a backend.
//   - Pipelined commands for a backend: batch*.go, lookahead.go.
//   - Relay mode: relay*.go.
//   - Mailboxes: mailboxes.go, list.go, status.go.
//   - The selected mailbox: select.go, resync.go, session.go, catchup.go.
//   - Reading messages: fetch*.go, readahead.go, url.go, urlauth.go.
//   - Changing messages: append.go, catenate.go, store.go, copy.go, expunge.go.
//   - SEARCH: search*.go (searchCommands, searcher), sift.go, find.go.
//   - SORT and THREAD: sort*.go (sorter), thread_remote.go.
//   - Updated search results: context*.go (contextUpdater).
//   - Notifications: idle.go, listen.go, notify*.go (notifier, follower, reporter), applepush.go.
//   - Shared mailboxes: acl*.go (access, aclCommands), seen.go, post.go.
//   - QUOTA and METADATA: quota.go (quotaCommands), metadata.go (metadataCommands).
//   - Diagnosis: log.go, stats.go, stages.go, trace.go, refusals.go, badcommands.go.
package imapserver
