package upstream_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	conn "github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A relayLab has a Store with its Relays, and notes their hints and logouts.
type relayLab struct {
	t      *testing.T
	store  *upstream.Store
	relays *upstream.Relays
	server upstream.ServerOptions

	mu        sync.Mutex
	hinted    []mailbox.ID
	loggedOut atomic.Bool
}

func newRelayLab(t *testing.T, address string, manyServers bool) *relayLab {
	l := &relayLab{t: t, server: upstream.ServerOptions{
		Name:        "behind",
		Options:     connpool.DefaultOptions(&conn.Dialer{Addr: address, Security: conn.Plain, Limits: conn.DefaultLimits()}),
		ManyServers: manyServers,
		Serves:      func(string) bool { return true },
	}}
	bus := eventbus.New(eventbus.Options{Delivery: eventbus.Sync})
	l.store = upstream.Open(upstream.StoreOptions{
		Servers: []upstream.ServerOptions{l.server},
		Hints: func(events []mailbox.Event) {
			l.mu.Lock()
			for _, e := range events {
				l.hinted = append(l.hinted, e.Mailbox)
			}
			l.mu.Unlock()
			bus.Publish(events)
		},
		Listen: func(account mailbox.AccountID, handle func([]mailbox.Event), _ func()) func() {
			listener := &eventbus.Listener{Scope: eventbus.Account, Handle: func(events []mailbox.Event) error {
				handle(events)
				return nil
			}}
			return bus.Listen(listener, eventbus.AccountKey(account)).Close
		},
		LogOut: func(mailbox.AccountID) { l.loggedOut.Store(true) },
	})
	t.Cleanup(func() { l.store.Close() })
	l.relays = upstream.NewRelays(l.store)
	return l
}

func relayLabLogin(place *upstream.Place) upstream.RoutedLogin {
	login := connpool.Login{Auth: conn.Password("ada", "secret")}
	return upstream.RoutedLogin{Upstream: "behind", Name: "ada", User: "ada", Account: "ada", Login: login, Place: place}
}

// A labFollower is a relayed session.
type labFollower struct {
	imaprelay.Backend
	selected imaprelay.Mailbox
	hints    atomic.Int32
	revoked  atomic.Pointer[mailbox.Error]
}

func (f *labFollower) Selected() imaprelay.Mailbox { return f.selected }
func (f *labFollower) Idling() bool                { return true }
func (f *labFollower) Hint()                       { f.hints.Add(1) }
func (f *labFollower) Revoked(why *mailbox.Error)  { f.revoked.Store(why) }

func (l *relayLab) relayed(place *upstream.Place, selected imaprelay.Mailbox) *labFollower {
	l.t.Helper()
	u, err := l.relays.LogIn(l.t.Context(), relayLabLogin(place))
	if err != nil {
		l.t.Fatal(err)
	}
	f := &labFollower{Backend: u.Credential.(imaprelay.Backend), selected: selected}
	f.Hold(f)
	f.Follow(f)
	l.t.Cleanup(func() { f.Release(f) })
	return f
}

// TestHintsBetweenModes: relayed sessions and the Store mean the same mailbox by their hints, whether
// the server has MAILBOXID or not.
func TestHintsBetweenModes(t *testing.T) {
	t.Run("Starling", func(t *testing.T) { hintsBetweenModes(t, upstreamtest.Starling(t)) })
	t.Run("Dovecot", func(t *testing.T) { hintsBetweenModes(t, upstreamtest.Dovecot(t, dovecot.Config{}).IMAP) })
}

func hintsBetweenModes(t *testing.T, address string) {
	const name = "Entwürfe"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	direct, err := imapclient.DialInsecure(address, nil)
	must(err)
	defer direct.Close()
	must(direct.Login("ada", "secret").Wait())
	must(direct.Create(name, nil).Wait())
	message := direct.Append(name, 4, nil)
	fmt.Fprint(message, "\r\n\r\n")
	must(message.Close())
	_, err = message.Wait()
	must(err)
	c, err := (&conn.Dialer{Addr: address, Security: conn.Plain, Limits: conn.DefaultLimits()}).Dial(t.Context())
	must(err)
	defer c.Close()
	must(c.Login(t.Context(), conn.Password("ada", "secret")))
	opened := conn.Select{Mailbox: name}
	must(c.Do(t.Context(), &opened))
	box := imaprelay.Mailbox{Name: name, UIDValidity: c.Selected().UIDValidity, ID: opened.MailboxID}

	l := newRelayLab(t, address, false)
	inBox, inInbox := l.relayed(nil, box), l.relayed(nil, imaprelay.Mailbox{Name: mailbox.Inbox, UIDValidity: 1})
	u, err := l.store.LogIn(t.Context(), relayLabLogin(nil))
	must(err)
	ctx := mailbox.WithCredential(t.Context(), u.Credential)
	info, err := l.store.Lookup(ctx, u.Account, name)
	must(err)

	inBox.Changed(box)
	if !slices.Contains(l.hinted, info.ID) || inBox.hints.Load() > 0 {
		t.Errorf("got hints for %v, %d of them for the writer; want %v, and none", l.hinted, inBox.hints.Load(), info.ID)
	}
	flagged := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Flagged}}
	_, err = l.store.UpdateFlags(ctx, info.ID, imap.UIDSetNum(1), flagged)
	must(err)
	if inBox.hints.Load() == 0 || inInbox.hints.Load() > 0 {
		t.Errorf("got %d hints in the mailbox and %d in INBOX, want some and none", inBox.hints.Load(), inInbox.hints.Load())
	}
	if got := l.relays.Stats()[0]; got.Users != 1 || got.Watching < 2 {
		t.Errorf("got %+v, want one user, and two connections in IDLE", got)
	}
}

// TestSessionsEndInAnyOrder: whichever sessions of an account have ended, all others get its hints, and
// end with its grant.
func TestSessionsEndInAnyOrder(t *testing.T) {
	l := newRelayLab(t, upstreamtest.Starling(t), false)
	random := rand.New(rand.NewPCG(1, 2))
	var open, ended []*labFollower
	for range 40 {
		if len(open) == 0 || len(open) < 4 && random.IntN(2) == 0 {
			open = append(open, l.relayed(nil, imaprelay.Mailbox{Name: mailbox.Inbox, UIDValidity: 1}))
		} else {
			i := random.IntN(len(open))
			open[i].Release(open[i])
			ended = append(ended, open[i])
			open = slices.Delete(open, i, i+1)
		}
		why := &mailbox.Error{Kind: mailbox.NoPerm}
		l.relays.Hint("ada")
		l.relays.Revoke(upstream.AccountID("behind", "ada"), why)
		for i, f := range slices.Concat(open, ended) {
			hinted, revoked := f.hints.Swap(0) > 0, f.revoked.Load() == why
			if isOpen := i < len(open); hinted != isOpen || revoked != isOpen {
				t.Fatalf("with %d open sessions: one that is open: %v, hinted: %v, revoked: %v", len(open), isOpen, hinted, revoked)
			}
		}
		if got := l.relays.Stats()[0]; got.Users != min(len(open), 1) || got.Watching != len(open) {
			t.Fatalf("with %d open sessions: got %+v", len(open), got)
		}
	}
}

// TestRelayKeepsItsPlace: a session holds the user's server, and its connection ends with the right to it.
func TestRelayKeepsItsPlace(t *testing.T) {
	address := upstreamtest.Starling(t)
	l := newRelayLab(t, address, true)
	var fenced, released atomic.Bool
	leave, lost := make(chan struct{}), make(chan struct{})
	errLost := errors.New("the lease has ended")
	f := l.relayed(&upstream.Place{
		Leave:   leave,
		Lost:    lost,
		Release: func() { released.Store(true) },
		Held: func() error {
			if fenced.Load() {
				return errLost
			}
			return nil
		},
	}, imaprelay.Mailbox{})

	if !f.Link().Fenced {
		t.Error("the link is not marked as fenced")
	}
	close(leave)
	testwait.Until(t, "the clients are told to leave", l.loggedOut.Load)
	if _, err := io.WriteString(f.Link(), "a CREATE x"); err != nil || released.Load() {
		t.Fatalf("while the client leaves: got %v, and released is %v; want a working connection", err, released.Load())
	}
	fenced.Store(true)
	if _, err := io.WriteString(f.Link(), "\r\n"); !errors.Is(err, errLost) {
		t.Errorf("a write without the lease: got %v, want %v", err, errLost)
	}
	close(lost)
	testwait.Until(t, "the connection is closed", func() bool {
		if f.Link().Socket != nil {
			f.Link().Socket.ExpectInput()
		}
		_ = f.Link().SetReadDeadline(time.Now())
		_, err := f.Link().Read(make([]byte, 1))
		return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	})
	if why := f.revoked.Load(); why == nil || why.Text != errLost.Error() {
		t.Errorf("the client was told %v, want %v", why, errLost)
	}
	f.Release(f)
	testwait.Until(t, "the place is released", released.Load)
}

// TestRelayAfterReload: only another revision of the server ends its sessions.
func TestRelayAfterReload(t *testing.T) {
	l := newRelayLab(t, upstreamtest.Starling(t), false)
	l.relayed(nil, imaprelay.Mailbox{})
	for _, revision := range []string{"", "other"} {
		l.server.Revision = revision
		l.store.SetServers([]upstream.ServerOptions{l.server})
		l.relays.EndOutdated()
		if got, want := l.loggedOut.Load(), revision != ""; got != want {
			t.Errorf("revision %q: logged out is %v, want %v", revision, got, want)
		}
	}
}

// greeter returns the address of a server that answers each command with OK.
func greeter(t *testing.T, greeting string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(func() { listener.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		const ok = "%s OK [CAPABILITY IMAP4rev1] %s\r\n"
		fmt.Fprintf(c, ok, "*", greeting)
		lines := bufio.NewScanner(c)
		for lines.Scan() {
			tag, _, _ := strings.Cut(lines.Text(), " ")
			fmt.Fprintf(c, ok, tag, "done")
		}
	}
	running.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { serve(c) })
		}
	})
	return listener.Addr().String()
}

func TestRelayedWriteSendsNoHintAtCourier(t *testing.T) {
	for greeting, want := range map[string]int32{"Courier-IMAP ready.": 0, "Dovecot ready.": 2} {
		l := newRelayLab(t, greeter(t, greeting), false)
		inbox := imaprelay.Mailbox{Name: mailbox.Inbox, UIDValidity: 1}
		writer := l.relayed(nil, inbox)
		other := l.relayed(nil, inbox)
		writer.Changed(inbox)
		writer.Changed(imaprelay.Mailbox{Name: mailbox.Inbox})
		if got := other.hints.Swap(0); got != want {
			t.Errorf("%s: got %d hints of writes, want %d", greeting, got, want)
		}
		l.relays.Hint("ada")
		if other.hints.Load() == 0 {
			t.Errorf("%s: got no hint of a delivery", greeting)
		}
	}
}
