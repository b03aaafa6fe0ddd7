package push

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// MaxName is the largest number of characters in the name of a device. Add shortens a longer name.
const MaxName = 100

const (
	maxDevices = 20  // of one user
	maxFolders = 100 // of one device
	idLength   = 8   // IDs need to differ only among the devices of one user

	// listTimeout limits the time that List waits for a source or a backend.
	listTimeout = 5 * time.Second
)

var errNoDevice = refuse(mailbox.NonExistent, "there is no such device")

func refuse(kind mailbox.Kind, text string) error {
	return &mailbox.Error{Kind: kind, Op: "device", Text: text}
}

// A FieldError is an error of Add that concerns one field of the Device.
type FieldError struct {
	Field string // server, topic, token, shows or folder
	Err   error
}

func (e *FieldError) Error() string { return e.Err.Error() }

func (e *FieldError) Unwrap() error { return e.Err }

// clipName is clip for MaxName characters.
func clipName(name string) string {
	characters := []rune(clip(name, MaxName*utf8.UTFMax))
	if len(characters) > MaxName {
		return string(characters[:MaxName]) + "…"
	}
	return string(characters)
}

// findTimeout limits the wait of CountShowing for a lookup.
const findTimeout = time.Second

// CountShowing returns the number of a user's devices for ntfy and Gotify that still get notices. Unlike
// List, it asks no backend. s may be nil.
func (s *Service) CountShowing(ctx context.Context, name string) (count int, err error) {
	if s == nil {
		return 0, nil
	}
	limited, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	u, err := s.o.User(limited, name)
	if u.Account.IsZero() { // a user of a backend has one even if its lookup fails
		if mailbox.KindOf(err) == mailbox.NonExistent {
			return 0, nil
		}
		return 0, err
	}
	all, err := s.devices(ctx, u.Account)
	for _, d := range all {
		if d.Shows != "" && d.Suspended == "" && !d.ended(&u) {
			count++
		}
	}
	return count, err
}

// List returns the devices of a user, without their secrets. It checks the user's account first, so
// that the list shows a suspension before the next mail does.
func (s *Service) List(ctx context.Context, u mailbox.User) ([]Device, error) {
	all, err := s.devices(ctx, u.Account)
	if err != nil || len(all) == 0 {
		return []Device{}, err
	}
	limited, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	_, err = s.checkUser(limited, u.Account, u.Name)
	locked := errors.Is(err, errLocked)
	if err == nil && u.OnUpstream() {
		_ = s.checkInbox(limited, &u) // the stored state is shown during an outage
	}
	if err == nil {
		for _, d := range all {
			_, _ = s.checkSource(limited, u.Account, d) // likewise
		}
	}
	all, err = s.devices(ctx, u.Account)
	list := []Device{}
	for _, d := range all {
		if locked {
			d.Suspended = cmp.Or(d.Suspended, Locked)
		}
		if !d.ended(&u) {
			list = append(list, d.public())
		}
	}
	return list, err
}

// Add adds a device for ntfy or Gotify, in place of one with the same topic or token. The server of
// the kind may be left out if there is only one. The result has no secrets.
func (s *Service) Add(ctx context.Context, u mailbox.User, d Device) (Device, error) {
	servers := s.serversOf(d.Kind)
	if d.Server == "" && len(servers) == 1 {
		d.Server = servers[0]
	}
	d.Name = cmp.Or(clipName(d.Name), d.Kind)
	d.Shows = cmp.Or(d.Shows, showSubject)
	d.resume()
	d.Inbox = inboxID{}
	d.Spelling = spelling{}
	err := validate(&d, servers)
	if err != nil {
		return Device{}, err
	}
	if u.OnUpstream() && !s.o.CanWatch(u.Name) {
		return Device{}, refuse(mailbox.Cannot, `the user's mail cannot be watched: its [[upstream]] needs login = "master" or "oauth"`)
	}
	d.Folders = slices.Clone(d.Folders)
	for i, name := range d.Folders {
		d.Folders[i] = mailbox.CanonicalName(name)
		info, err := s.checkFolder(ctx, &u, d.Folders[i])
		if err != nil {
			return Device{}, &FieldError{"folder", err}
		}
		if u.OnUpstream() && d.Folders[i] == mailbox.Inbox {
			d.Inbox = inboxOf(info)
		}
	}
	return s.put(ctx, u, d)
}

func (s *Service) serversOf(kind string) (urls []string) {
	for _, server := range s.o.Servers {
		if server.Kind == kind {
			urls = append(urls, server.URL)
		}
	}
	return urls
}

var (
	topicForm = lazy.Regexp(`^[-_A-Za-z0-9]{1,64}$`)
	tokenForm = lazy.Regexp(`^[!-~]{0,200}$`)
)

// validate checks a device for ntfy or Gotify. servers are the allowed ones of its kind.
func validate(d *Device, servers []string) error {
	fault := func(field, text string) error { return &FieldError{field, refuse(mailbox.Cannot, text)} }
	const gotifyNeeds = "Gotify needs the token of an application, and no topic"
	switch {
	case len(servers) == 0:
		return fault("server", "the configuration has no server of this kind in [push]")
	case !slices.Contains(servers, d.Server):
		return fault("server", "the server must be "+strings.Join(servers, " or "))
	case d.Kind == Ntfy && !topicForm().MatchString(d.Topic):
		return fault("topic", `ntfy needs a topic of at most 64 letters, digits, "-" and "_"`)
	case d.Kind == Gotify && d.Token == "":
		return fault("token", gotifyNeeds)
	case d.Kind == Gotify && d.Topic != "":
		return fault("topic", gotifyNeeds)
	case !tokenForm().MatchString(d.Token):
		return fault("token", "a token has at most 200 characters of ASCII, and no spaces")
	case !slices.Contains(detailLevels, d.Shows):
		return fault("shows", "a notice can show: "+strings.Join(detailLevels, ", "))
	case len(d.Folders) == 0:
		return fault("folder", "choose at least one folder")
	}
	return nil
}

// checkFolder returns a folder, or an error if new mail in it would never make a notice.
func (s *Service) checkFolder(ctx context.Context, u *mailbox.User, name string) (info mailstore.Info, err error) {
	if u.OnUpstream() {
		info, err = s.o.Folder(ctx, u.Name, name)
	} else {
		info, err = s.o.Store.Lookup(ctx, u.Account, name)
	}
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return info, refuse(mailbox.NonExistent, "there is no folder "+clipName(name))
	case err != nil && u.OnUpstream():
		return info, refuse(mailbox.Cannot, "the user's folder cannot be read on the backend: "+err.Error())
	case err == nil && slices.Contains(info.SpecialUse, imap.MailboxAttrJunk):
		return info, refuse(mailbox.Cannot, "junk makes no notices")
	}
	return info, err
}

// put stores a valid device, and starts the watch that it needs.
func (s *Service) put(ctx context.Context, u mailbox.User, d Device) (Device, error) {
	if len(d.Folders) > maxFolders {
		return Device{}, refuse(mailbox.Limit, fmt.Sprintf("a device can have at most %d folders", maxFolders))
	}
	if u.OnUpstream() && d.Inbox == (inboxID{}) {
		info, err := s.o.Folder(ctx, u.Name, mailbox.Inbox)
		if err != nil {
			return Device{}, err
		}
		d.Inbox = inboxOf(info)
	}
	d.ID = strings.ToLower(rand.Text()[:idLength])
	d.User = u.Name
	d.Renewed = time.Now().UTC().Truncate(time.Second)
	var stored []Device
	err := s.changeDevices(ctx, u.Account, func(list []Device) []Device {
		stored = withDevice(list, d)
		return stored
	})
	if err != nil {
		return Device{}, err
	}
	i := slices.IndexFunc(stored, d.sameTarget)
	if i < 0 {
		return Device{}, refuse(mailbox.Limit, fmt.Sprintf("a user can have at most %d devices: remove one first", maxDevices))
	}
	if u.OnUpstream() {
		s.o.Watch(u.Name, d.Folders)
	}
	return stored[i].public(), nil
}

// withDevice appends d to a list in the order of renewal. A device with the same target gives way,
// and passes on its ID. If there is no room, the list stays as it is.
func withDevice(list []Device, d Device) []Device {
	same := slices.IndexFunc(list, d.sameTarget)
	if same >= 0 {
		d.ID = list[same].ID
		list = slices.Delete(list, same, same+1)
	}
	if len(list) >= maxDevices {
		// An Apple device that is still in use registers again.
		oldest := slices.IndexFunc(list, func(old Device) bool { return old.Kind == Apple })
		if oldest < 0 {
			return list
		}
		list = slices.Delete(list, oldest, oldest+1)
	}
	return append(list, d)
}

// Remove removes a device.
func (s *Service) Remove(ctx context.Context, u mailbox.User, id string) error {
	_, err := s.device(ctx, u.Account, id)
	if err != nil {
		return err
	}
	return s.removeDevices(ctx, u.Account, func(d Device) bool { return d.ID == id })
}

// Test sends a notice now. The error tells the user why the notice was not accepted. A test that is
// accepted ends a suspension for a refused token.
func (s *Service) Test(ctx context.Context, u mailbox.User, id string) error {
	d, err := s.device(ctx, u.Account, id)
	if err != nil {
		return err
	}
	if d.ended(&u) {
		return errNoDevice
	}
	if d.Suspended == TokenRefused && !s.retests.Allow() {
		return refuse(mailbox.Limit, "too many tests with refused tokens: try again in a few minutes")
	}
	if d.Kind == Apple {
		err = s.loadCertificate() // the Service may not have started
	}
	if err == nil {
		err = s.send(ctx, &d, payload{id: rand.Text(), title: "Test", text: "Notices of new mail arrive here."})
		s.noteAnswer(ctx, u.Account, &d, err)
	}
	if err != nil {
		return refuse(mailbox.Cannot, "the test was not sent: "+err.Error())
	}
	return nil
}

// RenewPassword lets the devices of a user outlast the replacement of a password's hash by another
// hash of the same password. Call it before the replacement.
func (s *Service) RenewPassword(ctx context.Context, name, old, renewed string) error {
	u, err := s.o.Store.User(ctx, name)
	if err != nil {
		return err
	}
	return s.editDevices(ctx, u.Account, func(d *Device) {
		if slices.Contains(d.Passwords, fingerprint(old)) {
			d.EndWith(renewed)
		}
	})
}
