package connpool_test

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestOneLoginAfterAKick: connections that have ended together cause one login, also if their
// watchers notice it one after the other.
func TestOneLoginAfterAKick(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		watchers := []*connpool.Lease{getWatcher(t, c.session()), getWatcher(t, c.session())}
		f.cut()
		_, before := f.count()
		for _, l := range watchers {
			_ = l.Do(t.Context(), &imapclient.Noop{})
			l.Release()
			c.mustRun()
		}
		if _, now := f.count(); now != before+1 {
			t.Errorf("%d logins", now-before)
		}
	})
}

// TestServerKickEndsTrust: after a kick the server decides on a new login, even if the pool has not
// used the connection since.
func TestServerKickEndsTrust(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable = true })
		defer mustLogin(t, s).Release()
		f.set(func() { f.password = "other" })
		f.cut()
		if _, err := s.Login(t.Context(), "ada", secret); !imapclient.LoginRefused(err) {
			t.Errorf("the old password: %v", err)
		}
	})
}

// TestByeWithoutClose: a kick is noticed even if the server leaves the connection open.
func TestByeWithoutClose(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable = true })
		c := logIn(t, s, secret)
		f.set(func() {
			f.password = "other"
			for nc := range f.open {
				nc.Send("* BYE kicked\r\n")
				f.mute = nc
			}
		})
		synctest.Sleep(time.Minute + imapclient.DefaultTimeouts().Response)
		c.expectEnded(true)
	})
}

// TestWatchersShareThePause: after a temporary refusal, the watchers of a credential do not each
// try to log in.
func TestWatchersShareThePause(t *testing.T) {
	failedLogins := func(count int) (refused int) {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.checkable = true })
			c := logIn(t, s, secret)
			f.set(func() { f.password, f.refusal = "other", "NO [INUSE] wait" })
			f.cut()
			var watchers sync.WaitGroup
			for range count {
				watchers.Go(func() {
					if _, err := tryWatch(c.ctx, c.session(), scheduler.WatchInbox); err == nil {
						t.Error("a watcher has got a connection")
					}
				})
			}
			watchers.Wait()
			f.set(func() { refused = f.refused })
		})
		return refused
	}
	if one, many := failedLogins(1), failedLogins(20); one == 0 || many != one {
		t.Errorf("%d failed logins for 20 watchers, %d for one", many, one)
	}
}

// TestLastConnectionsExceedTheMaximum: credentials do not push out each other's last connections.
func TestLastConnectionsExceedTheMaximum(t *testing.T) {
	bubble(t, func(o *connpool.Options) { o.MaxConnections = 1 }, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.others = []string{"phone"} })
		laptop, phone := logIn(t, s, secret), logIn(t, s, password("phone"))
		phone.mustRun()
		_, before := f.count()
		for range 3 {
			laptop.mustRun()
			phone.mustRun()
		}
		if open, now := f.count(); open != 2 || now != before {
			t.Errorf("%d connections, %d logins", open, now-before)
		}
	})
}

// TestCredentialsKeptApart checks the alerts and cache keys of credentials, and their order.
func TestCredentialsKeptApart(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.others = []string{"phone"} })
		first := logIn(t, s, secret)
		laptop := first.credential.(*connpool.Credential)
		phone := logIn(t, s, password("phone")).credential.(*connpool.Credential)
		laptop.Alerts().Add("your password expires")
		if texts, _ := phone.Alerts().After(0); len(texts) > 0 || phone.Key() == laptop.Key() {
			t.Errorf("alerts %q, keys %d and %d", texts, phone.Key(), laptop.Key())
		}
	})
}

// TestKeyOfLaterLogins: the user's own password finds its cache again. A delegate's does not,
// because the name may have a new owner.
func TestKeyOfLaterLogins(t *testing.T) {
	for _, acting := range []bool{false, true} {
		bubble(t, nil, func(t *testing.T, _ *backend, s *connpool.Server) {
			key := func() uint64 {
				c := logIn(t, s, connpool.Login{Auth: secret.Auth, Acting: acting})
				defer c.account.Close()
				return c.credential.(*connpool.Credential).Key()
			}
			if before, after := key(), key(); (before == after) == acting {
				t.Errorf("acting %t: keys %d and %d", acting, before, after)
			}
		})
	}
}

// from returns a login with the password "secret" of a client at this address.
func from(address string) connpool.Login {
	return connpool.Login{Auth: secret.Auth, Remote: netip.MustParseAddr(address)}
}

func forwarding(o *connpool.Options) { o.Forward = true }

// TestBannedAddress: a kick of the user or of one address ends the clients at a banned address,
// whichever has logged in last.
func TestBannedAddress(t *testing.T) {
	addresses := []string{"192.0.2.1", "192.0.2.2"}
	for _, banned := range addresses {
		for _, kicked := range []string{"secret", banned} {
			bubble(t, forwarding, func(t *testing.T, f *backend, s *connpool.Server) {
				f.set(func() { f.checkable = true })
				clients := map[string]*client{}
				for _, address := range addresses {
					clients[address] = logIn(t, s, from(address))
				}
				synctest.Sleep(time.Hour)
				f.set(func() { f.banned = banned })
				f.kick(kicked)
				synctest.Sleep(time.Second)
				for address, c := range clients {
					if address == banned || kicked == banned { // a direct client would have ended too
						c.expectEnded(address == banned)
					}
				}
			})
		}
	}
}

// TestAddressesShareIfUnknown: addresses that nobody learns need no connections of their own.
func TestAddressesShareIfUnknown(t *testing.T) {
	bubble(t, nil, func(t *testing.T, _ *backend, s *connpool.Server) {
		if logIn(t, s, from("192.0.2.1")).credential != logIn(t, s, from("192.0.2.2")).credential {
			t.Error("two credentials without forwarding")
		}
		first, second := from("192.0.2.1"), from("192.0.2.2")
		first.Verifier, second.Verifier = lookup{}, lookup{}
		if logInAs(t, s, "bob", first).credential == logInAs(t, s, "bob", second).credential {
			t.Error("one credential with a lookup")
		}
	})
}

// TestShareAddresses: with this option addresses share a credential, but the server still decides
// on the login from a new one.
func TestShareAddresses(t *testing.T) {
	bubble(t, func(o *connpool.Options) { o.Forward, o.ShareAddresses = true, true }, func(t *testing.T, f *backend, s *connpool.Server) {
		if logIn(t, s, from("192.0.2.1")).credential != logIn(t, s, from("192.0.2.2")).credential {
			t.Error("two credentials")
		}
		f.set(func() { f.banned = "192.0.2.3" })
		if _, err := s.Login(t.Context(), "ada", from("192.0.2.3")); !imapclient.LoginRefused(err) {
			t.Errorf("a banned address: %v", err)
		}
	})
}

// TestNewPasswordEndsNobody: the login with a new password tries no earlier one.
func TestNewPasswordEndsNobody(t *testing.T) {
	bubble(t, forwarding, func(t *testing.T, f *backend, s *connpool.Server) {
		earlier := logIn(t, s, from("192.0.2.1"))
		logIn(t, s, from("192.0.2.2"))
		f.set(func() { f.password = "new" })
		logIn(t, s, password("new"))
		earlier.expect("secret")
		if f.refused != 0 {
			t.Errorf("%d failed logins", f.refused)
		}
	})
}

// TestLimitOfOneAddress: room is made where the limit counts.
func TestLimitOfOneAddress(t *testing.T) {
	bubble(t, forwarding, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most, f.limitByAddress = 2, true })
		other := logIn(t, s, from("192.0.2.1"))
		other.expectOn(connpool.Need{Fresh: true}, "secret")
		full := logIn(t, s, from("192.0.2.2"))
		watchAll(t, full.ctx, full.session())
		full.mustRun()
		f.set(func() { f.others = []string{"phone"} })
		phone := password("phone")
		phone.Remote = netip.MustParseAddr("192.0.2.2")
		logIn(t, s, phone).expect("phone")
		if open, _ := f.count(); open != 4 {
			t.Errorf("%d connections, want two for each address", open)
		}
	})
}

// TestOneFailureForAllAddresses: a withdrawn password causes one failed login, however many
// addresses have used it.
func TestOneFailureForAllAddresses(t *testing.T) {
	bubble(t, forwarding, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.checkable, f.others = true, []string{"laptop"} })
		var team []*client
		for i := range 10 {
			team = append(team, logIn(t, s, from(fmt.Sprint("192.0.2.", i))))
		}
		laptop := logIn(t, s, password("laptop"))
		f.set(func() { f.password = "other" })
		f.kick("secret")
		synctest.Sleep(time.Minute)
		for _, c := range team {
			c.expectEnded(true)
		}
		laptop.expectEnded(false)
		if f.refused != 1 {
			t.Errorf("%d failed logins", f.refused)
		}
	})
}

// TestRoamingClient: each address of a phone costs one login, and leaves no connection behind.
func TestRoamingClient(t *testing.T) {
	bubble(t, func(o *connpool.Options) { o.Forward, o.MaxConnections = true, 1 }, func(t *testing.T, f *backend, s *connpool.Server) {
		logIn(t, s, from("198.51.100.1"))
		const moves = 15
		for i := range moves {
			phone := logIn(t, s, from(fmt.Sprint("192.0.2.", i)))
			phone.mustRun()
			phone.credential.Release(phone)
		}
		if open, logins := f.count(); open > 2 || logins != 1+moves {
			t.Errorf("%d connections, %d logins", open, logins)
		}
	})
}

// TestLastingLimitIsTestedSeldom: a credential that has lost its room does not ask for it every few
// seconds for ever.
func TestLastingLimitIsTestedSeldom(t *testing.T) {
	bubble(t, forwarding, func(t *testing.T, f *backend, s *connpool.Server) {
		f.set(func() { f.most = 1 })
		first := logIn(t, s, from("192.0.2.1"))
		logIn(t, s, from("192.0.2.2"))
		_, before := f.count()
		synctest.Sleep(10 * time.Minute)
		if _, now := f.count(); now-before > 15 {
			t.Errorf("%d attempts in 10 minutes", now-before)
		}
		first.mustRun()
	})
}
