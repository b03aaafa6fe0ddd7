package upstream

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// A fleet has many servers of one backend, and the clients that are logged in. It fails the test if a
// user ever has connections to two servers.
type fleet struct {
	*testStore
	servers map[string]*scriptedServer // by address
	// route completes a login, as package proxy does.
	route func(*RoutedLogin)

	mu      sync.Mutex
	places  map[string]Place          // by user
	routed  int                       // calls of setPlace
	users   map[*imaptest.Conn]string // "user server" of each connection after its login
	logins  map[mailbox.AccountID]int
	refuses string // a password that all servers refuse
}

func newFleet(t *testing.T, names string, change func(*ServerOptions)) *fleet {
	f := &fleet{servers: map[string]*scriptedServer{}, places: map[string]Place{}, users: map[*imaptest.Conn]string{}, logins: map[mailbox.AccountID]int{}}
	for name := range strings.FieldsSeq(names) {
		s := newLoginServer(t, "IDLE", nil)
		usual := s.reply
		s.reply = func(command string) string {
			if user, ok := strings.CutPrefix(command, "LOGIN "); ok {
				return f.loggedIn(s.speaker, name, user)
			}
			return usual(command)
		}
		s.idles = map[*imaptest.Conn]string{}
		f.servers[name+":143"] = s
	}
	o := options(&imapclient.Dialer{Addr: "home:143", Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(), Connect: f.connect})
	o.ManyServers = true
	f.route = f.setPlace
	if change != nil {
		change(&o)
	}
	f.testStore = &testStore{T: t}
	f.Store, f.bus = openWithBus(t, StoreOptions{Servers: []ServerOptions{o}, Log: zerolog.Nop(), LogOut: f.logOut})
	return f
}

func (f *fleet) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	s := f.servers[addr]
	if s == nil {
		return nil, errors.New("no such host")
	}
	nc, err := s.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	c := nc.(*imaptest.Conn)
	ended := c.Ended
	c.Ended = func() {
		ended()
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.users, c)
	}
	return nc, nil
}

func (f *fleet) loggedIn(c *imaptest.Conn, server, login string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	user, password, _ := strings.Cut(strings.ToLower(login), " ")
	if strings.Trim(password, `"`) == f.refuses {
		return "$ NO [AUTHENTICATIONFAILED] no\n"
	}
	for _, other := range f.users {
		if u, at, _ := strings.Cut(other, " "); u == user && at != server {
			f.Errorf("%s has connections to the servers %s and %s", user, at, server)
		}
	}
	f.users[c] = user + " " + server
	return ""
}

// setPlace gives a login the present place of its user.
func (f *fleet) setPlace(l *RoutedLogin) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.routed++
	l.Place = new(f.places[l.User])
}

// at sets the server of a user.
func (f *fleet) at(user, server string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.places[user] = Place{Address: server + ":143", Security: imapclient.Plain}
}

// logOut ends the clients of an account after some time, as imapserver does.
func (f *fleet) logOut(id mailbox.AccountID) {
	f.mu.Lock()
	n := f.logins[id]
	f.logins[id] = 0
	f.mu.Unlock()
	for range n {
		time.AfterFunc(300*time.Millisecond, func() { f.EndLogin(id) })
	}
}

// logIn repeats a login some times while the user moves, as loginroute.Router does.
func (f *fleet) logIn(ctx context.Context, user, password string) (auth.Login, error) {
	for range 8 {
		l := f.LoginOf(netip.MustParseAddr("192.0.2.7"), user, password)
		f.route(&l)
		u, err := f.LogIn(ctx, l)
		if !errors.Is(err, ErrMoved) {
			return u, err
		}
	}
	return auth.Login{}, unavailable(ErrMoved)
}

func (f *fleet) client(user, password string) (auth.Login, error) {
	u, err := f.logIn(f.T.Context(), user, password)
	if err == nil {
		f.mu.Lock()
		f.logins[u.Account]++
		f.mu.Unlock()
	}
	return u, err
}

func (f *fleet) leave(u auth.Login) {
	id := u.Account
	f.mu.Lock()
	n := f.logins[id]
	f.logins[id] = max(n-1, 0)
	f.mu.Unlock()
	if n > 0 {
		f.EndLogin(id)
	}
}

// connections returns the connections with a login, as "user server".
func (f *fleet) connections() (list []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, at := range f.users {
		list = append(list, strings.ReplaceAll(at, `"`, ""))
	}
	slices.Sort(list)
	return slices.Compact(list)
}
