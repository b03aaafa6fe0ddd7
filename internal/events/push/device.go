package push

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// The kinds of devices.
const (
	Ntfy   = "ntfy"
	Gotify = "gotify"
	Apple  = "apple"
)

// A Server is a server of ntfy or Gotify that the operator allows.
type Server struct{ Kind, URL string }

// A Device gets notices of a user's mail. Stores keep it as JSON, so the names of its fields are
// permanent.
type Device struct {
	ID      string    `json:"id"`
	User    string    `json:"user"`
	Kind    string    `json:"kind"`
	Name    string    `json:"name"`
	Server  string    `json:"server,omitempty"` // the URL; Apple has none
	Folders []string  `json:"folders"`
	Shows   string    `json:"shows,omitempty"` // one of detailLevels; a push to Apple shows nothing
	Renewed time.Time `json:"renewed"`         // when the device was last added or registered
	Expires time.Time `json:"expires,omitzero"`

	Suspended   Suspension `json:"suspended,omitempty"` // empty while the device gets notices
	SuspendedAt time.Time  `json:"suspended_at,omitzero"`

	// List leaves out the other fields.
	Topic        string `json:"topic,omitempty"` // ntfy
	Token        string `json:"token,omitempty"` // optional for ntfy
	AppleAccount string `json:"apple_account,omitempty"`
	// Spelling is zero except for Apple. An older node drops it, until the device registers again.
	Spelling spelling `json:"spelling,omitzero"`
	// Passwords are fingerprints of the password that added the device: more than one if its hash
	// was renewed. A device that an administrator has added has none.
	Passwords []uint64 `json:"seals,omitempty"`
	// SourceHash ties a device from the console to its user's password in a login source, as that of
	// mailbox.AppPassword does.
	SourceHash string `json:"source_hash,omitempty"`
	// Inbox identifies the user's account on a backend. It is zero for local users, and until the
	// backend has been asked.
	Inbox inboxID `json:"inbox,omitzero"`
}

// The lowest bits of a password's fingerprint.
const (
	externalBit = 1 << 0 // a backend or a source verifies the password
	nonZeroBit  = 1 << 1 // 0 means "no password" to package imapserver
)

// fingerprint returns the fingerprint of a password in the store. Locking the user does not change
// it.
func fingerprint(password string) uint64 {
	hash, _ := mailbox.CutLock(password)
	sum := sha256.Sum256([]byte(hash))
	return binary.BigEndian.Uint64(sum[:])&^externalBit | nonZeroBit
}

// EndWith makes the device end when the user no longer has the password with this hash.
func (d *Device) EndWith(hash string) { d.Passwords = append(d.Passwords, fingerprint(hash)) }

func (d Device) expired() bool { return !d.Expires.IsZero() && time.Now().After(d.Expires) }

// ended reports whether the device has expired, or its user no longer has its password.
func (d Device) ended(u *mailbox.User) bool {
	if d.expired() {
		return true
	}
	if len(d.Passwords) == 0 {
		return false
	}
	current := []uint64{fingerprint(u.Password)}
	for _, p := range u.AppPasswords {
		current = append(current, fingerprint(p.Hash))
	}
	for _, p := range d.Passwords {
		if p&externalBit != 0 || slices.Contains(current, p) {
			return false
		}
	}
	return true
}

// follows reports whether the device wants notices for a folder.
func (d Device) follows(folder string) bool {
	return slices.Contains(d.Folders, folder) && !d.expired()
}

// sameTarget reports whether notices for both devices go to the same place.
func (d Device) sameTarget(o Device) bool {
	return d.Kind == o.Kind && d.Server == o.Server && cmp.Or(d.Topic, d.Token) == cmp.Or(o.Topic, o.Token)
}

// public returns the device without its secrets.
func (d Device) public() Device {
	d.Topic = ""
	d.Token = ""
	d.AppleAccount = ""
	d.Spelling = spelling{}
	d.Passwords = nil
	d.SourceHash = ""
	d.Inbox = inboxID{}
	return d
}
