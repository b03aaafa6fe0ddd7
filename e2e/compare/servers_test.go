//go:build unix

package compare

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// firstPassword is the password of all users at the start.
const firstPassword = "password0"

// A server has the accounts of both sides.
type server struct {
	address string
	shared  string // the namespace of other users; "": none
	prefix  string // of the user's folders
	limit   int    // of a user's connections from one address; 0: none
	qresync bool
	// pushes means that the server can report the changes of all selected mailboxes unasked.
	pushes bool
	// basic means that the server lacks IDLE, MOVE, UNSELECT and keywords.
	basic        bool
	syncLiterals bool // it lacks LITERAL+

	restart     func(c *comparison) error // kills the server and starts it again
	setPassword func(user, password string) error
	// setAppPassword sets a second password, whose logins belong to an ACL group. It may be nil.
	setAppPassword func(user, password, group string) error
	// reassign gives the name to a new person, with a new password and an empty account. It may be nil.
	reassign func(c *comparison, user, password string) error
	// keepsAccount says that the connections of the previous holder keep their account.
	keepsAccount bool
}

func (s *server) folders() []string {
	return []string{s.prefix + "Work", s.prefix + "Sent", s.prefix + "Trash"}
}

// withoutQResync also lacks NOTIFY. If a server does not announce ACL, Starling may use rights that
// are a second old.
const withoutQResync = dovecot.NoQResync + " ACL"

// serverKinds have the connection limits of their Debian packages, unless the name has another one.
var serverKinds = []struct {
	name  string
	start func(*testing.T) server
}{
	{"courier", startCourier}, // first, because each of its logins takes a second
	{"dovecot", func(t *testing.T) server { return startDovecot(t, "maildir", "", dovecot.PackagedPerUser) }},
	{"dovecot-without-qresync", func(t *testing.T) server { return startDovecot(t, "sdbox", withoutQResync, dovecot.PackagedPerUser) }},
	{"cyrus", startCyrus},
	{"dovecot-limit-2", func(t *testing.T) server { return startDovecot(t, "sdbox", "", 2) }},
	{"dovecot-without-qresync-limit-4", func(t *testing.T) server { return startDovecot(t, "maildir", withoutQResync, 4) }},
}

func userNames() []string {
	return []string{direct.user(), direct.owner(), proxied.user(), proxied.owner()}
}

func startDovecot(t *testing.T, format, capability string, limit int) server {
	d, err := dovecot.Start(t.Context(), dovecot.Config{Users: userNames(), Password: firstPassword,
		Format: format, Capability: capability, Shared: true, NoSync: true, IdleCheck: time.Second, PerUser: limit,
		IndexLayout: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if log := d.Log(); t.Failed() {
			t.Logf("end of the log of Dovecot:\n%s", log[max(0, len(log)-2000):])
		}
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return server{address: d.IMAP, shared: "shared/", limit: limit, qresync: capability == "", keepsAccount: true,
		pushes: capability == "" && limit == dovecot.PackagedPerUser,
		restart: func(c *comparison) error {
			d.Crash()
			c.awaitDown()
			return d.Restart(t.Context())
		},
		setPassword:    d.SetPassword,
		setAppPassword: d.SetAppPassword,
		reassign:       func(_ *comparison, user, password string) error { return d.Reassign(user, password) },
	}
}

func startCyrus(t *testing.T) server {
	s, err := cyrus.Start(t.Context(), cyrus.Config{Users: append(userNames(), cyrus.Admin), Password: firstPassword,
		MaxChild: cyrus.PackagedMaxChild})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	setPassword := func(user, password string) error { return s.SetPassword(t.Context(), user, password) }
	return server{address: s.IMAP, shared: "Other Users/", qresync: true, pushes: true,
		restart: func(c *comparison) error {
			if err := s.Crash(); err != nil {
				return err
			}
			c.awaitDown()
			return s.Restart(t.Context())
		},
		setPassword: setPassword,
		reassign: func(c *comparison, user, password string) error {
			admin := c.dial("admin", direct, outsideAddress, s.IMAP)
			defer admin.close()
			admin.must("LOGIN " + cyrus.Admin + " " + firstPassword)
			admin.must("SETACL user/" + user + " " + cyrus.Admin + " x")
			admin.must("DELETE user/" + user)
			return setPassword(user, password)
		},
	}
}

func startCourier(t *testing.T) server {
	s, err := courier.Start(t.Context(), courier.Config{Users: userNames(), Password: firstPassword, MaxPerIP: courier.PackagedMaxPerIP})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return server{address: s.IMAP, prefix: "INBOX.", limit: courier.PackagedMaxPerIP, basic: true, syncLiterals: true,
		restart: func(*comparison) error {
			s.Disconnect()
			return nil
		},
		setPassword: func(user, password string) error {
			s.SetPassword(user, password)
			return nil
		},
	}
}
