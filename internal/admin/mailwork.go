package admin

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// The kinds of MailWork.
const (
	MailSearch  = "search"
	MailFetch   = "fetch" // the same as MailSearch, except in the log
	MailFlag    = "flag"
	MailMove    = "move"
	MailCopy    = "copy"
	MailExpunge = "expunge"
	// These work on deleted messages that the store still keeps (see mailstore.DeletedMail).
	MailRestore = "restore"
	MailPurge   = "purge" // delete them for good
)

// A MailWork finds and changes messages of one user or of all users. It first reports the number of
// users, then each mailbox with matching messages or a failure, and the end of each user. A failure
// in one mailbox does not stop the work on the others. Errors in the MailWork itself are of kind
// Cannot or NonExistent; then nothing was changed.
type MailWork struct {
	Do      string   `json:"do"`
	User    string   `json:"user,omitempty" log:"user"` // empty: all users
	Mailbox string   `json:"mailbox,omitempty"`         // empty: all mailboxes
	Keys    string   `json:"keys"`                      // as in the command SEARCH
	DryRun  bool     `json:"dry_run,omitempty"`         // only find the messages
	Brief   bool     `json:"brief,omitempty"`           // leave out MailReport.Messages
	Add     []string `json:"add,omitempty"`             // flags, for MailFlag
	Remove  []string `json:"remove,omitempty"`

	// To is the destination for MailMove, MailCopy and MailRestore. If it is empty, messages are
	// restored to their former mailbox.
	To string `json:"to,omitempty"`
	// Create creates missing destinations. MailRestore always does.
	Create bool `json:"create,omitempty"`
	// Parallel is the number of users to work on at the same time. Zero: 16.
	Parallel int `json:"parallel,omitempty"`

	// Withdraw makes MailExpunge delete messages that users should not get back, such as phishing.
	// MailRestore restores them only if Withdrawn is set.
	Withdraw  bool `json:"withdraw,omitempty"`
	Withdrawn bool `json:"withdrawn,omitempty"`

	// Lost limits MailRestore to the lost messages of each user (see Losses).
	Lost bool `json:"lost,omitempty"`
	// Since selects messages that were deleted at this time or later, for MailRestore and
	// MailPurge. Zero: all.
	Since time.Time `json:"since,omitzero"`
	// BoxID selects one mailbox by its MailReport.BoxID, if it is not empty.
	BoxID string `json:"mailbox_id,omitempty"`

	// Backup is a directory with backups on the server's machine, for MailRestore. If it is set,
	// messages are restored from the last backup made before Since, or from the newest one.
	Backup string `json:"backup,omitempty"`
	// ByName restores from a backup also if a user's name belongs to another account now.
	ByName bool `json:"by_name,omitempty"`

	// Use selects the mailboxes with this special use (RFC 6154), if it is not empty.
	Use imap.MailboxAttr `json:"-"`
	// Gentle makes the work pause in between, so that it runs for at most a tenth of the time.
	Gentle bool `json:"-"`
	// Among limits a work on deleted messages to these, if it is not nil.
	Among KeptSet `json:"-"`
}

// A MailReport is the result for one mailbox, or the progress of the work.
type MailReport struct {
	// Users is the number of all selected users. Only the first report has it.
	Users int `json:"users,omitempty"`
	// UserDone means that the work for User has ended.
	UserDone bool `json:"user_done,omitempty"`

	User    string `json:"user,omitempty"`
	Mailbox string `json:"mailbox,omitempty"`
	BoxID   string `json:"mailbox_id,omitempty"`
	// Count is the number of messages found or, if the work changes messages, of changed messages.
	// A mailbox with many messages may have several reports; their counts must be added.
	Count    int           `json:"count"`
	Messages []MailMessage `json:"messages,omitempty"` // only if the work changes nothing
	Error    string        `json:"error,omitempty"`
	// LeftOut is the number of matching messages that MailRestore has not restored, because they
	// were withdrawn.
	LeftOut int `json:"left_out,omitempty"`
	// OverQuota says that Error is of this kind.
	OverQuota bool `json:"-"`
	// NameShared says that Error is a refusal, because a shared mailbox has the name of a deleted one.
	NameShared bool `json:"-"`
}

// A MailMessage describes a message that was found. From and Subject come from the sender, and may
// contain any characters.
type MailMessage struct {
	UID      imap.UID  `json:"uid"`
	Received time.Time `json:"received"`
	Deleted  time.Time `json:"deleted,omitzero"` // only for MailRestore and MailPurge
	// DeletedBy names the user, address and program, or the subcommand, that has deleted the
	// message. It is empty if this is not known. The name of the program comes from the client.
	DeletedBy string      `json:"deleted_by,omitempty"`
	Size      int64       `json:"size"`
	Flags     []imap.Flag `json:"flags,omitempty"`
	From      string      `json:"from,omitempty"`
	Subject   string      `json:"subject,omitempty"`
	MessageID string      `json:"message_id,omitempty"`
	EmailID   EmailID     `json:"-"` // only for MailRestore and MailPurge
}

// changes reports whether the work may change messages.
func (w *MailWork) changes() bool { return !w.DryRun && w.Do != MailSearch && w.Do != MailFetch }

// ofDeleted reports whether the work is on deleted messages.
func (w *MailWork) ofDeleted() bool { return w.Do == MailRestore || w.Do == MailPurge }

// check returns an error if w is contradictory or incomplete.
func (w *MailWork) check() error {
	refuse := func(text string) error {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "check arguments", Text: text}
	}
	switch w.Do {
	case MailSearch, MailFetch, MailExpunge, MailPurge:
	case MailRestore:
		if err := mailbox.CheckName(mailbox.CanonicalName(w.To)); err != nil && w.To != "" {
			return err
		}
	case MailFlag:
		if len(w.Add)+len(w.Remove) == 0 {
			return refuse("there are no flags to add or remove")
		}
		for _, name := range slices.Concat(w.Add, w.Remove) {
			if !validFlag(name) {
				return refuse("not a flag: " + name)
			}
		}
	case MailMove, MailCopy:
		if err := mailbox.CheckName(mailbox.CanonicalName(w.To)); err != nil {
			return err
		}
		if w.Mailbox != "" && mailbox.CanonicalName(w.Mailbox) == mailbox.CanonicalName(w.To) {
			return refuse("the messages are already in the mailbox " + w.To)
		}
	default:
		return refuse("unknown kind of work: " + w.Do)
	}
	if w.changes() && HasEmptyKey(w.Keys) {
		return refuse(EmptyKeyRefusal)
	}
	if !w.Since.IsZero() && !w.ofDeleted() {
		return refuse("only deleted messages have a time of deletion")
	}
	if w.Lost && w.Do != MailRestore {
		return refuse("only a restore can be limited to lost messages")
	}
	if w.Parallel < 0 || w.Parallel > maxParallel {
		return refuse("the number of users at the same time must be from 1 to 256")
	}
	return nil
}

// flags returns the flags with these names. The names of system flags may lack the backslash.
func flags(names []string) mailbox.Flags {
	list := make([]imap.Flag, len(names))
	for i, name := range names {
		list[i] = imap.Flag(name)
		if system := imap.Flag(`\` + name); mailbox.SystemFlag(system) != 0 {
			list[i] = system
		}
	}
	return mailbox.NewFlags(list...)
}

// validFlag reports whether name is a system flag that can be stored, or a keyword, which is an
// atom (RFC 9051 §9).
func validFlag(name string) bool {
	if strings.HasPrefix(name, `\`) {
		return mailbox.SystemFlag(imap.Flag(name)) != 0
	}
	return name != "" && len(name) <= 100 && !strings.ContainsFunc(name, func(r rune) bool {
		return r <= ' ' || r >= 0x7f || strings.ContainsRune(`(){%*"\]`, r)
	})
}

// command returns the subcommand that does the work, for the log.
func (w MailWork) command() string {
	const longest = 1000 // bytes
	s := "mail " + w.Do
	for _, flag := range []struct{ name, value string }{
		{"--from", w.Backup},
		{"--mailbox", w.Mailbox},
		{"--to", w.To},
		{"--add", strings.Join(w.Add, ",")},
		{"--remove", strings.Join(w.Remove, ",")},
	} {
		if flag.value != "" {
			s += " " + flag.name + " " + flag.value
		}
	}
	if !w.Since.IsZero() {
		s += " --since " + w.Since.UTC().Format(time.RFC3339)
	}
	if w.User == "" {
		s += " --all"
	}
	if w.Withdrawn {
		s += " --withdrawn"
	}
	if w.Lost {
		s += " --lost"
	}
	if w.DryRun {
		s += " --dry-run"
	}
	s += " " + w.Keys
	if len(s) > longest {
		s = strings.ToValidUTF8(s[:longest], "") + "..."
	}
	return s
}

// A MailQuery returns the messages of a mailbox that match a query. If it cannot read some
// messages, it returns the matches among the others together with an error.
type MailQuery func(ctx context.Context, box mailstore.Info) (imap.UIDSet, error)

// MailWorks finds and changes messages. Service implements it.
type MailWorks interface {
	WorkOnMail(ctx context.Context, w MailWork, report func(MailReport)) error
}

// WorkOnMail implements MailWorks.
func (s *Service) WorkOnMail(ctx context.Context, w MailWork, report func(MailReport)) error {
	return s.Each(ctx, w, report)
}

// Message opens a message in the mailbox with the BoxID of a MailReport.
func (s *Service) Message(ctx context.Context, boxID string, uid imap.UID) (io.ReadCloser, error) {
	id, err := mailbox.ParseID(boxID)
	if err != nil {
		return nil, err
	}
	return (&mail{s: s}).Body(ctx, id, uid)
}
