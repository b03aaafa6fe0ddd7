package imapserver_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A lateNode is a server that hears of new mail at once, but whose listeners never get to handle a
// revocation. With a shared store it does not even hear of one, and logins come from an outdated cache.
// Otherwise it has only the marks that precede the acknowledgement.
//
// Its users are alice, bob, the administrator root, and shared. All have the mailbox Work with one message.
type lateNode struct {
	t        *testing.T
	isShared bool
	admin    mailstore.Store // for changes by others
	server   *imapserver.Server
	watcher  *sharing.Watcher
	listener *imaptest.Listener
	accounts map[string]mailbox.AccountID

	mu      sync.Mutex
	calls   []string // of the server's store
	failing []string // calls that fail
}

func startLateNode(t *testing.T, isShared bool) *lateNode {
	n := &lateNode{t: t, isShared: isShared, listener: imaptest.NewListener(), accounts: make(map[string]mailbox.AccountID)}
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	publish := func(events []mailbox.Event) {
		if !isShared {
			n.server.MarkUsers(events)
			n.watcher.OnEvents(events)
		}
		bus.Publish(slices.DeleteFunc(slices.Clone(events), func(e mailbox.Event) bool { return !e.ConcernsMessages() }))
	}
	world := memory.New(memory.Options{})
	n.admin = world.Open(memory.Node{Publish: publish})
	store := world.Open(memory.Node{Publish: publish, Hook: n.observe})
	n.watcher = sharing.Watch(store, zerolog.Nop())
	trackers := tracker.New(tracker.Options{Store: store, Bus: bus, Log: zerolog.Nop()})
	server, err := imapserver.New(imapserver.Options{
		Store:       store,
		Trackers:    trackers,
		Sharing:     n.watcher,
		SharedStore: isShared,
		IsRehash:    func(_ context.Context, stored, earlier string) bool { return stored == rehashed(earlier) },
		Auth:        &cachingAuth{store: n.admin, logins: make(map[string]auth.Login)},
		Settings:    imapserver.DefaultSettings(),
		Log:         zerolog.Nop(),
	})
	n.must(err)
	n.server = server
	go server.Serve(context.Background(), n.listener, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways})
	t.Cleanup(func() {
		n.must(server.Shutdown(context.Background()))
		n.watcher.Close()
		trackers.Close()
		n.must(bus.Close(context.Background()))
		n.must(store.Close())
		n.must(n.admin.Close())
	})
	for _, u := range []mailbox.User{
		{Name: "alice", Password: "a"},
		{Name: "bob", Password: "b", Aliases: []string{"robert"}, AppPasswords: []mailbox.AppPassword{{Name: "Phone", Hash: "p"}}},
		{Name: "root", Password: "r", Admin: true},
		{Name: "shared"},
	} {
		added, err := n.admin.AddUser(t.Context(), u, []mailstore.NewMailbox{{Name: "Work"}})
		n.must(err)
		n.accounts[u.Name] = added.Account
		n.deliver(u.Name, "old")
	}
	return n
}

func rehashed(hash string) string { return hash + "'" }

func (n *lateNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// observe is the memory.Hook of the server's store.
func (n *lateNode) observe(_ context.Context, step memory.Step, op string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if step != memory.Before {
		return nil
	}
	n.calls = append(n.calls, op)
	if slices.Contains(n.failing, op) {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: op}
	}
	return nil
}

// takeCalls returns the calls of the server's store since the last time.
func (n *lateNode) takeCalls() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	calls := n.calls
	n.calls = nil
	return calls
}

func (n *lateNode) fail(calls ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failing = calls
}

// fallBehind lets the node read all rights for the last time.
func (n *lateNode) fallBehind() {
	synctest.Wait()
	n.must(n.watcher.Refresh(n.t.Context()))
	n.watcher.Close()
}

func (n *lateNode) box(owner, name string) mailbox.ID {
	info, err := n.admin.Lookup(n.t.Context(), n.accounts[owner], name)
	n.must(err)
	return info.ID
}

// deliver adds a message to the user's mailbox Work.
func (n *lateNode) deliver(user, text string) {
	message := fmt.Sprintf("Subject: %.20s\r\n\r\n%[1]s\r\n", text)
	draft, err := n.admin.Receive(n.t.Context(), strings.NewReader(message), 1<<20)
	n.must(err)
	defer draft.Discard()
	_, err = n.admin.Append(n.t.Context(), n.box(user, "Work"), []mailstore.Incoming{{Draft: draft}})
	n.must(err)
	synctest.Wait()
}

// setRights replaces the rights of a user's account, or else of a group or name, on an owner's mailbox Work.
func (n *lateNode) setRights(owner, grantee string, rights mailbox.Rights) {
	to := mailbox.Grantee{User: n.accounts[grantee]}
	if to.User.IsZero() {
		to.Group = grantee
	}
	change := mailbox.RightsChange{
		Mailbox: n.box(owner, "Work"),
		Owner:   n.accounts[owner],
		To:      to,
		Remove:  mailbox.AllRights,
		Add:     rights,
	}
	n.must(n.admin.ChangeRights(n.t.Context(), change))
}

func (n *lateNode) update(user string, change mailbox.UserChange) {
	n.must(n.admin.UpdateUser(n.t.Context(), named.Account(n.t.Context(), n.admin, user), change))
}

// grants describes all rights in the store.
func (n *lateNode) grants() (list []string) {
	acl, err := n.admin.ACL(n.t.Context())
	n.must(err)
	for _, g := range acl.Grants {
		list = append(list, fmt.Sprint(g))
	}
	return list
}

// state describes all that a client can change.
func (n *lateNode) state() []string {
	list := n.grants()
	for _, account := range n.accounts {
		boxes, err := n.admin.List(n.t.Context(), account)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue
		}
		n.must(err)
		for _, box := range boxes {
			list = append(list, fmt.Sprint(box.ID, box.Name, box.ModSeq, box.Subscribed))
		}
		annotations, err := n.admin.Annotations(n.t.Context(), account)
		n.must(err)
		list = append(list, fmt.Sprint(account, annotations))
	}
	slices.Sort(list)
	return list
}

// login connects with the arguments of LOGIN.
func (n *lateNode) login(arguments string) *imaptest.Conn {
	c := n.listener.Connect()
	n.ok(c, "LOGIN "+arguments)
	return c
}

// send returns all that the client gets after sending text.
func (n *lateNode) send(c *imaptest.Conn, text string) string {
	c.Send(text)
	synctest.Wait()
	return c.Received()
}

func (n *lateNode) run(c *imaptest.Conn, command string) string {
	return n.send(c, "t "+command+"\r\n")
}

func (n *lateNode) ok(c *imaptest.Conn, command string) string {
	n.t.Helper()
	got := n.run(c, command)
	if !strings.Contains(got, "t OK") {
		n.t.Fatalf("%s: %q", command, got)
	}
	return got
}

// A cachingAuth never forgets a login. The password "app" is an app password, and with all others the
// user logs in as with the main one. In bob*root, root logs in for bob.
type cachingAuth struct {
	fakes.PlainLogins
	store mailstore.Store

	mu     sync.Mutex
	logins map[string]auth.Login
}

func (*cachingAuth) Mechanisms() []string { return auth.Mechanisms() }

func (a *cachingAuth) Authenticate(ctx context.Context, _ netip.Addr, c auth.Credentials) (auth.Login, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	key := c.User + " " + c.Password
	if l, isCached := a.logins[key]; isCached {
		return l, nil
	}
	name, agentName, hasAgent := strings.Cut(c.User, "*")
	u, err := a.store.User(ctx, name)
	if err != nil {
		return auth.Login{}, err
	}
	l := auth.NewLogin(u, auth.ByPassword)
	if name != u.Name {
		l.UsedAliases = []string{name}
	}
	if c.Password == "app" {
		l.Method = auth.ByAppPassword
		l.AppPassword = &u.AppPasswords[0]
		l.Hash = l.AppPassword.Hash
	}
	if hasAgent {
		agent, err := a.store.User(ctx, agentName)
		if err != nil {
			return auth.Login{}, err
		}
		l.Agent = &auth.Agent{Name: agent.Name, Account: agent.Account}
		l.Hash = agent.Password
	}
	a.logins[key] = l
	return l, nil
}
