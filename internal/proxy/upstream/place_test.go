package upstream

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestMovedUser: each user is on one server. If a login finds another server, the old clients leave
// first. The mailboxes keep their IDs.
func TestMovedUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		f := newFleet(t, "one two", nil)
		defer f.Close()
		f.at("ada", "one")
		f.at("bob", "two")
		u, err := f.client("ada", "secret")
		f.must(err)
		_, err = f.client("bob", "secret")
		f.must(err)
		same(t, "connections", f.connections(), []string{"ada one", "bob two"})
		f.use(u)
		box := f.lookup("INBOX").ID
		defer f.Watch(box)()

		begun := time.Now()
		_, err = f.client("ada", "secret")
		f.must(err)
		if took := time.Since(begun); took > 0 {
			t.Errorf("a login with a known password took %s", took)
		}
		f.at("ada", "two")
		synctest.Sleep(time.Minute)
		again, err := f.client("ada", "secret")
		f.must(err)
		same(t, "connections after the move", f.connections(), []string{"ada two"}) // bob's has been idle for too long
		same(t, "account", again.Account, u.Account)
		f.use(again)
		same(t, "mailbox", f.lookup("INBOX").ID, box)
		if took := time.Since(begun) - time.Minute; took > evictInterval {
			t.Errorf("the move took %s", took)
		}
		synctest.Sleep(time.Second) // until the watcher has its connection
		f.at("ada", "one")
		f.Relocate("ada")
		_, err = f.client("ada", "secret")
		f.must(err)
		same(t, "connections after a kick", f.connections(), []string{"ada one"})
		f.at("ada", "two")
		f.leave(u)
		synctest.Sleep(time.Hour)
		same(t, "connections at last", f.connections(), []string(nil))
		same(t, "affinities", len(f.Store.serverList()[0].placed.affinities), 1)
		servers := f.ServerStats() // of the last 10 minutes
		if len(servers) != 1 || servers[0].Name != "two:143" || servers[0].Users != 1 || f.Stats()[0].Opened != 4 {
			t.Errorf("statistics %+v, sum %+v", servers, f.Stats()[0])
		}
	})
}

// TestServerDown: while a server is down, only its own users wait.
func TestServerDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		f := newFleet(t, "one two home", nil)
		defer f.Close()
		f.at("ada", "one")
		f.at("bob", "two")
		f.places["eve"] = Place{} // at the address of the backend
		f.servers["one:143"].down = true
		for range 3 {
			_, err := f.client("ada", "secret")
			f.kind(err, mailbox.Unavailable)
			for _, user := range []string{"bob", "eve"} {
				u, err := f.client(user, "secret")
				f.must(err)
				f.leave(u)
			}
		}
		same(t, "attempts", f.servers["one:143"].dials, 3)
		same(t, "connections", f.connections(), []string{"bob two", "eve home"})
		for _, st := range f.ServerStats() {
			if st.Down != (st.Name == "one:143") {
				t.Errorf("stats %+v, want only one:143 down", st)
			}
		}
		same(t, "the upstream is down", f.Stats()[0].Down, true)
		f.servers["one:143"].down = false
		synctest.Sleep(time.Minute)
		_, err := f.client("ada", "secret")
		f.must(err)
	})
}

// TestInvalidPlace: if a login names no valid server, it fails for now, and no server is asked.
func TestInvalidPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		f := newFleet(t, "one", func(o *ServerOptions) {
			o.MaxServers = 2
			o.Dialer.Addr = ""
		})
		defer f.Close()
		f.route = func(l *RoutedLogin) {
			l.Place = &Place{Address: strings.TrimPrefix(l.User, "at "), Security: imapclient.Plain}
		}
		for user, want := range map[string]string{
			"at ":    "neither the lookup nor the [[upstream]] names a server",
			"at one": "host:port", "at one:0": "port", "at one:x": "port", "at one:65536": "port", "at :143": "neither a host name", "at 0.0.0.0:143": "no server",
			"at a b:143": "neither a host name", "at http://one:143": "host:port", "at u@one:143": "neither a host name", "at [::]:143": "no server", "at one\r\n:143": "neither a host name",
			"at nowhere:143": "no such host",
		} {
			_, err := f.client(user, "secret")
			f.kind(err, mailbox.Unavailable)
			if !strings.Contains(fmt.Sprint(err), want) || errors.Is(err, ErrCredentials) {
				t.Errorf("%q: %v, want %s", user, err, want)
			}
		}
		same(t, "logins at servers", len(f.servers["one:143"].came()), 0)

		// The number of servers is limited, but unused ones make room.
		f.servers["two:143"], f.servers["three:143"] = f.servers["one:143"], f.servers["one:143"]
		for _, user := range []string{"at one:143", "at two:143"} {
			_, err := f.client(user, "secret")
			f.must(err)
		}
		_, err := f.client("at three:143", "secret")
		if f.kind(err, mailbox.Unavailable); !strings.Contains(fmt.Sprint(err), "max_servers") {
			t.Error(err)
		}
	})
}

// TestLoop: the server of a user leads back to the same login. The chain of logins ends soon.
func TestLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var f *fleet
		f = newFleet(t, "one", func(o *ServerOptions) {
			o.LoginBurst, o.LoginInterval = 1000, 0
			connect := o.Dialer.Connect
			o.Dialer.Connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if _, err := f.logIn(ctx, "ada", "secret"); err != nil {
					return nil, err
				}
				return connect(ctx, network, addr)
			}
		})
		defer f.Close()
		f.at("ada", "one")
		begun := time.Now()
		_, err := f.client("ada", "secret")
		f.kind(err, mailbox.Unavailable)
		if n := f.routed; time.Since(begun) > time.Second || n > 2*(maxUses+1) || !strings.Contains(err.Error(), "lead back here") {
			t.Errorf("%d logins in %s: %v", n, time.Since(begun), err)
		}
	})
}

// TestOtherCredentials: a lookup may name the credentials for the server. It has then verified the password
// itself.
func TestOtherCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		f := newFleet(t, "one", nil)
		defer f.Close()
		f.at("bob", "one")
		f.route = func(l *RoutedLogin) {
			f.setPlace(l)
			l.Pool = new(imapclient.PasswordLogin("bob*proxy", "sesame"))
			l.Verified = true
		}
		u, err := f.client("bob", "secret")
		f.must(err)
		f.use(u)
		f.must(f.another())
		logins := slices.DeleteFunc(f.servers["one:143"].came(), func(c string) bool { return !strings.HasPrefix(c, "LOGIN") })
		same(t, "logins", logins, []string{`LOGIN "bob*proxy" "sesame"`, `LOGIN "bob*proxy" "sesame"`})
		f.refuses = "sesame"
		_, err = f.client("bob", "other") // not trusted: the server is asked
		f.kind(err, mailbox.Unavailable)
		// From now on the server must verify passwords, although the user is logged in already.
		f.route, f.refuses = f.setPlace, "guess"
		if _, err = f.client("bob", "guess"); !errors.Is(err, ErrCredentials) {
			t.Errorf("a password that nobody has verified: %v", err)
		}
	})
}

// TestLeaveAndLost: the locator takes the server away. Release is called once, after the last
// connection.
func TestLeaveAndLost(t *testing.T) {
	for name, limit := range map[string]time.Duration{"leave": evictInterval, "lost": 0} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			f := newFleet(t, "one two", nil)
			defer f.Close()
			take, released := make(chan struct{}), 0
			f.at("ada", "one")
			p := f.places["ada"]
			if p.Leave = take; name == "lost" {
				p.Leave, p.Lost = make(chan struct{}), take
			}
			p.Release = func() {
				if released++; len(f.connections()) > 0 && released == 2 {
					t.Errorf("%s: released with connections %q", name, f.connections())
				}
			}
			f.places["ada"] = p
			u, err := f.client("ada", "secret")
			f.must(err)
			_, err = f.client("ada", "secret") // the second place is the same server, and is released at once
			f.must(err)
			same(t, "released", released, 1)
			work, err := f.latestSession(u.Account).Get(t.Context(), connpool.Need{})
			f.must(err)
			f.at("ada", "two")
			close(take)
			begun := time.Now()
			synctest.Wait()
			if err := work.Do(t.Context(), &imapclient.Noop{}); (err != nil) != (name == "lost") {
				t.Errorf("%s: a command in progress: %v", name, err)
			}
			for work.Err() == nil && time.Since(begun) <= limit {
				synctest.Sleep(time.Millisecond)
			}
			if took := time.Since(begun); took > limit {
				t.Errorf("%s: closed after %s", name, took)
			}
			same(t, "released before the end of the command", released, 1)
			work.Release()
			synctest.Sleep(evictInterval)
			same(t, "released at last", released, 2)
			_, err = f.client("ada", "secret")
			f.must(err)
			same(t, "connections", f.connections(), []string{"ada two"})
		})
	}
}

// TestLostDuringLogin: if the locator takes the server away while the node logs in there, the connection ends
// at once, and not after the login.
func TestLostDuringLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		f := newFleet(t, "one", nil)
		defer f.Close()
		f.at("ada", "one")
		p, lost := f.places["ada"], make(chan struct{})
		p.Lost = lost
		f.places["ada"] = p
		f.servers["one:143"].reply = func(string) string { return "* OK busy\n" }
		time.AfterFunc(time.Second, func() { close(lost) })
		begun := time.Now()
		_, err := f.client("ada", "secret")
		f.kind(err, mailbox.Unavailable)
		if took := time.Since(begun); took != time.Second {
			t.Errorf("the login ended after %s", took)
		}
	})
}

// TestManyMoves moves users at random while clients come and go. No user ever has connections to two
// servers (see fleet), each Place is released once, and nothing is left.
func TestManyMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		servers := strings.Fields("one two three four")
		var given, released atomic.Int64
		var mu sync.Mutex
		taken := map[string]chan struct{}{} // by user: the channel of the last Place
		f := newFleet(t, strings.Join(servers, " "), func(o *ServerOptions) { o.Trust = 5 * time.Second })
		f.route = func(l *RoutedLogin) {
			time.Sleep(rand.N(20 * time.Millisecond))
			f.setPlace(l)
			p := l.Place
			given.Add(1)
			var once atomic.Bool
			p.Release = func() {
				if released.Add(1); once.Swap(true) {
					t.Error("released twice")
				}
			}
			mu.Lock()
			defer mu.Unlock()
			if taken[l.User] == nil {
				taken[l.User] = make(chan struct{})
			}
			p.Leave, p.Lost = taken[l.User], taken[l.User]
			if rand.N(2) == 0 {
				p.Lost = nil
			}
		}
		defer f.Close()
		var clients sync.WaitGroup
		works, fails := 0, 0
		for i := range 20 {
			user := fmt.Sprint("user", i%5)
			f.at(user, servers[0])
			clients.Go(func() {
				for range 50 {
					time.Sleep(rand.N(3 * time.Second))
					u, err := f.client(user, "secret")
					if err == nil {
						_, err = f.Lookup(mailbox.WithCredential(t.Context(), u.Credential), u.Account, "INBOX")
						time.Sleep(rand.N(3 * time.Second))
						f.leave(u)
					} else {
						f.kind(err, mailbox.Unavailable)
					}
					mu.Lock()
					if err == nil {
						works++
					} else {
						fails++
					}
					mu.Unlock()
				}
			})
			clients.Go(func() {
				for range 10 {
					time.Sleep(rand.N(15 * time.Second))
					f.at(user, servers[rand.N(len(servers))])
					mu.Lock()
					if taken[user] != nil && rand.N(2) == 0 {
						close(taken[user])
						taken[user] = nil
					}
					mu.Unlock()
				}
			})
		}
		clients.Wait()
		synctest.Sleep(time.Minute)
		same(t, "connections", f.connections(), []string(nil))
		same(t, "stays", len(f.Store.serverList()[0].placed.affinities), 0)
		same(t, "released places", released.Load(), given.Load())
		if works < 10*fails {
			t.Errorf("%d logins work, %d fail", works, fails)
		}
	})
}
