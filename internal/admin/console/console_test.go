package console

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/telemetry/latency"
	"github.com/starling-mail/starling/mailbox"
)

// Users of the test.
const (
	root, rootPassword = "root@example.org", "a long password"
	ada, adaPassword   = "ada@example.org", "another password"
)

// accounts turns the users of a store into an auth.UserStore.
type accounts struct{ mailstore.Accounts }

func (a accounts) AddUser(ctx context.Context, u mailbox.User) (mailbox.User, error) {
	return a.Accounts.AddUser(ctx, u, nil)
}

// clients are the connections of the test's users.
type clients struct {
	service *admin.Service // of the only node

	mu       sync.Mutex
	list     []admin.Connection
	lockouts []auth.Lockout
	refusals []auth.Refusal
}

func (c *clients) Lockouts(context.Context, admin.Selection) ([]auth.Lockout, []string, error) {
	return c.lockouts, nil, nil
}

func (c *clients) Refusals(context.Context) ([]auth.Refusal, []string, error) {
	return slices.Clone(c.refusals), nil, nil
}

func (c *clients) Connections(_ context.Context, which admin.Selection, report func(admin.Connection)) ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, one := range c.list {
		if (which.User == "" || which.User == one.User) && (which.LoginID == "" || which.LoginID == one.LoginID) {
			report(one)
		}
	}
	return []string{"n3"}, nil
}

func (*clients) OtherNames(_ context.Context, user string) ([]string, error) {
	return []string{user + "*master"}, nil
}

func (c *clients) Disconnect(_ context.Context, which admin.Selection) (ended admin.Ended, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var rest []admin.Connection
	for _, one := range c.list {
		if (which.User == "" || which.User == one.User) && (which.LoginID == "" || which.LoginID == one.LoginID) {
			ended.Connections++
		} else {
			rest = append(rest, one)
		}
	}
	c.list = rest
	return ended, nil
}

func (c *clients) LoggedOut(context.Context, string) (admin.Ended, error) { return admin.Ended{}, nil }

// A journal keeps the log.
type journal struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write implements io.Writer.
func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.String()
}

// A site is a console with its store.
type site struct {
	*Server
	store   mailstore.Store
	clients *clients
	log     *journal
}

// newSite returns a console with two users: the administrator root, and ada. The function change
// may change the options.
func newSite(t *testing.T, change func(*Options)) *site {
	t.Helper()
	return newSiteOn(t, memory.New(memory.Options{}).Open(memory.Node{}), change)
}

func newSiteOn(t *testing.T, store mailstore.Store, change func(*Options)) *site {
	t.Helper()
	names, err := auth.NewNormalizer(auth.NameOptions{})
	if err != nil {
		t.Fatal(err)
	}
	hasher, err := auth.NewHasher(auth.HashOptions{Memory: 8, Time: 1})
	if err != nil {
		t.Fatal(err)
	}
	s := &site{store: store, log: new(journal)}
	now := time.Now()
	s.clients = &clients{list: []admin.Connection{
		{LoginID: "a-1", Node: "n1", User: ada, Address: "192.0.2.7", Client: "<b>Mail</b> 1.0", TLS: "TLS 1.3", Mailbox: "INBOX", Since: now.Add(-time.Hour), Active: now},
		{LoginID: "a-2", Node: "n2", User: ada, Address: "192.0.2.8", Since: now, Active: now},
		{LoginID: "a-3", Node: "n2", User: root, Address: "192.0.2.9", Since: now, Active: now},
	}}
	service := &admin.Service{Store: s.store, Names: names, Accounts: auth.NewService(accounts{s.store}, names, hasher), Clients: s.clients}
	service.ScriptEditor = func() *filters.Editor { return &filters.Editor{Store: service.Store, CanSend: true} }
	s.clients.service = service
	for _, u := range []admin.NewUser{{Name: root, Password: rootPassword, Admin: true}, {Name: ada, Password: adaPassword, Aliases: []string{"lovelace@example.org"}}} {
		if _, err := service.Do(t.Context(), u); err != nil {
			t.Fatal(err)
		}
	}
	service.ParseKeys = func(keys string, store mailstore.Mail) (admin.MailQuery, error) {
		q, err := imapserver.Finder{Store: store}.Parse(keys)
		if err != nil {
			return nil, err
		}
		return q.Find, nil
	}
	o := Options{
		Admin:      service,
		Mail:       service,
		Hasher:     hasher,
		Login:      loginBy(auth.New(auth.Options{Users: s.store, Names: names, Hasher: hasher, Throttle: auth.ThrottleOptions{Disabled: true}})),
		Nodes:      func(context.Context) ([]Node, []string, error) { return exampleNodes(), []string{"n3"}, nil },
		AdminsFrom: []netip.Prefix{netip.MustParsePrefix("192.168.0.0/16")},
		Proxies:    []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")},

		IdleTimeout: time.Hour, MaxLogin: 8 * time.Hour, MaxLogins: 3, MinPassword: 10, MaxAppPasswords: 2, ExpiryWarning: 20 * 24 * time.Hour,
		Log: zerolog.New(s.log),
	}
	if change != nil {
		change(&o)
	}
	if s.Server, err = New(o); err != nil {
		t.Fatal(err)
	}
	return s
}

func exampleNodes() []Node {
	var h latency.Histogram
	for range 3 {
		h.Observe(2 * time.Millisecond)
	}
	h.Observe(time.Minute)
	until := time.Now().Add(10*24*time.Hour + time.Minute)
	return []Node{
		{Name: "n1", Version: "1.2.3", Clients: 2, Waiting: 1, Peers: []Peer{{Name: "n2", Connected: true, RoundTrip: 900 * time.Microsecond}},
			Commands: []Command{{Name: "FETCH", Times: h.Snapshot(), Errors: 1}}, Certificates: []Certificate{{File: "/etc/tls.crt", Until: until}},
			Slow: []SlowCommand{{Name: "SEARCH", User: ada, Mailbox: "<i>Big</i>", Began: time.Now(), Took: 2345 * time.Millisecond}}},
		{Name: "n2", Version: "1.2.2", Clients: 1, State: "draining", Peers: []Peer{{Name: "n1"}},
			Commands: []Command{{Name: "FETCH", Times: h.Snapshot(), Errors: 1}}, Certificates: []Certificate{{File: "/etc/tls.crt", Until: until}}},
	}
}

// deliver adds a message to a user's INBOX.
func (s *site) deliver(t *testing.T, user, message string) {
	t.Helper()
	u, err := s.store.User(t.Context(), user)
	if err != nil {
		t.Fatal(err)
	}
	box, err := s.store.Lookup(t.Context(), u.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	draft, err := s.store.Receive(t.Context(), strings.NewReader(strings.ReplaceAll(message, "\n", "\r\n")), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer draft.Discard()
	if _, err := s.store.Append(t.Context(), box.ID, []mailstore.Incoming{{Draft: draft, Received: time.Now()}}); err != nil {
		t.Fatal(err)
	}
}

// deadLetter makes a receiver of events with one dead letter.
func (s *site) deadLetter(t *testing.T) {
	t.Helper()
	ctx, groups := t.Context(), s.store.GroupSources()[0]
	l, err := groups.LeaseGroup(ctx, "webhook:crm", "n1", time.Hour)
	if err != nil || l == nil {
		t.Fatal(l, err)
	}
	s.deliver(t, ada, "Subject: for the receiver\n\nText.\n")
	events, cursor, err := s.store.ReadFeed(ctx, l.Cursor, 1)
	if err != nil || len(events) != 1 {
		t.Fatal(events, err)
	}
	err = groups.AdvanceGroup(ctx, l, mailstore.Progress{Cursor: cursor, Rebuilt: true, Dead: []mailstore.DeadLetter{{Event: events[0], Attempts: 8, Error: "<b>status 500</b>"}}})
	if err != nil {
		t.Fatal(err)
	}
}

func (a accounts) WriteUsers(ctx context.Context, list []mailbox.UserWrite) error {
	return a.Accounts.WriteUsers(ctx, list, nil)
}

func (c *clients) EventsOfNodes(ctx context.Context, maxDead int) ([]admin.Events, []string, error) {
	return []admin.Events{c.service.LocalEvents(ctx, maxDead)}, nil, nil
}

func (c *clients) ChangeEventsOn(ctx context.Context, change admin.EventChange) (int, error) {
	return c.service.ChangeLocalEvents(ctx, change)
}

func (*clients) Unlock(context.Context, admin.Selection) (admin.Unlocked, error) {
	return admin.Unlocked{}, nil
}
func (*clients) EndConsoleLogins(context.Context, string) error                  { return nil }
func (*clients) CheckMailboxes(context.Context, string) error                    { return nil }
func (*clients) Rebalance(context.Context, int, func(admin.RebalanceStep)) error { return nil }

// loginBy returns a value for Options.Login.
func loginBy(a *auth.Authenticator) func(context.Context, netip.Addr, string, string) (auth.Login, error) {
	return func(ctx context.Context, remote netip.Addr, user, password string) (auth.Login, error) {
		return a.Authenticate(ctx, remote, auth.Credentials{User: user, Password: password, Uncached: true})
	}
}
