package mailstore

import (
	"context"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// Operation is the part of a store for administrators and monitoring.
type Operation interface {
	Inventory
	Backuper

	// Check verifies counts, structures and quotas, and that bodies and messages match. It calls
	// report for each fault. It may run while the store serves clients.
	Check(ctx context.Context, o CheckOptions, report func(Finding)) error

	// MoveAccount moves an account to another shard (a database of the store) while it is in use, and
	// verifies the copy. Clients notice no change, except that writers wait once, for a bounded time. An
	// interrupted move continues when MoveAccount is called again; until then the account stays usable.
	// The error is of kind Cannot if there is no such shard, and of kind InUse if another process has
	// taken over the move.
	MoveAccount(ctx context.Context, account mailbox.AccountID, to string, report func(MoveReport)) error

	// ShardOf returns the name of the shard that keeps an account, or an error of kind NonExistent.
	ShardOf(ctx context.Context, account mailbox.AccountID) (string, error)

	// SettleUsers completes additions, restores and renamings of users that were interrupted after their
	// commit, which frees former names. Only a store with shards has such work, and then reads all users.
	SettleUsers(ctx context.Context) error

	// SettleUser is SettleUsers for the user who has this name or alias, or had it before the interruption.
	SettleUser(ctx context.Context, name string) error

	// FinishRemoval completes an interrupted removal of a user with this name, which frees the name. Only a
	// store with shards has such work.
	FinishRemoval(ctx context.Context, name string) error

	// Erase removes the text of deleted mail from the store's files now, and not in the background.
	// It describes what remains.
	Erase(ctx context.Context) (remains []string, err error)

	// ResumeCleanup lets a cleanup continue that has stopped itself.
	ResumeCleanup(ctx context.Context) error

	// Format returns the format of large messages. If to is not 0, it first changes the format.
	Format(ctx context.Context, to int) (int, error)

	// Stats counts the work of the store.
	Stats() Stats

	// Trouble describes a partial failure of a store that is ready, such as "mail cannot be stored:
	// no space left on the disk". The text is empty if everything works.
	// Trouble returns immediately.
	Trouble() string
}

// A Finding is a fault in a store.
type Finding struct {
	What     string // one line that names the fault and its place
	Repaired bool   `json:"Mended"` // by the check; the name is that of released control sockets
	Lost     bool   // mail is lost or damaged; other faults are wrong counts and leftover data
}

// CheckOptions control a check.
type CheckOptions struct {
	// Repair makes Check correct wrong counts and remove data that belongs to no message. A store
	// that cannot repair returns an error of kind Cannot.
	Repair bool
	// Deep makes Check read every body and compare its hash. Some stores always do this.
	Deep bool
}

// A Backuper backs up a store while it is in use.
type Backuper interface {
	// BackUp adds a backup to a directory, which is created if necessary. It writes only data that the
	// directory does not have yet. Then it deletes the oldest backups of the directory until at most keep
	// are left. On a full disk it deletes them first, but never the newest. Otherwise an interrupted
	// BackUp leaves the earlier backups intact.
	//
	// The error is of kind AlreadyExists if the directory has something else than earlier backups of
	// this store, Corrupt if the store's database is damaged, and InUse if another process uses the
	// directory. If the result is not zero, the backup is complete in spite of an error.
	BackUp(ctx context.Context, folder string, keep int) (Backup, error)

	// BackupState describes the last complete backup.
	BackupState() BackupState

	// BackupChecked records that the backups in a directory were verified. It ignores other directories
	// than the one with the last backup.
	BackupChecked(folder string, damaged bool) error
}

// A Backup is the outcome of BackUp.
type Backup struct {
	Time    time.Time `json:"time"`    // the backup has the state of the store at this time
	Size    int64     `json:"size"`    // bytes of the database
	Written int64     `json:"written"` // bytes that the directory did not have yet: of the database, and of large messages
	Kept    int       `json:"kept"`    // backups in the directory
	Missing int       `json:"missing"` // messages that are missing, unreadable or damaged in the store
	// Lost names the Missing messages, and mailboxes without a user or name. It is nil if there are none.
	Lost *Damage `json:"lost,omitempty"`
	// Damaged means that earlier backups in the directory are damaged.
	Damaged bool `json:"damaged,omitempty"`
	// Vanished, unless empty, describes the earlier backups that the directory lacks, and the remedy.
	Vanished string `json:"vanished,omitempty"`
}

// A BackupState describes the last complete backup of a store.
type BackupState struct {
	Folder  string    `json:"folder"` // empty: there was none
	Time    time.Time `json:"time"`
	Damaged bool      `json:"damaged"` // the last verification of the directory, or a backup after it, has found damage
	// Vanished is that of the Backup, until a verification finds no fault.
	Vanished string `json:"vanished,omitempty"`
}

// A BackupPoint is one of the backups in a directory.
type BackupPoint struct {
	Time time.Time `json:"time"`
	Size int64     `json:"size"` // bytes of the database
}

// A MoveReport is the progress of moving an account. The last report has Done set.
type MoveReport struct {
	Mailbox string        // being copied now
	Total   int64         // bytes of the account's messages, set once at the start of each attempt
	Bytes   int64         // copied since the previous report
	Done    bool          // the account is on its new shard
	Paused  time.Duration // how long writers had to wait at the end; 0 if the account was already on that shard
	// Damaged names a message that is missing or damaged, and its fault. It is moved as it is.
	Damaged string `json:",omitempty"`
}
