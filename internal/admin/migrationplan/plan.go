// Package migrationplan has the messages between the command "imapd migrate" and the running server.
package migrationplan

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/proxy/placement"
)

// A Coordinator carries out the parts of migrations that concern all nodes.
type Coordinator interface {
	// Begin reserves a user on all nodes, and calls report once. The reservation lasts until ctx ends,
	// or until Begin returns an error. Then the user is resumed.
	Begin(ctx context.Context, r Request, report func(Plan)) error
	// Continue takes a step for a reserved user.
	Continue(ctx context.Context, s Step) error
	// Drop lets the configuration decide on users again. Unless confirmed is set, it leaves out users
	// who would then miss mail. For such a user it gives up an unfinished migration, and keeps the record.
	Drop(ctx context.Context, users []string, confirmed bool) (Dropped, error)
	// Override gives a user a backend, a server or the built-in store, even if this hides mail.
	Override(ctx context.Context, user, to string) (unanswered []string, err error)
	// Records returns the records of these users, or else of all, sorted by user.
	Records(ctx context.Context, users []string) ([]Record, error)
	// CountRecords counts all records.
	CountRecords(ctx context.Context) (RecordCount, error)
	// ReadNotes applies the built-in store's notes about migrated users, after a user was restored.
	ReadNotes(ctx context.Context) error
}

// MaxDrop is the highest number of users in one call of Coordinator.Drop.
const MaxDrop = 2000

// Dropped is the result of Coordinator.Drop.
type Dropped struct {
	// Refused has the reason for each user who was left out.
	Refused map[string]string `json:"refused,omitempty"`
	// GivenUp has the users whose migrations were given up, with the places at which their records keep them.
	GivenUp map[string]string `json:"given_up,omitempty"`
	// Unanswered are the nodes that learn of the change when they are connected again.
	Unanswered []string `json:"unanswered,omitempty"`
}

// A Request asks for the migration of one user.
type Request struct {
	User string `json:"user" log:"user"`
	// To is placement.LocalName, a backend, or a server of a backend as UPSTREAM/ADDRESS.
	To string `json:"to" log:"server"`
	// DryRun forbids the creation of the user's account in the built-in store.
	DryRun bool `json:"dry_run,omitempty"`
	// ReportRefusal asks for Plan.Refusal in place of an error, once the source is known.
	ReportRefusal bool `json:"report_refusal,omitempty"`
}

// A Plan describes the two sides of a migration.
type Plan struct {
	ID     string         `json:"id"`
	User   string         `json:"user"` // the normalised name of the account's user
	Source placement.Side `json:"source"`
	Target placement.Side `json:"target"`
	// Arrived means that the target serves the user already. If a migration has brought the user there,
	// Source is its source, unless that is retired. Switched is its time, if the record still tells it.
	Arrived  bool      `json:"arrived,omitempty"`
	Switched time.Time `json:"switched,omitzero"`
	// WasMigrated means that a record shows the migration of a user who has arrived.
	WasMigrated bool `json:"was_migrated,omitempty"`
	// Claimed means that an earlier run has found the target unused, and has begun to copy.
	Claimed bool `json:"claimed,omitempty"`
	// Inherited means that the earlier run was one of release 0.7.0.
	Inherited bool `json:"inherited,omitempty"`
	// HasRecord means that a record keeps the user at the source already.
	HasRecord bool `json:"has_record,omitempty"`
	// Refusal is the reason why the user cannot be migrated. The only possible step is then Refuse.
	// With Arrived, it is the reason why the source cannot be reached.
	Refusal  string   `json:"refusal,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Shared describes the mailboxes that a source in the built-in store shares with other accounts.
	Shared []string `json:"shared,omitempty"`
}

// A Step continues a migration.
type Step struct {
	User   string `json:"user"`
	ID     string `json:"id"` // of the Plan
	Action string `json:"action"`

	// For Pause.
	Limit time.Duration `json:"limit,omitempty"`
	Agent string        `json:"agent,omitempty"` // may still log in for the user
}

// The actions of steps, in their order.
const (
	// Refuse keeps the user at the source, without a claim on the target. No step can follow.
	Refuse = "refuse"
	// Claim records that the target's mail will be a copy.
	Claim = "claim"
	// Pause returns when no node can change the user's mail any more, until Step.Limit has passed.
	Pause = "pause"
	// Switch gives the user to the target, if the pause has lasted on all nodes. It ends the pause in
	// any case.
	Switch = "switch"
)

// Split describes a mailbox of the user on which others have rights.
func Split(mailbox, others string) string {
	return mailbox + ": shared with " + others + ", who will keep the old copy: remove the rights there, and give them at the target"
}

// Lost describes a shared or public mailbox that the target does not offer.
func Lost(mailbox string) string {
	return mailbox + ": belongs to others and stays at the source, so the user will not see it"
}
