package mailstore

import (
	"context"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A Cursor is a position in a feed. Only the store understands its format. After a restore from
// a backup, the store refuses the cursors from before the restore.
type Cursor string

// A Feed is the store's log of events. The store writes each event to the feed in the transaction
// of the change, and keeps it for a configured time.
type Feed interface {
	// FeedEnd returns the cursor after the last committed event.
	FeedEnd(ctx context.Context) (Cursor, error)

	// ReadFeed returns up to limit events committed after the cursor, and the cursor after these
	// events. The events of one mailbox are in the order of its changes. A caller that continues
	// from the returned cursor misses no event and gets none twice. The returned cursor may be a
	// new one even if there are no events. The error is of kind NonExistent if the feed no longer
	// has all events after the cursor, or if the cursor is of another feed.
	//
	// If the error is of another kind, ReadFeed may still return events, and the caller must handle
	// them. They are changes on backends, which are in no feed.
	ReadFeed(ctx context.Context, after Cursor, limit int) ([]mailbox.Event, Cursor, error)
}

// Groups record how far each durable group has handled the feed. A durable group
// is a named listener of the whole cluster: one node at a time, the holder of the group's lease,
// handles its events. The database's clock decides when a lease ends.
//
// The feed keeps the events that a group has not handled yet, up to a configured age. If such
// events become older, the store deletes them and sets the group's Rebuild. It also sets Rebuild
// after a restore from a backup, because the group may have handled events that are lost.
type Groups interface {
	Feed

	// LeaseGroup gives the lease of a group to holder until ttl has passed, or renews it. holder
	// names one process: a restarted node uses a new name. If the group does not exist yet,
	// LeaseGroup creates it with Rebuild set; its first events are those after the current end of
	// the feed. The result is nil while another holder has the lease, or while the group is paused.
	LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (*Lease, error)

	// AdvanceGroup records the progress of the lease's holder in one transaction. The error is of
	// kind InUse if the lease has passed to another holder or was released, or if the group was
	// removed. The error is of kind Limit if the group would have too many dead letters. Then the
	// holder must try again until an operator has redelivered or deleted some of them.
	AdvanceGroup(ctx context.Context, l *Lease, p Progress) error

	// ReleaseGroup ends a lease, so that another node can get it immediately. If another holder
	// already has the lease, ReleaseGroup does nothing.
	ReleaseGroup(ctx context.Context, l *Lease) error

	// GroupList returns all groups, sorted by name.
	GroupList(ctx context.Context) ([]Group, error)

	// ChangeGroup changes a group, or returns an error of kind NonExistent.
	ChangeGroup(ctx context.Context, name string, c GroupChange) error

	// RemoveGroup removes a group with its dead letters, or returns an error of kind NonExistent.
	// If a node still serves the group, the node creates it again.
	RemoveGroup(ctx context.Context, name string) error

	// DeadLetters returns up to limit dead letters with IDs above afterID, in ascending order of
	// ID. An empty group stands for all groups.
	DeadLetters(ctx context.Context, group string, afterID int64, limit int) ([]DeadLetter, error)

	// RedeliverDead asks the holder of a group to handle the dead letter with this ID again.
	// RemoveDead removes the dead letter. If id is 0, both methods apply to all dead letters of the
	// group. An empty group stands for all groups. They return the number of dead letters
	// concerned, which may be 0.
	RedeliverDead(ctx context.Context, group string, id int64) (int, error)
	RemoveDead(ctx context.Context, group string, id int64) (int, error)
}

// A Lease allows its holder to handle the events of a group.
type Lease struct {
	Group  string
	Holder string
	// Fence is a number that is higher than in every earlier lease of the group. Systems that a
	// listener writes to can refuse requests with a lower number than the highest so far.
	Fence int64
	// Cursor is the position after the last handled event.
	Cursor Cursor
	// Rebuild means that the group is new or has missed events. Its listener must first get a new
	// cursor from FeedEnd, then read the current state from the store, and then handle the events
	// after that cursor.
	Rebuild bool
	// Redeliver means that RedeliverDead has marked dead letters of the group as Due. The holder
	// must read them with DeadLetters, and handle them.
	Redeliver bool
}

// Progress is the work that a holder has done. Zero fields change nothing.
type Progress struct {
	// All events before Cursor have been handled, or are dead letters. If ReadFeed returns a new
	// cursor without events, the holder records this cursor too.
	Cursor   Cursor
	Rebuilt  bool         // clears Rebuild
	Dead     []DeadLetter // new dead letters (ID 0), or known ones that failed again
	Resolved []int64      // IDs of dead letters that have been handled now
}

// A DeadLetter is an event that a group could not handle.
type DeadLetter struct {
	ID       int64
	Group    string
	At       time.Time // of the last attempt
	Event    mailbox.Event
	Attempts int    // total number, including redeliveries
	Error    string // of the last attempt
	Due      bool   // to be handled again
}

// A Group is the state of a durable group.
type Group struct {
	Name    string
	Paused  bool
	Rebuild bool
	// Holder has the lease until the time Until. If Holder is empty, no node serves the group.
	Holder string
	Until  time.Time
	Behind int64     // events in the feed that are not handled yet; may be an estimate above 100,000
	Since  time.Time // time of the oldest of these events; zero: there are none
	Dead   int64     // dead letters
}

// A GroupChange changes a Group. Nil fields change nothing.
type GroupChange struct {
	Paused *bool
	// Rebuild sets or clears Group.Rebuild. If it is cleared, the group continues with the events
	// that the feed still has.
	Rebuild *bool
}

// A GroupSource is a database with a feed and the groups that read this feed. Each event is in one
// source only. After an account has moved to another database, its new events are in the feed of
// that database. A group may handle them before the account's last events in the old feed, and then
// sees a gap between the ModSeqs (Change.Prev).
type GroupSource struct {
	Name string // of the shard; empty if there is only one database
	Groups
}

// An IdentifiedDatabase is the Groups of a database that all nodes must share. An embedded store is none.
type IdentifiedDatabase interface {
	Identity(context.Context) (string, error)
}

// A MissingShardLister is a source of groups that knows the shards which the configuration lacks.
type MissingShardLister interface {
	MissingShards() []string
}
