package push

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// registrationLife is how long an Apple device gets pushes after it has registered.
const registrationLife = 30 * 24 * time.Hour

// Seal implements imapserver.ApplePush. It returns the fingerprint of the login's password.
func (s *Service) Seal(l *auth.Login, shown auth.Credentials) uint64 {
	actsForOther := shown.Identity != "" && shown.Identity != shown.User
	switch {
	case l.Agent != nil:
		return 0
	case l.OnBackend && (actsForOther || !s.o.CanWatch(l.Name)):
		return 0
	case (l.Method == auth.BySource || l.OnBackend) && shown.Password != "":
		return s.externalFingerprint(l.Name, shown.Password)
	}
	return fingerprint(l.Hash)
}

// externalFingerprint returns the fingerprint of a password that a backend or a source verifies.
// It depends on the certificate's key, so that the store alone does not help to guess the password.
func (s *Service) externalFingerprint(user, password string) uint64 {
	mac := hmac.New(sha256.New, s.apple.Load().key)
	mac.Write([]byte(user + "\x00" + password))
	return binary.BigEndian.Uint64(mac.Sum(nil)) | externalBit
}

// Refused implements imapserver.ApplePush. Backends and sources do not report a new password. But
// a push makes the device log in with the old one, and that ends the device.
func (s *Service) Refused(ctx context.Context, shown auth.Credentials) {
	u, err := s.o.User(ctx, shown.User)
	if err != nil || shown.Password == "" {
		return
	}
	refused := s.externalFingerprint(u.Name, shown.Password)
	err = s.removeDevices(ctx, u.Account, func(d Device) bool { return slices.Contains(d.Passwords, refused) })
	s.logFailure(err, "cannot remove the device of a refused password")
}

var (
	appleAccountForm = lazy.Regexp(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
	appleTokenForm   = lazy.Regexp(`^[[:xdigit:]]{64}$`)
)

// Register implements imapserver.ApplePush. A device registers in each of its
// sessions, which also ends a suspension: it has just logged in to the current account.
func (s *Service) Register(
	ctx context.Context,
	user string,
	password uint64,
	a imapwire.ApplePush,
	spelling imapwire.Spelling,
) (topic string, err error) {
	switch {
	case !appleAccountForm().MatchString(a.AccountID):
		return "", refuse(mailbox.Cannot, "aps-account-id must be a UUID")
	case !appleTokenForm().MatchString(a.Token):
		return "", refuse(mailbox.Cannot, "aps-device-token must have 64 hexadecimal digits")
	case a.Subtopic != "com.apple.mobilemail":
		return "", refuse(mailbox.Cannot, "aps-subtopic must be com.apple.mobilemail")
	}
	u, err := s.o.User(ctx, user)
	if err != nil {
		return "", err
	}
	d := Device{
		Kind:         Apple,
		Name:         "Apple Mail",
		Token:        strings.ToLower(a.Token),
		AppleAccount: a.AccountID,
		Folders:      a.Mailboxes,
		Spelling:     newSpelling(spelling),
		Passwords:    []uint64{password},
		Expires:      time.Now().Add(registrationLife).UTC().Truncate(time.Second),
	}
	known, err := s.devices(ctx, u.Account)
	if err != nil {
		return "", err
	}
	for _, old := range known {
		if old.sameTarget(d) && old.Suspended == "" {
			d.Inbox = old.Inbox // saves a login to the backend in each session
		}
	}
	_, err = s.put(ctx, u, d)
	return s.apple.Load().Topic, err
}
