package connpool_test

import (
	"cmp"
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// A backend is a fake server on which all users have the same password.
type backend struct {
	mu             sync.Mutex
	password       string
	others         []string                  // further valid passwords
	refusal        string                    // the answer to a wrong password; empty: a NO with a code
	checkable      bool                      // the pool can see that a connection is closed
	users          map[*imaptest.Conn]string // the password of each connection
	skipping       *imaptest.Conn            // discards its next line
	mute           *imaptest.Conn            // gets no answers
	addresses      map[*imaptest.Conn]string // that ID has forwarded
	banned         string                    // an address
	broken         []string                  // users in whose logins the server hangs up
	limitByAddress bool                      // most counts for each forwarded address
	capacity       int                       // of the whole server; further clients wait for the greeting
	whenFull       string                    // "": delay the greeting; "refuse": the login; "delay": the login, for 10 seconds
	delayed        map[*imaptest.Conn]string // the tags of these logins
	greeting       string                    // its text
	queued         []*imaptest.Conn
	refused        int
	penalty        time.Duration             // delays the acceptance of a login
	loginWork      time.Duration             // of each login; the server works on one at a time
	busyUntil      time.Time                 // with these logins
	failing        map[*imaptest.Conn]string // the answer of a connection to all commands
	perAddress     int                       // closes further connections without a greeting; 0: no limit
	down           bool                      // refuse connections
	silent         bool                      // do not answer commands
	noGreeting     bool                      // accept connections, but do not greet
	dials          []time.Time
	logins         int
	open           map[*imaptest.Conn]bool
	noops          int
	sick           bool // refuse NOOP
	most           int  // limit of connections; 0: none
}

func newBackend() *backend {
	return &backend{password: "secret", open: map[*imaptest.Conn]bool{}, delayed: map[*imaptest.Conn]string{},
		addresses: map[*imaptest.Conn]string{},
		users:     map[*imaptest.Conn]string{}, failing: map[*imaptest.Conn]string{}}
}

func (f *backend) options() connpool.Options {
	o := connpool.DefaultOptions(&imapclient.Dialer{Addr: "mail.example.org:143", Security: imapclient.Plain,
		Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(), Connect: f.connect})
	o.MaxIdle = 5 * time.Minute
	return o
}

func (f *backend) connect(context.Context, string, string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dials = append(f.dials, time.Now())
	if f.down {
		return nil, errors.New("connection refused")
	}
	nc := imaptest.NewConn()
	nc.Checkable = f.checkable
	if f.perAddress > 0 && len(f.open) >= f.perAddress {
		nc.HangUp()
		return nc, nil
	}
	nc.Tap = func(b []byte) { f.hear(nc, string(b)) }
	nc.Ended = func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.open, nc)
		delete(f.delayed, nc)
		for waiting, tag := range f.delayed {
			waiting.Send(tag + " OK [CAPABILITY IMAP4rev1] in\r\n")
			delete(f.delayed, waiting)
			break
		}
		f.queued = slices.DeleteFunc(f.queued, func(other *imaptest.Conn) bool { return other == nc })
		if len(f.queued) > 0 && len(f.open) < f.capacity {
			f.greet(f.queued[0])
			f.queued = f.queued[1:]
		}
	}
	if f.noGreeting {
		return nc, nil
	}
	if f.capacity > 0 && len(f.open) >= f.capacity && f.whenFull == "" {
		f.queued = append(f.queued, nc)
	} else {
		f.greet(nc)
	}
	return nc, nil
}

// giveUp hangs up if the login on nc is still delayed.
func (f *backend) giveUp(nc *imaptest.Conn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, delayed := f.delayed[nc]; delayed {
		nc.HangUp()
	}
}

// greet accepts a connection. mu is held.
func (f *backend) greet(nc *imaptest.Conn) {
	f.open[nc] = true
	nc.Send("* OK [CAPABILITY IMAP4rev1 ID] " + cmp.Or(f.greeting, "hi") + "\r\n")
}

var forwarded = regexp.MustCompile(`"x-originating-ip" "(.*?)"`)

var login = regexp.MustCompile(`LOGIN "\w+" "(\w*)"`)

func (f *backend) hear(nc *imaptest.Conn, s string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for line := range strings.Lines(s) {
		tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		if f.silent || nc == f.mute {
			return
		}
		if nc == f.skipping {
			f.skipping = nil
			continue
		}
		if command == "XMALFORMED" || command == "XSKIP" {
			if command == "XSKIP" {
				f.skipping = nc
			}
			nc.Send(tag + " BAD no\r\n")
			continue
		}
		if m := forwarded.FindStringSubmatch(command); m != nil {
			f.addresses[nc] = m[1]
		}
		if m := login.FindStringSubmatch(command); m != nil {
			f.logins++
			known := m[1] == f.password || slices.Contains(f.others, m[1])
			if !known || f.banned != "" && f.addresses[nc] == f.banned {
				f.refused++
				answer := cmp.Or(f.refusal, "NO [AUTHENTICATIONFAILED] no")
				if strings.HasPrefix(answer, "BYE") {
					tag = "*"
				}
				nc.Send(tag + " " + answer + "\r\n")
				continue
			}
			if slices.ContainsFunc(f.broken, func(user string) bool { return strings.Contains(command, `"`+user+`"`) }) {
				nc.HangUp()
				continue
			}
			if f.capacity > 0 && len(f.open) > f.capacity && f.whenFull == "delay" {
				f.users[nc], f.delayed[nc] = m[1], tag
				time.AfterFunc(10*time.Second, func() { f.giveUp(nc) })
				continue
			}
			if f.capacity > 0 && len(f.open) > f.capacity {
				nc.Send(tag + " NO [UNAVAILABLE] Internal error\r\n")
				continue
			}
			if f.most > 0 && f.counted(nc) > f.most {
				nc.Send(tag + " NO [LIMIT] too many connections\r\n")
				continue
			}
			f.users[nc] = m[1]
			tag += " OK [CAPABILITY IMAP4rev1] in\r\n"
			if delay := f.penalty + f.queueLogin(); delay > 0 {
				time.AfterFunc(delay, func() { nc.Send(tag) })
				continue
			}
			nc.Send(tag)
			continue
		}
		if answer := f.failing[nc]; answer != "" && command != "NOOP" {
			nc.Send(tag + " " + answer + "\r\n")
			continue
		}
		if command == "CHECK" { // tells the test whose connection it has
			nc.Send(tag + " NO [CANNOT] " + f.users[nc] + "\r\n")
			continue
		}
		if command == "NOOP" {
			f.noops++
			if f.sick {
				nc.Send(tag + " NO not well\r\n")
				continue
			}
		}
		if strings.HasPrefix(command, "EXAMINE") {
			nc.Send("* OK [UIDVALIDITY 7] valid\r\n")
		}
		nc.Send(tag + " OK done\r\n")
	}
}

// counted returns the number of connections that count towards the limit of nc. mu is held.
func (f *backend) counted(nc *imaptest.Conn) (n int) {
	for other := range f.open {
		if !f.limitByAddress || f.addresses[other] == f.addresses[nc] {
			n++
		}
	}
	return n
}

// cut closes all connections.
func (f *backend) cut() { f.kick("") }

// kick closes the connections that have logged in with a password or for an address, or all if it
// is empty.
func (f *backend) kick(which string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for nc := range f.open {
		if which == "" || f.users[nc] == which || f.addresses[nc] == which {
			nc.HangUp()
		}
	}
}

func (f *backend) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *backend) count() (open, logins int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.open), f.logins
}

var secret = password("secret")

// queueLogin returns the time until the server has done the work for a further login. mu is held.
func (f *backend) queueLogin() time.Duration {
	wait := max(time.Until(f.busyUntil), 0) + f.loginWork
	f.busyUntil = time.Now().Add(wait)
	return wait
}

// password returns ada's login with this password.
func password(p string) connpool.Login {
	return connpool.Login{Auth: imapclient.PasswordLogin("ada", p)}
}

// bubble runs f with a backend and a Server, in fake time. Afterwards no login may be queued,
// and no connection may be open.
func bubble(t *testing.T, change func(*connpool.Options), f func(t *testing.T, backend *backend, s *connpool.Server)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		backend := newBackend()
		o := backend.options()
		if change != nil {
			change(&o)
		}
		s := connpool.New(o)
		defer s.Close()
		f(t, backend, s)

		s.Close()
		synctest.Wait()
		if n := s.QueuedLogins(); n != 0 {
			t.Errorf("%d logins are queued after Close, want 0", n)
		}
		if open, _ := backend.count(); open != 0 {
			t.Errorf("%d connections are open after Close, want 0", open)
		}
	})
}

// A user has logged in, but has no client that holds the credential.
type user struct {
	*connpool.Account
	session connpool.Session
}

func mustLogin(t *testing.T, s *connpool.Server) user {
	t.Helper()
	return mustLoginWith(t, s, secret)
}

func mustLoginWith(t *testing.T, s *connpool.Server, l connpool.Login) user {
	t.Helper()
	a, err := s.Login(t.Context(), "ada", l)
	if err != nil {
		t.Fatal(err)
	}
	return user{a, connpool.Session{Credential: a.CredentialOf(l)}}
}

func get(t *testing.T, s connpool.Session, n connpool.Need) *connpool.Lease {
	t.Helper()
	l, err := s.Get(t.Context(), n)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

var errDegraded = errors.New("the watcher must do without a connection")

// tryWatch leases a connection for a watcher that no client has asked for. It gives up at any obstacle but a
// slow login.
func tryWatch(ctx context.Context, s connpool.Session, kind scheduler.Kind) (*connpool.Lease, error) {
	ticket := s.Request(scheduler.Request{Kind: kind, Demand: scheduler.Extra})
	for {
		select {
		case <-ticket.Ready():
			return ticket.Await(ctx)
		case <-ctx.Done():
			return ticket.Await(ctx)
		case <-ticket.Degraded():
		}
		if obstacle, _ := ticket.Obstacle(); obstacle != scheduler.Connecting {
			ticket.Cancel()
			return nil, errDegraded
		}
	}
}

// getWatcher leases a connection for a watcher of INBOX.
func getWatcher(t *testing.T, s connpool.Session) *connpool.Lease {
	t.Helper()
	l, err := tryWatch(t.Context(), s, scheduler.WatchInbox)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// runOnce runs a command like a write, which must not be repeated.
func runOnce(ctx context.Context, s connpool.Session, command imapclient.Command) error {
	l, err := s.Get(ctx, connpool.Need{})
	if err != nil {
		return err
	}
	defer l.Release()
	return l.Do(ctx, command)
}
