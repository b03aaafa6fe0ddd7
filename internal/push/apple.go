package push

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/internal/textfile"
	"github.com/starling-mail/starling/mailbox"
)

// A Certificate allows pushes to Apple Mail.
type Certificate struct {
	tls.Certificate
	Topic string

	key    []byte // the private key, encoded
	client *http.Client
}

// LoadCertificate reads a PEM file with a certificate of Apple's and its key.
func LoadCertificate(file string) (*Certificate, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair([]byte(text), []byte(text))
	if err != nil {
		return nil, err
	}
	c := &Certificate{Certificate: pair}
	for _, name := range pair.Leaf.Subject.Names {
		if name.Type.Equal(asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}) { // UID
			c.Topic, _ = name.Value.(string)
		}
	}
	if c.Topic == "" {
		return nil, errors.New("this is no certificate for pushes: its subject has no UID with the topic")
	}
	c.key, err = x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	return c, err
}

// Certificate returns the certificate in use, or nil. s may be nil.
func (s *Service) Certificate() *Certificate {
	if s == nil {
		return nil
	}
	return s.apple.Load()
}

// loadCertificate begins to use the certificate in the file, if it is a new one.
func (s *Service) loadCertificate() error {
	if s.o.AppleCertificate == "" {
		return nil
	}
	old := s.apple.Load()
	c, err := LoadCertificate(s.o.AppleCertificate)
	if err != nil || old != nil && old.Leaf.Equal(c.Leaf) {
		return err
	}
	c.client = s.newClient(c.Certificate)
	if s.apple.Store(c); old != nil {
		old.client.CloseIdleConnections()
	}
	return nil
}

// Seal implements imapserver.ApplePush.
func (s *Service) Seal(u *mailbox.User, shown auth.Credentials) uint64 {
	switch {
	case u.Agent != nil, upstream(u) && (shown.Identity != "" && shown.Identity != shown.User || !s.o.CanWatch(u.Name)):
		return 0
	case u.Password == "" && shown.Password != "":
		return s.foreignSeal(u.Name, shown.Password)
	}
	return seal(u.Password)
}

// foreignSeal returns the seal of a password that an upstream or a source verifies. It depends on the
// certificate's key, so that the store alone does not help to guess the password.
func (s *Service) foreignSeal(user, password string) uint64 {
	mac := hmac.New(sha256.New, s.apple.Load().key)
	mac.Write([]byte(user + "\x00" + password))
	return binary.BigEndian.Uint64(mac.Sum(nil)) | foreign
}

// Refused implements imapserver.ApplePush. Upstreams and sources do not report a new password. But a
// push makes the device log in with the old one, and that ends the device.
func (s *Service) Refused(ctx context.Context, shown auth.Credentials) {
	u, err := s.o.User(ctx, shown.User)
	if err != nil || shown.Password == "" {
		return
	}
	refused := s.foreignSeal(u.Name, shown.Password)
	s.logFailure(s.drop(ctx, u.Account, func(d Device) bool { return slices.Contains(d.Seals, refused) }), "cannot remove the device of a refused password")
}

var (
	appleAccount = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
	appleToken   = regexp.MustCompile(`^[[:xdigit:]]{64}$`)
)

// Register implements imapserver.ApplePush. A device registers in each of its sessions.
func (s *Service) Register(ctx context.Context, user string, seal uint64, a wire.ApplePush) (topic string, err error) {
	switch {
	case !appleAccount.MatchString(a.AccountID):
		return "", refuse(mailbox.Cannot, "aps-account-id must be a UUID")
	case !appleToken.MatchString(a.Token):
		return "", refuse(mailbox.Cannot, "aps-device-token must have 64 hexadecimal digits")
	case a.Subtopic != "com.apple.mobilemail":
		return "", refuse(mailbox.Cannot, "aps-subtopic must be com.apple.mobilemail")
	}
	u, err := s.o.User(ctx, user)
	if err != nil {
		return "", err
	}
	_, err = s.put(ctx, u, Device{Kind: Apple, Name: "Apple Mail", Token: strings.ToLower(a.Token), AppleAccount: a.AccountID,
		Folders: a.Mailboxes, Seals: []uint64{seal}, Expires: time.Now().Add(registrationLife).UTC().Truncate(time.Second)})
	return s.apple.Load().Topic, err
}

// registrationLife is how long an Apple device gets pushes after it has registered.
const registrationLife = 30 * 24 * time.Hour
