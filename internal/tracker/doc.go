// Package tracker follows the mailboxes that clients of this node have selected.
//
// A [Set] has one tracker for each such mailbox. On this node, the tracker is the mailbox's only
// bus listener. It owns the Index of live UIDs, the ModSeq up to which it knows all changes, and
// the Views. A [View] belongs to one session. Commands use it to resolve sequence numbers, and
// [View.Flush] returns the changes that the client must be told.
//
// The bus may lose, repeat and reorder events. A tracker applies a Change only if it knows all
// changes before it. If one is missing, it waits a moment and then asks the store. So clients may
// learn of changes late, but never wrongly.
//
// Locks: each tracker has one mutex, which guards its own state and its Views. Set.mu guards the
// map of trackers. Neither is held while the store is read or a Watcher is called. A tracker's
// mutex may be locked while Set.mu is held, but not the other way round.
package tracker
