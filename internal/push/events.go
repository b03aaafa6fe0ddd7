package push

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"unicode"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/webhook"
)

const junk = imap.MailboxAttrJunk

// Handle handles events of one mailbox or account for a durable group. account is the one that
// Options.User gives their user. Handle never waits for the server of a device.
func (s *Service) Handle(ctx context.Context, names *webhook.Names, account mailbox.AccountID, events []mailbox.Event) error {
	list, err := s.devices(ctx, account)
	if err != nil || len(list) == 0 {
		return err
	}
	var folder webhook.Event
	var arrived []webhook.Event
	wants := func(d Device) bool { return slices.Contains(d.Folders, folder.Mailbox) && !d.expired() }
	for _, e := range events {
		switch e.Kind {
		case mailbox.EventCredentialsChanged:
			err = s.followUser(ctx, &e)
		case mailbox.EventRenamed:
			if err = s.followFolder(ctx, &e); err == nil {
				list, err = s.devices(ctx, account)
			}
		case mailbox.EventChanged:
			folder, err = names.Event(ctx, e)
		case mailbox.EventWatched:
			folder.Mailbox = e.Name
		}
		if err == nil && slices.ContainsFunc(list, wants) {
			err = names.NewMessages(ctx, e, true, func(mail webhook.Event) error {
				arrived = append(arrived, mail)
				return nil
			})
		}
		if err != nil {
			return err
		}
	}
	loud := len(arrived) > 0 && !slices.Contains(arrived[0].SpecialUse, junk)
	for _, d := range list {
		// Apple Mail also keeps its number of unread messages right, and decides itself about noise.
		if wants(d) && (loud || d.Kind == Apple) {
			err = errors.Join(err, s.queue(ctx, noticeKey{account, d.ID}, &d, arrived))
		}
	}
	return err
}

// followUser gives devices the new name of their user, and removes the devices that have ended with
// their password or their user.
func (s *Service) followUser(ctx context.Context, e *mailbox.Event) error {
	u, err := s.o.Store.User(ctx, e.Name)
	removed := false
	if u.Account != e.Account && (err == nil || mailbox.KindOf(err) == mailbox.NonExistent) {
		_, err = s.o.Store.List(ctx, e.Account) // the user may only have got another name since
		removed = err != nil
	}
	if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
		return err
	}
	return s.edit(ctx, e.Account, func(d *Device) (keep bool) {
		if d.User == e.OldName {
			d.User = e.Name
		}
		return !removed && (u.Account != e.Account || !d.ended(&u))
	})
}

// followFolder gives devices the new name of a folder.
func (s *Service) followFolder(ctx context.Context, e *mailbox.Event) error {
	return s.edit(ctx, e.Account, func(d *Device) (keep bool) {
		if i := slices.Index(d.Folders, e.OldName); i >= 0 && e.OldName != mailbox.Inbox { // a new INBOX replaces the old one
			d.Folders = slices.Concat(d.Folders[:i], []string{e.Name}, d.Folders[i+1:])
		}
		return true
	})
}

// describe returns the text about one mail in a notice. It has at most 700 bytes.
func describe(m *webhook.Message, shows string) string {
	level := slices.Index(levels, shows)
	if level < 1 || m.Missing {
		return ""
	}
	text := cmp.Or(clip(m.From.Name, 100), clip(m.From.Address, 100))
	if subject := clip(m.Subject, 250); level >= 2 && subject != "" {
		text = strings.TrimPrefix(text+": "+subject, ": ")
	}
	if level >= 3 {
		text = strings.TrimSpace(text + "\n" + clip(m.Preview, 300))
	}
	return text
}

// clip returns a stranger's text as one line of about size bytes at most, without characters that
// control a display.
func clip(text string, size int) string {
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "\ufffd"), func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
	}), " ")
	if len(text) > size {
		text = strings.ToValidUTF8(text[:size], "") + "…"
	}
	return text
}
