package connpool_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A client holds a credential until the test ends.
type client struct {
	t          *testing.T
	account    *connpool.Account
	credential mailbox.Credential
	ctx        context.Context
	ended      atomic.Bool
}

func (c *client) session() connpool.Session {
	return connpool.Session{Credential: c.credential.(*connpool.Credential)}
}

func (c *client) Revoked(*mailbox.Error) { c.ended.Store(true) }

func logIn(t *testing.T, s *connpool.Server, l connpool.Login) *client {
	t.Helper()
	return logInAs(t, s, "ada", l)
}

func logInAs(t *testing.T, s *connpool.Server, name string, l connpool.Login) *client {
	t.Helper()
	a, err := s.Login(t.Context(), name, l)
	if err != nil {
		t.Fatal(err)
	}
	c := &client{t: t, account: a, credential: a.CredentialOf(l)}
	c.ctx = mailbox.WithCredential(t.Context(), c.credential)
	c.credential.Hold(c)
	t.Cleanup(a.Release)
	return c
}

// run runs a command, and returns the password with which its connection has logged in.
func (c *client) run(w connpool.Need) (password string, err error) {
	check := func(c *imapclient.Conn) error { return c.Do(context.Background(), &imapclient.Raw{Command: "CHECK"}) }
	err = c.session().Run(c.ctx, w, check)
	if answer, ok := errors.AsType[*imapclient.StatusError](err); ok && answer.Code == "CANNOT" {
		return answer.Text, nil
	}
	return "", err
}

func (c *client) mustRun() {
	c.t.Helper()
	if _, err := c.run(connpool.Need{}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *client) expect(password string) {
	c.t.Helper()
	c.expectOn(connpool.Need{}, password)
}

func (c *client) expectOn(w connpool.Need, password string) {
	c.t.Helper()
	if got, err := c.run(w); got != password {
		c.t.Errorf("the command has run on a connection of %q, want %q; error %v", got, password, err)
	}
}

func (c *client) expectEnded(want bool) {
	c.t.Helper()
	if c.ended.Load() != want {
		c.t.Errorf("the client was ended: %t", !want)
	}
}

// behindMaster returns a login whose further connections have the password "toor".
func behindMaster(p string) connpool.Login {
	l := password(p)
	l.Pool = new(password("toor").Auth)
	return l
}

// TestOwnConnectionsOnly: commands and watchers get only connections of their credential, even if
// the account may have no more than one.
func TestOwnConnectionsOnly(t *testing.T) {
	for _, most := range []int{1, 5} {
		bubble(t, func(o *connpool.Options) { o.MaxConnections = most }, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.others = []string{"reader"} })
			reader, owner := logIn(t, s, password("reader")), logIn(t, s, secret)
			reader.expect("reader")
			owner.expect("secret")

			for _, need := range []connpool.Need{{}, {Fresh: true}} {
				reader.expectOn(need, "reader")
				owner.expectOn(need, "secret")
				synctest.Sleep(time.Hour)
			}
			for _, c := range []*client{reader, owner} {
				l := getWatcher(t, c.session())
				if l.Credential() != c.credential {
					t.Error("a watcher has got the connection of another credential")
				}
				l.Release()
			}
		})
	}
}

// TestDelegateGetsNoMaster: somebody who acts for the user may have fewer rights than the master.
func TestDelegateGetsNoMaster(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.others = []string{"toor", "delegate"} })
		acting := behindMaster("delegate")
		acting.Acting = true
		logIn(t, s, acting).expectOn(connpool.Need{Fresh: true}, "delegate")
		logIn(t, s, behindMaster("secret")).expectOn(connpool.Need{Fresh: true}, "toor")
	})
}

// TestRefusedMaster: without the master user, clients go on with their own credentials.
func TestRefusedMaster(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, behindMaster("secret"))
		for range 3 {
			c.expectOn(connpool.Need{Fresh: true}, "secret")
		}
		if f.refused != 1 {
			t.Errorf("%d failed logins of the master user", f.refused)
		}
	})
}

// TestOneConnectionIsKept: each credential with clients keeps one connection, which gets a NOOP
// before the server's autologout.
func TestOneConnectionIsKept(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.others, f.checkable = []string{"phone"}, true })
		logIn(t, s, secret).expectOn(connpool.Need{Fresh: true}, "secret")
		phone := logIn(t, s, password("phone"))
		_, logins := f.count()
		synctest.Sleep(time.Hour)
		if open, now := f.count(); open != 2 || now != logins || f.noops < 4 || f.noops > 5 {
			t.Errorf("in an hour: %d connections, %d logins, %d NOOPs", open, now-logins, f.noops)
		}
		phone.credential.Release(phone)
		synctest.Sleep(time.Second)
		if open, _ := f.count(); open != 1 {
			t.Errorf("%d connections for one credential with clients", open)
		}
	})
}

// TestKickEndsOneCredential: a kick ends the clients of a withdrawn password, even if they send
// nothing, or a master user could log in for them. Other clients stay.
func TestKickEndsOneCredential(t *testing.T) {
	for _, login := range []func(string) connpool.Login{password, behindMaster} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.others, f.checkable = []string{"phone", "toor"}, true })
			phone, laptop := logIn(t, s, login("phone")), logIn(t, s, login("secret"))
			f.set(func() { f.others = []string{"toor"} })
			synctest.Sleep(time.Hour)
			phone.expectEnded(false) // like a direct connection

			f.kick("phone")
			synctest.Sleep(time.Second)
			phone.expectEnded(true)
			if _, err := phone.run(connpool.Need{}); !imapclient.LoginRefused(err) {
				t.Errorf("a command after the end: %v", err)
			}
			laptop.expect("secret")
			laptop.expectEnded(false)
		})
	}
}

// TestRefusalKeepsConnections: clients whose password is refused continue on their connections, and
// cause at most one failed login, until the server closes the last one.
func TestRefusalKeepsConnections(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable = true })
		c := logIn(t, s, secret)
		f.set(func() { f.password = "other" })
		for range 3 {
			synctest.Sleep(time.Hour)
			c.expectOn(connpool.Need{Fresh: true}, "secret")
		}
		c.expectEnded(false)
		if f.refused != 1 {
			t.Errorf("%d failed logins", f.refused)
		}
		f.cut()
		synctest.Sleep(2 * time.Second)
		c.expectEnded(true)
	})
}

// TestRefusalsFailClosed: a refusal ends the clients after one attempt, unless it is known to be
// temporary. Then the attempts are spaced out, and the clients go on afterwards.
func TestRefusalsFailClosed(t *testing.T) {
	for refusal, ends := range map[string]bool{
		"NO Account is disabled":                            true,
		"NO":                                                true,
		"NO Zugriff verweigert":                             true,
		"BAD what":                                          true,
		"BYE go away":                                       false,
		"BYE Connection queue full":                         false,
		"BYE Account is locked":                             true,
		"BYE Authentication failed":                         true,
		"BYE [EXPIRED] go away":                             true,
		"NO [CONTACTADMIN] try again later":                 true,
		"NO [AUTHENTICATIONFAILED] try again later":         true,
		"NO [ALERT] Your account is temporarily locked":     true,
		"NO [UNAVAILABLE] authentication database disabled": false,
		"NO [INUSE] locked":                                 false,
		"NO LOGIN failed, try again later":                  false,
		"NO Too many simultaneous connections":              false,
		"BYE Server shutting down.":                         false,
	} {
		t.Run(refusal, func(t *testing.T) {
			bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
				f.set(func() { f.checkable = true })
				c := logIn(t, s, secret)
				f.set(func() { f.password, f.refusal = "other", refusal })
				f.cut()
				var commands sync.WaitGroup
				for range 5 {
					commands.Go(func() { c.credential.Check(c.ctx) })
				}
				commands.Wait()
				c.expectEnded(ends)
				synctest.Sleep(10 * time.Minute)
				f.set(func() {
					f.password = "secret"
					if ends && f.refused != 1 || f.refused > 160 {
						t.Errorf("%d failed logins in 10 minutes", f.refused)
					}
				})
				if _, err := c.run(connpool.Need{}); (err != nil) != ends {
					t.Errorf("a command afterwards: %v", err)
				}
			})
		})
	}
}

// TestVagueRefusalsSlowDown: a server may count temporary refusals without a code as failed logins.
func TestVagueRefusalsSlowDown(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable = true })
		logIn(t, s, secret)
		f.set(func() { f.password, f.refusal = "other", "NO try again later" })
		f.cut()
		synctest.Sleep(10 * time.Minute)
		if f.refused > 16 {
			t.Errorf("%d failed logins in 10 minutes", f.refused)
		}
	})
}

// A lookup accepts each login.
type lookup struct{}

func (lookup) Accepts(context.Context) (bool, error) { return true, nil }

// A changingLookup gives the answer that the test has stored.
type changingLookup struct{ answer atomic.Value }

func (l *changingLookup) Accepts(context.Context) (bool, error) {
	if l.answer.Load() == "down" {
		return false, errors.New("the lookup is down")
	}
	return l.answer.Load() == "yes", nil
}

// TestLookupDownAtKick: clients go on while the lookup is down, and it decides when it is back.
func TestLookupDownAtKick(t *testing.T) {
	for answer, ends := range map[string]bool{"yes": false, "no": true} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.others, f.checkable = []string{"toor"}, true })
			var directory changingLookup
			directory.answer.Store("down")
			l := behindMaster("known to the lookup")
			l.Verified, l.Verifier = true, &directory
			c := logIn(t, s, l)
			f.cut()
			synctest.Sleep(time.Minute)
			c.expect("toor")
			directory.answer.Store(answer)
			synctest.Sleep(10 * time.Second)
			c.expectEnded(ends)
		})
	}
}

// TestFailingConnectionIsReplaced: a connection that answers NOOP but nothing else is not kept.
func TestFailingConnectionIsReplaced(t *testing.T) {
	for answer, failures := range map[string]int{
		"BAD User is authenticated but not connected.": 1,
		"NO Sitzung abgelaufen":                        3,
		"NO [UNAVAILABLE] backend lost":                3,
	} {
		for _, newLogin := range []bool{false, true} {
			bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
				c := logIn(t, s, secret)
				f.set(func() {
					for nc := range f.open {
						f.failing[nc] = answer
					}
				})
				for range failures {
					if _, err := c.run(connpool.Need{}); err == nil {
						t.Errorf("%q: the connection was replaced too early", answer)
					}
					if newLogin {
						c = logIn(t, s, secret)
						break
					}
				}
				c.expect("secret")
			})
		}
	}
}

// TestRefusedRequestsKeepTheConnection: refusals that name a reason are no fault of the connection.
func TestRefusedRequestsKeepTheConnection(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		for range 10 {
			l := get(t, c.session(), connpool.Need{})
			l.Refused(&imapclient.StatusError{Command: "EXAMINE", Type: "NO", Code: "NONEXISTENT"})
			l.Refused(&imapclient.StatusError{Command: "UID SEARCH", Type: "BAD", Text: "select a mailbox first"})
			l.Release()
		}
		if _, logins := f.count(); logins != 1 {
			t.Errorf("%d logins", logins)
		}
	})
}
