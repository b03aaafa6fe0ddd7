package push

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// The kinds of devices.
const (
	Ntfy   = "ntfy"
	Gotify = "gotify"
	Apple  = "apple"
)

// A Server is a server of ntfy or Gotify that the operator allows.
type Server struct{ Kind, URL string }

// levels are the values of Device.Shows. Each shows more than the one before.
var levels = []string{"count", "sender", "subject", "preview"}

// A Device gets notices of a user's mail. Stores keep it as JSON, so the names of its fields are
// permanent.
type Device struct {
	ID      string    `json:"id"`
	User    string    `json:"user"`
	Kind    string    `json:"kind"`
	Name    string    `json:"name"`
	Server  string    `json:"server,omitempty"` // the URL; Apple has none
	Folders []string  `json:"folders"`
	Shows   string    `json:"shows,omitempty"` // see levels; a push to Apple shows nothing
	Renewed time.Time `json:"renewed"`         // when the device was last added or registered
	Expires time.Time `json:"expires,omitzero"`

	// The other fields are secret: List leaves them out.
	Topic        string `json:"topic,omitempty"` // ntfy
	Token        string `json:"token,omitempty"` // optional for ntfy
	AppleAccount string `json:"apple_account,omitempty"`
	// Seals stand for the password that has added the device: more than one if its hash was renewed.
	// A device that an administrator has added has none.
	Seals []uint64 `json:"seals,omitempty"`
}

// Limits for one user, and for one device.
const (
	maxDevices = 20
	maxFolders = 100
)

// foreign marks the seals of passwords that are not in the store.
const foreign = 1

// seal returns the seal of a password's hash, which is never 0.
func seal(hash string) uint64 {
	sum := sha256.Sum256([]byte(strings.TrimPrefix(hash, mailbox.LockMark)))
	return binary.BigEndian.Uint64(sum[:])&^foreign | 2
}

// EndWith makes the device end when the user no longer has the password with this hash.
func (d *Device) EndWith(hash string) { d.Seals = append(d.Seals, seal(hash)) }

func (d Device) expired() bool { return !d.Expires.IsZero() && time.Now().After(d.Expires) }

// ended reports whether the device has expired, or its user no longer has its password.
func (d Device) ended(u *mailbox.User) bool {
	valid := func(s uint64) bool {
		return s&foreign != 0 || s == seal(u.Password) || slices.ContainsFunc(u.AppPasswords, func(p mailbox.AppPassword) bool { return s == seal(p.Hash) })
	}
	return d.expired() || len(d.Seals) > 0 && !slices.ContainsFunc(d.Seals, valid)
}

// same reports whether notices for both devices go to the same place.
func (d Device) same(o Device) bool {
	return d.Kind == o.Kind && d.Server == o.Server && cmp.Or(d.Topic, d.Token) == cmp.Or(o.Topic, o.Token)
}

func (d Device) public() Device {
	d.Topic, d.Token, d.AppleAccount, d.Seals = "", "", "", nil
	return d
}

// List returns the devices of a user, without their secrets.
func (s *Service) List(ctx context.Context, u mailbox.User) ([]Device, error) {
	all, err := s.devices(ctx, u.Account)
	list := []Device{}
	for _, d := range all {
		if !d.ended(&u) {
			list = append(list, d.public())
		}
	}
	return list, err
}

var (
	ntfyTopic = regexp.MustCompile(`^[-_A-Za-z0-9]{1,64}$`)
	token     = regexp.MustCompile(`^[!-~]{0,200}$`)
)

// Add adds a device for ntfy or Gotify, in place of one with the same topic or token. The server of
// the kind may be left out if there is only one. The result has no secrets.
func (s *Service) Add(ctx context.Context, u mailbox.User, d Device) (Device, error) {
	var allowed []string
	for _, server := range s.o.Servers {
		if server.Kind == d.Kind {
			allowed = append(allowed, server.URL)
		}
	}
	if d.Server == "" && len(allowed) == 1 {
		d.Server = allowed[0]
	}
	d.Name, d.Shows = cmp.Or(clip(d.Name, 100), d.Kind), cmp.Or(d.Shows, "subject")
	fault := ""
	switch {
	case len(allowed) == 0:
		fault = "the configuration has no server of this kind in [push]"
	case !slices.Contains(allowed, d.Server):
		fault = "the server must be " + strings.Join(allowed, " or ")
	case d.Kind == Ntfy && !ntfyTopic.MatchString(d.Topic):
		fault = `ntfy needs a topic of at most 64 letters, digits, "-" and "_"`
	case d.Kind == Gotify && (d.Token == "" || d.Topic != ""):
		fault = "Gotify needs the token of an application, and no topic"
	case !token.MatchString(d.Token):
		fault = "a token has at most 200 characters of ASCII, and no spaces"
	case !slices.Contains(levels, d.Shows):
		fault = "a notice can show: " + strings.Join(levels, ", ")
	case len(d.Folders) == 0:
		fault = "choose at least one folder"
	case upstream(&u) && !s.o.CanWatch(u.Name):
		fault = `the user's mail cannot be watched: its upstream needs login = "master"`
	}
	if fault != "" {
		return Device{}, refuse(mailbox.Cannot, fault)
	}
	d.Folders = slices.Clone(d.Folders)
	for i := range d.Folders {
		d.Folders[i] = mailbox.CanonicalName(d.Folders[i])
		if err := s.checkFolder(ctx, &u, d.Folders[i]); err != nil {
			return Device{}, err
		}
	}
	return s.put(ctx, u, d)
}

// checkFolder returns an error if new mail in a folder would never make a notice.
func (s *Service) checkFolder(ctx context.Context, u *mailbox.User, name string) (err error) {
	var info mailstore.Info
	if upstream(u) {
		info, err = s.o.Folder(ctx, u.Name, name)
	} else {
		info, err = s.o.Store.Lookup(ctx, u.Account, name)
	}
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return refuse(mailbox.NonExistent, "there is no folder "+clip(name, 100))
	case err == nil && slices.Contains(info.SpecialUse, junk):
		return refuse(mailbox.Cannot, "junk makes no notices")
	case err != nil && upstream(u):
		return refuse(mailbox.Cannot, "the user's folder cannot be read on the upstream: "+err.Error())
	}
	return err
}

// put stores a device.
func (s *Service) put(ctx context.Context, u mailbox.User, d Device) (Device, error) {
	if len(d.Folders) > maxFolders {
		return Device{}, refuse(mailbox.Limit, "a device can have at most 100 folders")
	}
	d.User, d.Renewed = u.Name, time.Now().UTC().Truncate(time.Second)
	full := false
	err := s.change(ctx, u.Account, func(list []Device) []Device {
		d.ID, full = strings.ToLower(rand.Text()[:8]), false
		if i := slices.IndexFunc(list, d.same); i >= 0 {
			d.ID = list[i].ID
			list = slices.Delete(list, i, i+1)
		}
		if len(list) >= maxDevices {
			// The list is in the order of renewal. An Apple device that is still in use registers again.
			i := slices.IndexFunc(list, func(old Device) bool { return old.Kind == Apple })
			if full = i < 0; full {
				return list
			}
			list = slices.Delete(list, i, i+1)
		}
		return append(list, d)
	})
	switch {
	case err != nil:
		return Device{}, err
	case full:
		return Device{}, refuse(mailbox.Limit, "a user can have at most 20 devices: remove one first")
	case upstream(&u):
		s.o.Watch(u.Name, d.Folders)
	}
	return d.public(), nil
}

// find returns a device with its secrets.
func (s *Service) find(ctx context.Context, account mailbox.AccountID, id string) (Device, error) {
	list, err := s.devices(ctx, account)
	if i := slices.IndexFunc(list, func(d Device) bool { return d.ID == id }); i >= 0 {
		return list[i], nil
	}
	return Device{}, cmp.Or(err, errNoDevice)
}

var errNoDevice = refuse(mailbox.NonExistent, "there is no such device")

// Remove removes a device.
func (s *Service) Remove(ctx context.Context, u mailbox.User, id string) error {
	if _, err := s.find(ctx, u.Account, id); err != nil {
		return err
	}
	return s.drop(ctx, u.Account, func(d Device) bool { return d.ID == id })
}

// Test sends a notice now. The error tells the user why the notice was not accepted.
func (s *Service) Test(ctx context.Context, u mailbox.User, id string) error {
	d, err := s.find(ctx, u.Account, id)
	if err != nil || d.ended(&u) {
		return cmp.Or(err, errNoDevice)
	}
	if d.Kind == Apple {
		err = s.loadCertificate() // the Service may not have started
	}
	if err == nil {
		err = s.send(ctx, &d, rand.Text(), "Test", "Notices of new mail arrive here.")
	}
	if err != nil {
		return refuse(mailbox.Cannot, "the test was not sent: "+err.Error())
	}
	return nil
}

// Reseal lets the devices of a user outlast the replacement of a password's hash by another hash of
// the same password. Call it before the replacement.
func (s *Service) Reseal(ctx context.Context, name, old, renewed string) error {
	u, err := s.o.Store.User(ctx, name)
	if err != nil {
		return err
	}
	return s.edit(ctx, u.Account, func(d *Device) (keep bool) {
		if slices.Contains(d.Seals, seal(old)) {
			d.EndWith(renewed)
		}
		return true
	})
}

// upstream reports whether the user's mail is on an upstream.
func upstream(u *mailbox.User) bool { return u.Created.IsZero() }

func refuse(kind mailbox.Kind, text string) error {
	return &mailbox.Error{Kind: kind, Op: "device", Text: text}
}
