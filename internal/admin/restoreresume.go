package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// restoreKind is the kind of the mailstore.Entry that marks an account as incompletely restored.
const restoreKind = "user-restore"

// A restoreMark is the value of such an entry. Only this mark lets a restore write to an existing
// account: a disabled user with the same name may be somebody else.
type restoreMark struct {
	Source  string `json:"source"`            // see userRestorer.fingerprint
	Folder  string `json:"folder"`            // for messages
	Resumed bool   `json:"resumed,omitempty"` // another restore has continued the first one
	// Complete means that only the enabling of the user is left.
	Complete bool `json:"complete,omitempty"`
}

// unmarkedPrefix and restoreMark.Source are the password of a new user until the account has its mark. No login matches it.
const unmarkedPrefix = "{RESTORE}"

// isIncomplete reports whether a user of a backup was being restored when it was made. An administrator who has
// enabled such a user has accepted the account as it is.
func isIncomplete(ctx context.Context, backup mailstore.Store, u mailbox.User) bool {
	mark, _ := markIn(ctx, backup, u.Account) // a damaged backup is still worth restoring
	return u.Disabled && (mark != nil && !mark.Complete || strings.HasPrefix(u.Password, unmarkedPrefix))
}

// begin sets r.new: it adds the user, or finds the one that an interrupted restore has left.
func (r *userRestorer) begin(ctx context.Context, name, folder string) error {
	source, err := r.fingerprint(ctx)
	if err != nil {
		return err
	}
	r.mark = restoreMark{Source: source, Folder: folder}
	r.mark.Resumed, err = r.findInterrupted(ctx, name)
	if err == nil && !r.mark.Resumed {
		err = r.addUser(context.WithoutCancel(ctx), name, unmarkedPrefix+source)
	}
	if err != nil {
		return err
	}
	if err := r.setMark(ctx, &r.mark); err != nil {
		return r.errIncomplete(err)
	}
	if r.new.Password != unmarkedPrefix+source {
		return nil
	}
	r.new.Password = r.old.Password
	if err := r.to.UpdateUser(ctx, r.new.Account, mailbox.UserChange{Password: &r.old.Password}); err != nil {
		return r.errIncomplete(err)
	}
	return nil
}

// findInterrupted sets r.new if a restore from the same source has left a user with this name.
func (r *userRestorer) findInterrupted(ctx context.Context, name string) (found bool, err error) {
	u, err := r.to.User(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	if err != nil || u.Name != name {
		return false, err
	}
	mark, err := markIn(ctx, r.to, u.Account)
	if mark == nil && u.Password == unmarkedPrefix+r.mark.Source {
		mark = &r.mark
	}
	if err != nil || mark == nil || !u.Disabled && !mark.Complete {
		return false, err
	}
	if mark.Source != r.mark.Source {
		text := "the interrupted restore of " + name + " has used another user or backup in " + mark.Folder +
			`: choose the same one, if necessary with --at, or run "imapd user remove" first`
		return false, &mailbox.Error{Kind: mailbox.Cannot, Op: opRestoreUser, Text: text}
	}
	r.new = u
	r.mark.Complete = mark.Complete
	return true, nil
}

// fingerprint identifies the account in the backup, and the state of its mail. It leaves out UIDNEXT
// and ModSeq, which jump when a copy is opened.
func (r *userRestorer) fingerprint(ctx context.Context) (string, error) {
	list, err := r.from.List(ctx, r.old.Account)
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	fmt.Fprintln(hash, r.old.Account)
	for _, b := range list {
		fmt.Fprintln(hash, b.ID, b.Name, b.UIDValidity, b.Counts.Messages, b.Counts.Size)
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// finish enables the restored user, and removes the mark.
func (r *userRestorer) finish(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	r.mark.Complete = true
	if err := r.setMark(ctx, &r.mark); err != nil {
		return err
	}
	r.new.Disabled = r.old.Disabled
	if err := r.to.UpdateUser(ctx, r.new.Account, mailbox.UserChange{Disabled: &r.old.Disabled}); err != nil {
		return err
	}
	return r.setMark(ctx, nil)
}

// abort removes the user after a failure, unless a further attempt can continue. It returns the error
// for the caller.
func (r *userRestorer) abort(ctx context.Context, cause error) error {
	kind := mailbox.KindOf(cause)
	interrupted := ctx.Err() != nil || kind == mailbox.Unavailable || kind == mailbox.Unknown || kind == mailbox.Limit
	ctx = context.WithoutCancel(ctx)
	if !interrupted {
		// A restore that has continued this one may still be running, or have ended.
		mark, err := markIn(ctx, r.to, r.new.Account)
		if mark != nil && !mark.Resumed {
			return errors.Join(cause, r.to.RemoveUser(ctx, r.new.Account, nil), r.setMark(ctx, nil))
		}
		if mark == nil {
			return errors.Join(cause, err)
		}
		const format = "%w; %s is incomplete and disabled: if a repetition fails in the same way, remove the user first"
		return fmt.Errorf(format, cause, r.new.Name)
	}
	return r.errIncomplete(cause)
}

func (r *userRestorer) errIncomplete(cause error) error {
	return fmt.Errorf("%w; %s is incomplete and disabled: repeat the command to continue", cause, r.new.Name)
}

// markIn returns the mark of an account, or nil.
func markIn(ctx context.Context, store mailstore.Store, account mailbox.AccountID) (*restoreMark, error) {
	list, err := store.EntriesOf(ctx, restoreKind, account)
	if err != nil || len(list) == 0 {
		return nil, err
	}
	var mark restoreMark
	if err := json.Unmarshal(list[0].Value, &mark); err != nil {
		return nil, err
	}
	return &mark, nil
}

// setMark marks the new account. Nil deletes the mark.
func (r *userRestorer) setMark(ctx context.Context, mark *restoreMark) error {
	return r.to.ChangeEntry(ctx, restoreKind, r.new.Account, "", func([]byte) ([]byte, []mailbox.Event, error) {
		if mark == nil {
			return nil, nil, nil
		}
		value, err := json.Marshal(mark)
		return value, nil, err
	})
}

// sizes returns the size of each message that a mailbox of the new account has already.
func (r *userRestorer) sizes(ctx context.Context, box mailbox.ID) (map[imap.UID]int64, error) {
	sizes := make(map[imap.UID]int64)
	for row, err := range rowsOf(ctx, r.to, box, uidsFrom(1), mailstore.FieldSize) {
		if err != nil {
			return nil, err
		}
		sizes[row.UID] = row.Size
	}
	return sizes, nil
}
