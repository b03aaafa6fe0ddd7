package mailstore

import (
	"context"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An Info describes one mailbox. If ID is zero, Name is a subscribed name without a mailbox, or
// NoSelect is set.
type Info struct {
	ID          mailbox.ID
	Account     mailbox.AccountID
	Name        string
	UIDValidity uint32
	Subscribed  bool
	SpecialUse  []imap.MailboxAttr // RFC 6154, such as \Sent
	ModSeq      mailbox.ModSeq     // HIGHESTMODSEQ, at least 1
	Counts      mailbox.Counts
	RecentFrom  imap.UID // messages from this UID on are recent, and no client has claimed them (RFC 3501 §2.3.2)
	// NoModSeqs marks a mailbox without ModSeqs in an account whose other mailboxes have them (RFC
	// 7162 §3.1.2.2). Only Lookup and List set it.
	NoModSeqs bool
	// NoSelect marks a name that exists on a backend, but can hold only other mailboxes (\Noselect,
	// RFC 9051 §7.3.1).
	NoSelect bool
	// PrivateSeen marks a mailbox in which each guest has a private \Seen (see the interface
	// PrivateSeen). Counts.Unseen is then the figure of the owner.
	PrivateSeen bool
	// Deleted is the time at which the mailbox was deleted. Only KeptMailboxes sets it.
	Deleted time.Time
	// Number is higher for a mailbox that was created later. Successor is the Number of the mailbox that
	// now has the name of a deleted one, or 0. Only KeptMailboxes sets them.
	Number, Successor int64
}

// IsReplaced reports whether the messages of a kept mailbox come from one whose name another mailbox has
// taken. They may have been expunged before it was deleted.
func (i Info) IsReplaced() bool { return i.Successor != 0 && i.Successor != i.Number }

// Mailboxes are the methods for whole mailboxes. All names are canonical (mailbox.CanonicalName)
// and valid. A mailbox can exist without its parent.
type Mailboxes interface {
	// List returns all mailboxes and all subscribed names of an account, sorted by name.
	List(ctx context.Context, account mailbox.AccountID) ([]Info, error)

	// Lookup returns one mailbox, or an error of kind NonExistent.
	Lookup(ctx context.Context, account mailbox.AccountID, name string) (Info, error)

	// Create adds a mailbox with a UIDVALIDITY that the account never had before. The error is of
	// kind AlreadyExists if the name is taken, Cannot if a special use is unknown or belongs to
	// another mailbox, and Limit if the account cannot have another mailbox. Without a special use,
	// the mailbox gets that of the default mailbox with its name (an option of the store), unless
	// another mailbox has it.
	Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (Info, error)

	// Delete removes a mailbox with its messages, but no mailbox below it. The subscription stays
	// (RFC 9051 §6.3.5). For INBOX, the error is of kind Cannot.
	Delete(ctx context.Context, account mailbox.AccountID, name string) error

	// Rename renames a mailbox and all mailboxes below it in one transaction. They keep their IDs,
	// UIDs and UIDVALIDITY. Subscriptions keep their old names. Renaming INBOX moves its messages
	// into a new mailbox, and leaves INBOX empty and the mailboxes below it unchanged (RFC 9051
	// §6.3.6). Clients that have selected INBOX see an expunge of all messages. A mailbox without a
	// special use may get one by its new name, as in Create.
	Rename(ctx context.Context, account mailbox.AccountID, from, to string) error

	// Subscribe adds a name to the account's subscriptions, or removes it if on is false. Repeating
	// a call is no error.
	Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error

	// Snapshot returns the contents of a mailbox at one moment.
	Snapshot(ctx context.Context, box mailbox.ID) (*Snapshot, error)

	// ChangesSince returns all changes after the ModSeq have, as one Change whose Prev is have. If
	// there are no changes, the ModSeq of the result is have too. ChangesSince returns false if the
	// caller needs a Snapshot instead: the expunge log does not reach back far enough (have is
	// below Snapshot.Floor), have is above the mailbox's ModSeq, or guests have changed very many
	// private \Seen flags.
	ChangesSince(ctx context.Context, box mailbox.ID, have mailbox.ModSeq) (*mailbox.Change, bool, error)

	// ClaimRecent marks all messages below upTo as no longer recent. It returns the first UID that
	// was recent before: the caller has claimed the messages from there to upTo (RFC 3501 §2.3.2).
	// This does not count as a change of the mailbox.
	ClaimRecent(ctx context.Context, box mailbox.ID, upTo imap.UID) (imap.UID, error)
}

// A Snapshot is a mailbox at one ModSeq, for numbering and SELECT.
type Snapshot struct {
	Info
	Line        uint64
	UIDs        imap.UIDSet    // live UIDs: ascending, disjoint ranges
	Keywords    []string       // in the order of first use; unused ones stay until others need their room
	FirstUnseen imap.UID       // lowest UID without \Seen, 0 if there is none
	Floor       mailbox.ModSeq // the expunge log is complete after this ModSeq
	// A store that may have lost changes begins a new Line. EndedLine is the previous Line, and
	// Ended is the last ModSeq of that Line; both are 0 if there was none. If a client knows a
	// higher ModSeq of EndedLine, it has seen changes that are lost.
	EndedLine uint64
	Ended     mailbox.ModSeq
}

// An Annotator keeps annotations of accounts and mailboxes (RFC 5464). A mailbox that is renamed
// keeps its annotations. Renaming INBOX copies them to the new mailbox.
type Annotator interface {
	// Annotations returns all annotations of an account and its mailboxes, also those of other
	// users, in no particular order.
	Annotations(ctx context.Context, account mailbox.AccountID) ([]mailbox.Annotation, error)

	// Annotate changes annotations of an account: all of them, or none. Afterwards the account has
	// each changed annotation once, unless its value is nil. The error is of kind Limit if the
	// annotations of the account would become larger than the store's configured limit, and
	// NonExistent if there is no such mailbox.
	Annotate(ctx context.Context, account mailbox.AccountID, changes []mailbox.Annotation) error

	// ChangeAnnotations is Annotate for changes that depend on the current annotations. It calls
	// change within its transaction, perhaps more than once. An error of change leaves the annotations
	// as they are, and is returned.
	ChangeAnnotations(ctx context.Context, account mailbox.AccountID, change AnnotationChange) error

	// SetSpecialUse replaces the special uses of a mailbox. The error is of kind Cannot if a
	// special use is unknown or belongs to another mailbox.
	SetSpecialUse(ctx context.Context, box mailbox.ID, use []imap.MailboxAttr) error
}

// An AnnotationChange returns the changes for the current annotations of an account. It must neither
// change its argument nor use the store.
type AnnotationChange = func(current []mailbox.Annotation) (changes []mailbox.Annotation, err error)

// PrivateSeen makes \Seen private in some mailboxes
// (docs/internals/design/stores.md#private-seen-flags): each guest, a user who does not own the
// mailbox, has \Seen flags that nobody else sees. Guests begin with all messages unseen. All other
// flags are the same for all users.
type PrivateSeen interface {
	// SetPrivateSeen makes \Seen private in a mailbox, or the same for all users. The private flags
	// of all guests are then forgotten. For all users, the change counts as a change of the flags
	// of all messages.
	SetPrivateSeen(ctx context.Context, box mailbox.ID, private bool) error

	// Unseen returns the number of messages in a mailbox that a guest sees without \Seen.
	Unseen(ctx context.Context, box mailbox.ID, guest mailbox.AccountID) (uint32, error)
}

// A ModSeqRaiser lets a copied mailbox continue above the mod-sequences that clients know from another server.
type ModSeqRaiser interface {
	// RaiseModSeq gives a mailbox at least this mod-sequence.
	RaiseModSeq(ctx context.Context, box mailbox.ID, least mailbox.ModSeq) error
}
