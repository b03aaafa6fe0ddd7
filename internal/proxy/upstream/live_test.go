package upstream

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// testTimeout is the time for which tests wait for an expected state.
const testTimeout = time.Minute

// starling starts Starling as the backend of user ada.
func starling(t *testing.T) string { return upstreamtest.Starling(t) }

// dovecots starts Dovecot with these capabilities as the backend of user ada.
func dovecots(capability string) func(*testing.T) string {
	return func(t *testing.T) string { return upstreamtest.Dovecot(t, dovecot.Config{Capability: capability}).IMAP }
}

// couriers starts Courier as the backend of user ada.
func couriers(t *testing.T) string { return upstreamtest.Courier(t).IMAP }

// cyruses starts Cyrus as the backend of user ada.
func cyruses(t *testing.T) string { return upstreamtest.Cyrus(t).IMAP }

// eachServer runs f with several backends, with and without QRESYNC.
func eachServer(t *testing.T, f func(t *testing.T, addr string)) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) string{"starling": starling,
		"dovecot": dovecots(""), "dovecot without IDLE": dovecots(dovecot.NoIdle),
		"dovecot without extensions": dovecots(dovecot.Plain), "dovecot without mod-sequences": dovecots(dovecot.Plain + " IDLE"), "courier": couriers, "cyrus": cyruses,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name != "starling" {
				testhost.NeedReal(t)
			}
			f(t, start(t))
		})
	}
}

func plain(addr string) *imapclient.Dialer {
	return &imapclient.Dialer{Addr: addr, Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
}

// direct logs in to the server as ada, without the store.
func direct(t *testing.T, addr string) *imapclient.Conn {
	t.Helper()
	c, err := plain(addr).Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.Login(t.Context(), imapclient.PasswordLogin("ada", "secret")); err != nil {
		t.Fatal(err)
	}
	return c
}

func do(t *testing.T, c *imapclient.Conn, cmds ...imapclient.Command) {
	t.Helper()
	if err := c.Do(t.Context(), cmds...); err != nil {
		t.Error(err)
	}
}

// A testNode is a node with a store and trackers, and one client of ada.
type testNode struct {
	t          *testing.T
	store      *Store
	bus        *eventbus.Bus
	trackers   *tracker.Set
	account    mailbox.AccountID
	credential mailbox.Credential
}

func newTestNode(t *testing.T, addr string, change func(*StoreOptions)) *testNode {
	t.Helper()
	s := &testNode{t: t, bus: eventbus.New(eventbus.Options{Log: zerolog.Nop()})}
	so := ServerOptions{Name: "theirs", Options: connpool.DefaultOptions(plain(addr)), Serves: func(string) bool { return true }}
	so.PollMin, so.PollMax, so.CompareInterval = 20*time.Millisecond, 100*time.Millisecond, 0
	o := StoreOptions{Servers: []ServerOptions{so}, Log: zerolog.Nop()}
	o.ConnectBus(s.bus)
	if change != nil {
		change(&o)
	}
	s.store = Open(o)
	s.trackers = tracker.New(tracker.Options{Store: s.store, Bus: s.bus, Log: zerolog.Nop()})
	t.Cleanup(func() {
		s.trackers.Close()
		s.store.Close()
		s.bus.Close(context.Background())
	})
	u, err := s.store.LogInAs(t.Context(), "ada", "secret")
	if err != nil {
		t.Fatal(err)
	}
	s.account = u.Account
	s.credential = u.Credential
	return s
}

// context names the client's credential.
func (s *testNode) context() context.Context {
	return mailbox.WithCredential(s.t.Context(), s.credential)
}

// box looks up a mailbox.
func (s *testNode) box(name string) *box {
	s.t.Helper()
	info, err := s.store.Lookup(s.context(), s.account, name)
	if err != nil {
		s.t.Fatal(err)
	}
	b, err := s.store.box(s.context(), info.ID, "test")
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

// A liveSession has a mailbox selected.
type liveSession struct {
	view *tracker.View
	news chan struct{}
}

func (s *liveSession) Changed() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}

func (s *testNode) open(b *box) *liveSession {
	s.t.Helper()
	c := &liveSession{news: make(chan struct{}, 1)}
	v, err := s.trackers.OpenAs(s.context(), b.trackedID, mailbox.AccountID{}, c)
	if err != nil {
		s.t.Fatal(err)
	}
	c.view = v
	s.t.Cleanup(v.Close)
	return c
}

// A flagsByUID is the content of a mailbox.
type flagsByUID map[imap.UID]mailbox.Flags

func (p flagsByUID) String() string {
	var b strings.Builder
	for _, uid := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintf(&b, " %d:%v", uid, p[uid])
	}
	return b.String()
}

// sees returns the mailbox as the session sees it.
func (c *liveSession) sees(t *testing.T) flagsByUID {
	t.Helper()
	p, err := c.look(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// look works like sees, but returns errors.
func (c *liveSession) look(ctx context.Context) (flagsByUID, error) {
	c.view.Select()
	rows, err := c.view.Flags(ctx, imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}, nil)
	p := flagsByUID{}
	for _, r := range rows {
		p[r.UID] = r.Flags
	}
	return p, err
}

// truth returns the mailbox as the server has it.
func truth(t *testing.T, c *imapclient.Conn, name string) flagsByUID {
	t.Helper()
	p := flagsByUID{}
	m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: imap.UIDSet{{Start: 1}}, Items: "UID FLAGS"}, &imapclient.Select{Mailbox: name, ReadOnly: true})
	for m.Next() {
		r := m.Row()
		p[r.UID] = r.Flags
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	return p
}

// becomes waits until the session sees exactly the messages and flags in want. Meanwhile the
// mailbox may be unavailable, because it gets another leader.
func (c *liveSession) becomes(t *testing.T, want flagsByUID) {
	t.Helper()
	late := time.After(testTimeout)
	for {
		got, err := c.look(t.Context())
		if err == nil && maps.Equal(got, want) {
			return
		}
		var again <-chan time.Time
		if err != nil {
			if mailbox.KindOf(err) != mailbox.Unavailable {
				t.Fatal(err)
			}
			again = time.After(20 * time.Millisecond)
		}
		select {
		case <-c.news:
		case <-again:
		case <-late:
			t.Fatalf("got  %v, %v\nwant %v", got, err, want)
		}
	}
}

const letter = "Subject: x\r\n\r\ny\r\n"

func appendTo(name string, flags ...imap.Flag) *imapclient.Append {
	return &imapclient.Append{Mailbox: name, Messages: []imapclient.Message{{Flags: flags, Size: int64(len(letter)), Body: strings.NewReader(letter)}}}
}

// another creates a mailbox, and returns its name on the server and its name in Starling.
func another(t *testing.T, c *imapclient.Conn) (theirs, ours string) {
	t.Helper()
	var ns imapclient.Namespace
	do(t, c, &ns)
	for _, p := range ns.Personal {
		theirs = p.Name + "other"
		do(t, c, &imapclient.Create{Mailbox: theirs})
		return theirs, toLocalName(theirs, p.Delimiter)
	}
	t.Fatal("no namespace")
	return "", ""
}

// disturb makes n random changes to the mailbox with the given name. Some of these changes copy or
// move messages to the other mailbox.
func disturb(t *testing.T, c *imapclient.Conn, name, other string, n int, rng *rand.Rand) {
	words := []imap.Flag{imap.FlagSeen, imap.FlagFlagged, imap.FlagDeleted}
	sel := imapclient.Select{Mailbox: name}
	do(t, c, &sel)
	if slices.Contains(sel.Permanent, imap.FlagWildcard) {
		words = append(words, "work", "Urgent")
	}
	for range n {
		all := imapclient.Search{Key: imapwire.SearchAnd{}}
		do(t, c, &all)
		some, _ := all.UIDs.Nums()
		rng.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
		set := imap.UIDSetNum(some[:min(len(some), 1+rng.IntN(3))]...)
		word := words[rng.IntN(len(words))]
		switch what := rng.IntN(10); {
		case what < 4 || len(some) == 0:
			do(t, c, appendTo(name, word))
		case what < 7:
			do(t, c, &imapclient.Store{UIDs: set, Op: []imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel, imap.StoreFlagsSet}[rng.IntN(3)], Flags: []imap.Flag{word}})
		case what < 8:
			// Another writer may have expunged the messages.
			_ = c.Do(t.Context(), &imapclient.Copy{UIDs: set, Mailbox: other})
		case what < 9:
			_ = c.Do(t.Context(), &imapclient.Copy{UIDs: set, Mailbox: other, Move: true})
		default:
			do(t, c, &imapclient.Expunge{})
		}
	}
}

// TestFollowed changes INBOX directly on the server, from two connections at the same time, and
// copies or moves messages from there to another mailbox. In the end the sessions of both mailboxes
// must have all changes, without a comparison of the whole mailbox.
func TestFollowed(t *testing.T) {
	eachServer(t, func(t *testing.T, addr string) {
		a, b := direct(t, addr), direct(t, addr)
		theirs, ours := another(t, a)
		node := newTestNode(t, addr, nil)
		inbox, other := node.open(node.box("INBOX")), node.open(node.box(ours))
		for round := range 5 {
			var writers sync.WaitGroup
			writers.Go(func() { disturb(t, a, "INBOX", theirs, 10, rand.New(rand.NewPCG(1, uint64(round)))) })
			writers.Go(func() { disturb(t, b, "INBOX", theirs, 10, rand.New(rand.NewPCG(2, uint64(round)))) })
			writers.Wait()
			inbox.becomes(t, truth(t, a, "INBOX"))
			other.becomes(t, truth(t, a, theirs))
		}
	})
}

// TestSeenAtOnce makes a change immediately or shortly after the watcher has received the previous
// one. The new change must not be lost between EXAMINE and IDLE. New messages must also be readable
// and writable on connections that had the mailbox selected before.
func TestSeenAtOnce(t *testing.T) {
	eachServer(t, func(t *testing.T, addr string) {
		c := direct(t, addr)
		node := newTestNode(t, addr, nil)
		b := node.box("INBOX")
		inbox := node.open(b)
		do(t, c, &imapclient.Select{Mailbox: "INBOX"})
		fetcher := node.store.Traits(node.account, node.credential).Backend
		rng := rand.New(rand.NewPCG(5, 6))
		want, n := flagsByUID{}, imap.UID(30)
		if strings.HasSuffix(t.Name(), "/dovecot") || strings.HasSuffix(t.Name(), "/dovecot_without_mod-sequences") {
			n = 6 // Dovecot reports changes in IDLE only after half a second
		}
		for uid := range n {
			uid++
			wait := time.NewTimer(time.Duration(rng.IntN(4000)) * time.Microsecond)
			<-wait.C
			do(t, c, appendTo("INBOX", imap.FlagSeen))
			want[uid] = mailbox.NewFlags(imap.FlagSeen)
			if uid%2 == 0 {
				// Courier loses a client's changes if the client does not know the latest changes.
				do(t, c, &imapclient.Noop{})
				do(t, c, &imapclient.Store{UIDs: imap.UIDSet{{Start: uid / 2, Stop: uid / 2}}, Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagFlagged}})
				want[uid/2] = mailbox.NewFlags(imap.FlagFlagged)
			}
			inbox.becomes(t, want)

			a := fetcher.Fetch(node.context(), b.ID, imap.UIDSet{{Start: uid, Stop: uid}}, nil, &imapwire.FetchItems{Envelope: true})
			if got := a.Next(); got != uid {
				t.Errorf("message %d cannot be read", uid)
			}
			if err := a.Close(); err != nil {
				t.Error(err)
			}
			set := imap.UIDSet{{Start: uid, Stop: uid}}
			stored, err := node.store.UpdateFlags(node.context(), b.ID, set, mailstore.FlagUpdate{Op: imap.StoreFlagsDel, Flags: mailbox.NewFlags(imap.FlagSeen)})
			if err == nil && stored.Change != nil && stored.Change.Truncated { // on a busy machine, the server seems distant
				err = inbox.view.ReachChange(t.Context(), stored.Change)
			}
			if err != nil {
				t.Error(err)
			}
			want[uid] = mailbox.NewFlags()
			if rows := inbox.sees(t); !maps.Equal(rows, want) {
				t.Fatalf("after STORE\n got %v\nwant %v", rows, want)
			}
		}
	})
}

// TestNewestMessageExpunged removes the newest message, then moves the next one away: "*" no longer
// includes their UIDs.
func TestNewestMessageExpunged(t *testing.T) {
	eachServer(t, func(t *testing.T, addr string) {
		c := direct(t, addr)
		theirs, _ := another(t, c)
		do(t, c, appendTo("INBOX"), appendTo("INBOX"), appendTo("INBOX"), &imapclient.Select{Mailbox: "INBOX"})
		inbox := newTestNode(t, addr, nil)
		s := inbox.open(inbox.box("INBOX"))
		last := uidRange(3, 3)
		do(t, c, &imapclient.Store{UIDs: last, Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted}})
		do(t, c, &imapclient.Expunge{})
		s.becomes(t, flagsByUID{1: {}, 2: {}})
		if !c.Caps().Has(imap.CapMove) {
			return
		}
		do(t, c, &imapclient.Copy{UIDs: uidRange(2, 2), Mailbox: theirs, Move: true})
		s.becomes(t, flagsByUID{1: {}})
	})
}
