package push

import (
	"context"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/mailbox"
)

// Handle handles events of one mailbox or account for a durable group. account is the one that
// Options.User gives their user. Handle never waits for the server of a device.
func (s *Service) Handle(ctx context.Context, mails *newmail.Reader, account mailbox.AccountID, events []mailbox.Event) error {
	devices, err := s.devices(ctx, account)
	if err != nil || len(devices) == 0 {
		return err
	}
	var changes []mailbox.Event
	for _, e := range events {
		switch e.Kind {
		case mailbox.EventCredentialsChanged:
			err = s.applyUserChange(ctx, &e)
		case mailbox.EventRenamed:
			err = s.applyFolderRename(ctx, &e)
		case mailbox.EventChanged, mailbox.EventWatched:
			changes = append(changes, e)
		}
		if err != nil {
			return err
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return s.handleChanges(ctx, mails, account, changes)
}

// handleChanges adds the changes of one folder to the notices of the devices that follow it.
func (s *Service) handleChanges(ctx context.Context, mails *newmail.Reader, account mailbox.AccountID, changes []mailbox.Event) error {
	latest := changes[len(changes)-1]
	origin, err := mails.Origin(ctx, latest)
	if err != nil {
		return err
	}
	folder := origin.Mailbox
	devices, err := s.devices(ctx, account) // applyFolderRename may have changed them
	if err != nil {
		return err
	}
	devices = slices.DeleteFunc(devices, func(d Device) bool { return !d.follows(folder.Name) || !d.active() })
	if len(devices) == 0 {
		return nil
	}
	var arrived []newmail.Mail
	for _, e := range changes {
		more, err := mails.Arrivals(ctx, e)
		if err != nil {
			return err
		}
		arrived = append(arrived, more...)
	}
	arrived = slices.DeleteFunc(arrived, silent)
	for _, d := range devices {
		// Only Apple Mail gets changes without new mail: it updates its number of unread messages,
		// and decides itself about alerts.
		if len(arrived) == 0 && d.Kind != Apple {
			continue
		}
		err := s.queue(ctx, account, &d, folder.Name, arrived)
		if err != nil {
			return err
		}
	}
	return nil
}

// silent reports whether a mail makes no notice: it is junk, or is marked as read already.
func silent(m newmail.Mail) bool {
	return slices.Contains(m.Mailbox.SpecialUse, imap.MailboxAttrJunk) || m.Flags.System&mailbox.Seen != 0
}

// queue adds a change of a folder to the notice of a device, with the mails that have arrived
// there.
func (s *Service) queue(ctx context.Context, account mailbox.AccountID, d *Device, folder string, arrived []newmail.Mail) error {
	c := change{folder: folder, verified: true}
	for _, m := range arrived {
		c.mails = append(c.mails, mailText{text: describe(&m.Message, d.Shows), messageID: m.Message.MessageID})
		c.verified = c.verified && d.inOwnInbox(&m)
	}
	return s.changeNotice(ctx, noticeKey{account, d.ID}, func(n *notice) { n.add(c, time.Now()) })
}

// applyUserChange gives devices the new name of their user, and removes the devices that have ended
// with their password or their user.
func (s *Service) applyUserChange(ctx context.Context, e *mailbox.Event) error {
	err := s.editDevices(ctx, e.Account, func(d *Device) {
		if d.User == e.OldUserName() {
			d.User = e.Name
		}
	})
	if err != nil {
		return err
	}
	u, err := s.o.Store.User(ctx, e.Name)
	if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
		return err
	}
	if u.Account == e.Account {
		return s.removeDevices(ctx, e.Account, func(d Device) bool { return d.ended(&u) })
	}
	// The user was removed, or has been renamed once more since the event. Only a removal deletes
	// the account.
	_, err = s.o.Store.List(ctx, e.Account)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return err
	}
	return s.removeDevices(ctx, e.Account, func(Device) bool { return true })
}

// applyFolderRename gives devices the new name of a folder.
func (s *Service) applyFolderRename(ctx context.Context, e *mailbox.Event) error {
	if e.OldName == mailbox.Inbox { // a new INBOX replaces the old one
		return nil
	}
	return s.editDevices(ctx, e.Account, func(d *Device) {
		i := slices.Index(d.Folders, e.OldName)
		if i >= 0 {
			d.Folders = slices.Clone(d.Folders)
			d.Folders[i] = e.Name
		}
	})
}
