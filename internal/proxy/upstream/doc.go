// Package upstream is a store for mailboxes that other IMAP servers keep
// (docs/internals/design/connections.md#rules).
//
// A [Store] opens a user's account at the first login and closes it after the last logout. The
// clients with one credential have a session, with its own connections, mailboxes and watchers.
// Sessions tell each other only that a mailbox has changed, and each asks the server itself.
//
// The changes of a mailbox get their mod-sequences in one of two ways. If the server has QRESYNC,
// its own mod-sequences are used, and [Box.Delta] turns its answers into Changes. Otherwise the
// mailbox's watcher numbers the changes. For this it keeps a mirror, which is a copy of the UIDs and
// flags (package internal/proxy/mirror).
//
// # Files
//
// Begin with store.go, account.go and session.go. Then follow a command from remote.go, and a change from
// watcher.go to publish.go.
//
// The state:
//
//	store.go, server.go             the Store and its backends
//	backends.go                     questions about all backends
//	account.go, session.go, box.go  an account, one credential's view of it, and a mailbox there
//	names.go, nameid.go             names and IDs
//	features.go, fault.go           a backend's capabilities and errors
//	outage.go                       the errors at which a direct connection would break
//	unstableuids.go                 the workarounds for Courier
//	cache.go                        answers that stay right
//
// Logins:
//
//	login*.go              on the route that the caller has found
//	place.go, affinity.go  the server of a user
//	evict.go               ends the clients that must leave it
//	relocation*.go         takes idle clients to another server of a pool
//	generation.go          keeps the caches of those servers apart
//	relaymode*.go          clients with a connection of their own
//
// The commands of clients:
//
//	remote.go                          mailstore.Backend, which the IMAP server calls
//	clientselect.go, opening.go        SELECT and EXAMINE
//	rights.go                          the rights that their answers show
//	list.go, mailboxes.go, quota.go    LIST, STATUS and GETQUOTAROOT
//	statusbatch.go                     several STATUS at once
//	mailboxchanges.go, rename.go       CREATE, DELETE, SUBSCRIBE and RENAME
//	lostanswer.go                      their events if the outcome is unknown
//	fetch*.go, selection.go            FETCH
//	searcher.go, sort.go, thread.go    SEARCH, SORT and THREAD
//	append.go, messages.go, spool.go   APPEND and REPLACE
//	storeflags.go, storeeffects.go     STORE
//	expunge.go                         EXPUNGE and CLOSE
//	transfer*.go, destination.go       COPY and MOVE
//	passon.go                          all other commands
//	write.go, writer.go, sidewrite.go  the connection and the retries of a write
//	stayopen.go                        keeps the client's mailbox selected
//	effect.go, appended.go, resync.go  the Change of a write
//
// Finding changes:
//
//	watch.go, lastresync.go             when the watcher of a mailbox starts and stops
//	watcher*.go, alarm.go, backlog.go   this watcher; watcherplan.go decides on each step
//	accountwatcher.go, watchaccount.go  mailboxes without IDLE
//	accountnotify.go, accountpoll.go    NOTIFY and polls for these
//	native*.go, delta.go                backends with QRESYNC
//	mirror*.go                          backends without it
//	unlisted.go                         messages that FETCH omits
//	peek*.go                            reads new mail without a client
//
// Reporting changes:
//
//	publish.go                           events for trackers and webhooks
//	publisher.go, counts.go, eventid.go  the one session that reports to webhooks
//	hint.go, writehint.go                hints after deliveries, and after writes
//	noderequest.go                       requests of other nodes
//
// usage.go, userstate.go and watchstate.go describe accounts for administrators.
package upstream
