package push

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Suspension is the reason why a device gets no notices. Stores and lists contain its values.
type Suspension string

// The reasons for a suspension. Resume ends those that are stored, and so does adding the device
// again.
const (
	// Locked means that the user may not log in. It is not stored, and ends with the lock.
	Locked Suspension = "locked"
	// TokenRefused means that ntfy or Gotify has refused the device's credentials.
	TokenRefused Suspension = "refused"
	// UserRemoved means that a source no longer knew the user. The name may now be another
	// person's.
	UserRemoved Suspension = "removed"
	// AccountReplaced means that the user's name leads to another account on the backend.
	AccountReplaced Suspension = "replaced"
)

// Text describes the reason for users and administrators.
func (r Suspension) Text() string {
	switch r {
	case Locked:
		return "the user may not log in"
	case TokenRefused:
		return "the server has refused the token or topic"
	case UserRemoved:
		return "the user was removed from the login source"
	case AccountReplaced:
		return "the account on the backend was replaced"
	}
	return string(r)
}

// refusalPause is the time after which a refused token is tried once more: the fault may have been
// the server's. ntfy blocks an address after 30 refusals, and forgives one each minute.
const refusalPause = 24 * time.Hour

// active reports whether the device gets notices.
func (d Device) active() bool {
	return d.Suspended == "" || d.Suspended == TokenRefused && time.Since(d.SuspendedAt) > refusalPause
}

// resume ends a stored suspension.
func (d *Device) resume() {
	d.Suspended = ""
	d.SuspendedAt = time.Time{}
}

// suspend suspends the selected devices of an account. A doubt about the user outranks a refused
// token, which ends by itself.
func (s *Service) suspend(ctx context.Context, account mailbox.AccountID, reason Suspension, selected func(*Device) bool) error {
	now := time.Now().UTC().Truncate(time.Second)
	replaceable := func(d *Device) bool { return selected(d) && (d.Suspended == "" || d.Suspended == TokenRefused) }
	list, err := s.devices(ctx, account)
	if err != nil {
		return err
	}
	for _, d := range list {
		if replaceable(&d) && d.Suspended != reason {
			s.o.Log.Warn().Str("user", d.User).Str("device", d.ID).Str("reason", reason.Text()).Msg("a device is suspended")
		}
	}
	var changed atomic.Bool // the store may still run the function after ctx has ended
	err = s.editDevices(ctx, account, func(d *Device) {
		if replaceable(d) {
			d.Suspended, d.SuspendedAt = reason, now
			changed.Store(true)
		}
	})
	if err != nil || !changed.Load() {
		return err
	}
	return s.setMark(ctx, account, true)
}

// Resume ends the suspensions of a user's devices. They then belong to the user's current account.
func (s *Service) Resume(ctx context.Context, u mailbox.User) error {
	err := s.o.Access(ctx, u.Name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return refuse(mailbox.Cannot, "the user is still missing from the source, so the devices stay suspended")
	}
	var inbox inboxID
	if u.OnUpstream() {
		info, err := s.checkFolder(ctx, &u, mailbox.Inbox)
		if err != nil {
			return err
		}
		inbox = inboxOf(info)
	}
	return s.editDevices(ctx, u.Account, func(d *Device) {
		d.resume()
		d.Inbox = inbox
	})
}

// noteAnswer suspends a device whose server has refused it, and resumes one that it accepts again.
// answer is the result of send.
func (s *Service) noteAnswer(ctx context.Context, account mailbox.AccountID, sent *Device, answer error) {
	// The user may have entered a new token meanwhile.
	unchanged := func(d *Device) bool { return d.ID == sent.ID && d.Token == sent.Token }
	refused, _ := errors.AsType[*refusal](answer)
	switch {
	case refused != nil && refused.deniesAccess(sent):
		err := s.suspend(ctx, account, TokenRefused, unchanged)
		s.logFailure(err, "cannot suspend a device")
	case answer == nil && sent.Suspended == TokenRefused:
		err := s.editDevices(ctx, account, func(d *Device) {
			if unchanged(d) && d.Suspended == TokenRefused {
				d.resume()
			}
		})
		s.logFailure(err, "cannot resume a device")
	}
}

// The errors of checkUser that say something about the user.
var (
	errLocked  = errors.New(Locked.Text())
	errRemoved = errors.New(UserRemoved.Text())
	errRenamed = errors.New("the user has a new name") // applyUserChange will give it to the devices
)

// checkUser returns the user of an account's devices, if this user may still log in. If a source
// has removed the user, checkUser suspends the devices.
func (s *Service) checkUser(ctx context.Context, account mailbox.AccountID, name string) (mailbox.User, error) {
	err := s.o.Access(ctx, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NoPerm:
		return mailbox.User{}, errLocked
	case mailbox.KindOf(err) == mailbox.NonExistent:
		err := s.suspend(ctx, account, UserRemoved, func(d *Device) bool { return d.User == name })
		if err != nil {
			return mailbox.User{}, err
		}
		return mailbox.User{}, errRemoved
	case err != nil:
		return mailbox.User{}, err
	}
	u, err := s.o.User(ctx, name)
	switch {
	case err != nil:
		return u, err
	case u.Account != account:
		return u, errRenamed
	case !u.MayLogIn():
		return u, errLocked
	}
	return u, nil
}

// checkSource reports whether a device may still get notices, as far as its SourceHash decides. It
// removes a device whose password has changed, and suspends one whose user has left.
func (s *Service) checkSource(ctx context.Context, account mailbox.AccountID, d Device) (valid bool, err error) {
	if d.SourceHash == "" {
		return true, nil
	}
	state, err := s.o.CompareSource(ctx, d.User, d.SourceHash)
	switch {
	case err != nil:
		return false, err
	case state == auth.SourceChanged:
		return false, s.removeDevices(ctx, account, func(other Device) bool { return other.SourceHash == d.SourceHash })
	case state == auth.SourceLacksUser:
		return false, s.suspend(ctx, account, UserRemoved, func(other *Device) bool { return other.SourceHash == d.SourceHash })
	}
	return true, nil
}

// An inboxID identifies an account on a backend, for which IMAP has no ID. The INBOX of a new
// account has another UIDVALIDITY or, on servers that give all the same one, lower UIDs.
type inboxID struct {
	Account     string   `json:"account"` // follows from the names of the backend and of the user
	UIDValidity uint32   `json:"uidvalidity"`
	UIDNext     imap.UID `json:"uidnext"`
}

// inboxOf returns the ID of an INBOX. It is zero if Options.Folder has not asked the backend.
func inboxOf(info mailstore.Info) inboxID {
	if info.UIDValidity == 0 {
		return inboxID{}
	}
	return inboxID{Account: info.Account.String(), UIDValidity: info.UIDValidity, UIDNext: info.Counts.UIDNext}
}

// continues reports whether id is a later state of the same INBOX.
func (id inboxID) continues(earlier inboxID) bool {
	return id.Account == earlier.Account && id.UIDValidity == earlier.UIDValidity && id.UIDNext >= earlier.UIDNext
}

// inOwnInbox reports whether m itself shows that it belongs to the device's account on a backend.
func (d Device) inOwnInbox(m *newmail.Mail) bool {
	before := inboxID{Account: m.Account.String(), UIDValidity: m.Mailbox.UIDValidity, UIDNext: imap.UID(m.Message.UID)}
	return m.Mailbox.Name == mailbox.Inbox && before.continues(d.Inbox)
}

// checkInbox asks the backend for the user's INBOX, and suspends the devices that belong to an
// earlier account of this name.
func (s *Service) checkInbox(ctx context.Context, u *mailbox.User) error {
	started := time.Now()
	info, err := s.o.Folder(ctx, u.Name, mailbox.Inbox)
	inbox := inboxOf(info)
	if err != nil || inbox == (inboxID{}) {
		return err
	}
	// Devices without an ID get one, and so do those whose user has moved to another backend.
	err = s.editDevices(ctx, u.Account, func(d *Device) {
		if d.Inbox.Account != inbox.Account {
			d.Inbox = inbox
		}
	})
	if err != nil {
		return err
	}
	return s.suspend(ctx, u.Account, AccountReplaced, func(d *Device) bool {
		return !d.Renewed.After(started) && !inbox.continues(d.Inbox) // a newer device has seen a later state
	})
}

// reviewEvery is the time between two reviews of all devices. A user who leaves a source for this
// long is noticed even without mail.
const reviewEvery = time.Hour

// review regularly removes expired devices, suspends those of removed users, and identifies the
// accounts of devices that have no inboxID. It returns when ctx ends.
func (s *Service) review(ctx context.Context) {
	for range pause.Ticks(ctx, reviewEvery) {
		failure := s.correctMarks(ctx) // first, because the sources may answer slowly
		err := s.eachAccount(ctx, func(account mailbox.AccountID, list []Device) {
			failure = cmp.Or(s.reviewAccount(ctx, account, list), failure)
		})
		if ctx.Err() == nil {
			s.logFailure(cmp.Or(err, failure), "cannot check the users of all devices")
		}
	}
}

func (s *Service) reviewAccount(ctx context.Context, account mailbox.AccountID, list []Device) error {
	unidentified := false
	for _, d := range list {
		if d.expired() {
			return s.removeDevices(ctx, account, Device.expired)
		}
		unidentified = unidentified || d.Inbox == inboxID{}
	}
	u, err := s.checkUser(ctx, account, list[0].User)
	switch {
	case errors.Is(err, errLocked), errors.Is(err, errRemoved), errors.Is(err, errRenamed):
		return nil
	case err == nil && u.OnUpstream() && unidentified:
		return s.checkInbox(ctx, &u)
	}
	return err
}
