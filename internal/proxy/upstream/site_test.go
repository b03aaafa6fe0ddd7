package upstream_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A site has nodes in front of a distant server with the user ada. Time is fake.
type site struct {
	*testing.T
	nodes []*siteNode

	mu        sync.Mutex
	server    *imaptest.Listener
	passwords []string
	conns     map[*imaptest.Conn]bool // of the nodes, while they are open; true after a login
	commands  []string                // that the nodes have sent, without tags
	refused   int                     // logins
	hidden    string                  // capabilities that the nodes do not see
	webhooks  bool                    // of nodes that start from now on
	isDovecot bool                    // by its greeting
	silent    bool                    // IDLE reports nothing
	suspended map[*imaptest.Conn]bool // they pass nothing on
	parted    bool                    // the nodes cannot reach each other
	down      bool                    // the server refuses connections
	cutAt     string                  // the server goes down in the middle of a response, before this text
	limit     int                     // of the nodes' connections; 0: none
	// intercept may answer a command in place of the server, with "$" for the tag.
	intercept func(command string) string
	// route may complete or refuse a login with a password, as package proxy does.
	route     func(l *upstream.RoutedLogin, password string) error
	clients   []*rawClient
	published []mailbox.Event // by any node
}

// A siteNode is one node of a site. It implements election.Peers.
type siteNode struct {
	site  *site
	name  string
	bus   *eventbus.Bus
	store *upstream.Store
	ln    *imaptest.Listener
}

// onSite runs f with a site. ada has the password "secret"; the master user has "toor".
func onSite(t *testing.T, nodes int, change func(*upstream.ServerOptions), f func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		t.Cleanup(func() { time.Sleep(roundTrip) }) // until the last messages have arrived
		s := &site{T: t, conns: map[*imaptest.Conn]bool{}}
		s.newOwner("secret")
		s.addNodes(nodes, change)
		f(s)
		for _, c := range s.clients {
			c.HangUp()
		}
	})
}

// addNodes starts the nodes of a site that has none yet.
func (s *site) addNodes(count int, change func(*upstream.ServerOptions)) {
	s.mu.Lock()
	for i := range count {
		s.nodes = append(s.nodes, &siteNode{site: s, name: fmt.Sprint("n", i), bus: eventbus.New(eventbus.Options{Log: zerolog.Nop()})})
	}
	s.mu.Unlock()
	for _, n := range s.nodes {
		n.start(change)
	}
	time.Sleep(2 * time.Second) // until the nodes know each other
}

// withMaster is a site.route that lets further connections log in as the master user.
func withMaster(l *upstream.RoutedLogin, _ string) error {
	master := upstream.Master{User: "root", Password: "toor", Separator: "*"}
	l.Pool = new(master.Auth(l.Account))
	return nil
}

// byLookup is a site.route with a lookup that verifies the passwords in place of the server.
func (s *site) byLookup(l *upstream.RoutedLogin, password string) error {
	lookup := passwordLookup{s, password}
	if !lookup.isValid() {
		return auth.ErrCredentials
	}
	l.Pool = new(imapclient.Password("ada", "toor"))
	l.Verified = true
	l.Verifier = lookup
	return nil
}

// A passwordLookup implements connpool.Verifier.
type passwordLookup struct {
	site     *site
	password string
}

func (l passwordLookup) isValid() (valid bool) {
	l.site.set(func() { valid = slices.Contains(l.site.passwords, l.password) })
	return valid
}

func (l passwordLookup) Accepts(context.Context) (bool, error) { return l.isValid(), nil }

// elapse lets fake time pass.
func elapse(d time.Duration) { time.Sleep(d) }

func (s *site) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// newOwner gives the name ada to a person with empty mailboxes. Open connections keep the earlier mail.
func (s *site) newOwner(password string) {
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	store := memory.New(memory.Options{}).Open(memory.Node{Publish: bus.Publish})
	if _, err := store.AddUser(s.Context(), mailbox.User{Name: "ada"}, nil); err != nil {
		s.Fatal(err)
	}
	ln := imaptest.NewListener()
	upstreamtest.Serve(s.T, ln, upstreamtest.Server{Store: store, Bus: bus, Verify: func(ctx context.Context, _ netip.Addr, c auth.Credentials) (auth.Login, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if c.Password != "toor" && !slices.Contains(s.passwords, c.Password) {
			s.refused++
			return auth.Login{}, auth.ErrCredentials
		}
		return fakes.LoginOf(store.User(ctx, "ada"))
	}})
	s.set(func() { s.server, s.passwords = ln, []string{password} })
}

// accept sets ada's passwords.
func (s *site) accept(passwords ...string) { s.set(func() { s.passwords = passwords }) }

// kick ends all connections of the nodes.
func (s *site) kick() {
	s.hangUp()
	synctest.Wait()
}

// hangUp is kick, but does not wait until the nodes have noticed it.
func (s *site) hangUp() {
	var conns []*imaptest.Conn
	s.set(func() { conns = slices.Collect(maps.Keys(s.conns)) })
	for _, c := range conns {
		c.HangUp()
	}
}

// heard returns how many commands with this prefix the nodes have sent since the last call.
func (s *site) heard(prefix string) (n int) {
	s.set(func() {
		for _, c := range s.commands {
			if strings.HasPrefix(c, prefix) {
				n++
			}
		}
		s.commands = nil
	})
	return n
}

// admit counts the login of a connection, unless it exceeds the limit. mu is held.
func (s *site) admit(c *imaptest.Conn) bool {
	loggedIn := 0
	for _, admitted := range s.conns {
		if admitted {
			loggedIn++
		}
	}
	s.conns[c] = s.limit == 0 || loggedIn < s.limit
	return s.conns[c]
}

// suspendConnections stops the server's processes for the open connections. New ones work.
func (s *site) suspendConnections() { s.set(func() { s.suspended = maps.Clone(s.conns) }) }

// dial connects a node to the server.
func (s *site) dial(context.Context, string, string) (net.Conn, error) {
	var down bool
	s.set(func() { down = s.down })
	if down {
		return nil, errors.New("connection refused")
	}
	near, far := imaptest.NewConn(), imaptest.NewConn()
	near.Checkable = true
	delay(near, far)
	delay(far, near)
	send, answer, ended := near.Tap, far.Tap, near.Ended
	idleTag := ""
	near.Tap = func(b []byte) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.suspended[near] {
			return
		}
		passed := ""
		for line := range strings.Lines(string(b)) {
			tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
			s.commands = append(s.commands, command)
			switch {
			case s.silent && command == "IDLE":
				idleTag = tag
				answer([]byte("+ idling\r\n"))
			case idleTag != "" && tag == "DONE":
				answer([]byte(idleTag + " OK done\r\n"))
				idleTag = ""
			case strings.HasPrefix(command, "LOGIN") && !s.admit(near):
				answer([]byte(tag + " NO [UNAVAILABLE] Maximum number of connections from user+IP exceeded\r\n"))
			case s.intercept != nil && s.intercept(command) != "":
				answer([]byte(strings.ReplaceAll(s.intercept(command), "$", tag) + "\r\n"))
			default:
				passed += line
			}
		}
		if passed != "" {
			send([]byte(passed))
		}
	}
	near.Ended = func() {
		s.set(func() { delete(s.conns, near) })
		ended()
	}
	s.mu.Lock()
	server, hidden := s.server, s.hidden
	rename := s.isDovecot
	s.conns[near] = false
	s.mu.Unlock()
	far.Tap = func(b []byte) {
		text, suspended := string(b), false
		for name := range strings.FieldsSeq(hidden) {
			text = strings.ReplaceAll(text, " "+name, "")
		}
		if rename { // the first response is the greeting
			text = strings.Replace(text, "] ", "] Dovecot ", 1)
			rename = false
		}
		s.set(func() {
			suspended = s.suspended[near] || s.down
			if before, _, found := strings.Cut(text, s.cutAt); found && s.cutAt != "" {
				text, s.cutAt, s.down = before, "", true
				time.AfterFunc(roundTrip, s.hangUp)
			}
		})
		if !suspended {
			answer([]byte(text))
		}
	}
	server.Offer(far)
	return near, nil
}

func (n *siteNode) start(change func(*upstream.ServerOptions)) {
	dialer := &imapclient.Dialer{Addr: "mail.example.org:143", Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(), Connect: n.site.dial}
	o := upstream.ServerOptions{Name: "distant", Options: connpool.DefaultOptions(dialer), Serves: func(string) bool { return true }}
	if change != nil {
		change(&o)
	}
	store := upstream.Open(upstream.StoreOptions{Publish: n.publish, Here: n.bus.Deliver, Hints: n.publish, Listen: n.listen, Peers: n, NoWebhooks: !n.site.webhooks, Log: zerolog.Nop(), Servers: []upstream.ServerOptions{o}})
	n.site.set(func() { n.store = store })
	verify := func(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
		l := store.LoginOf(remote, c.User, c.Password)
		if route := n.site.route; route != nil {
			if err := route(&l, c.Password); err != nil {
				store.Refused(l)
				return auth.Login{}, err
			}
		}
		u, err := store.LogIn(ctx, l)
		if errors.Is(err, upstream.ErrCredentials) {
			err = auth.ErrCredentials
		}
		return u, err
	}
	n.ln = imaptest.NewListener()
	upstreamtest.Serve(n.site.T, n.ln, upstreamtest.Server{Store: routed.New(mailstore.Empty{}, store), Bus: n.bus, Verify: verify})
}

// publish passes events to the other nodes later than a request would arrive.
func (n *siteNode) publish(events []mailbox.Event) {
	n.site.set(func() { n.site.published = append(n.site.published, events...) })
	n.bus.Publish(events)
	for _, other := range n.site.nodes {
		if other != n {
			time.AfterFunc(time.Millisecond, func() { other.bus.Receive(events) })
		}
	}
}

func (n *siteNode) listen(account mailbox.AccountID, handle func([]mailbox.Event), lost func()) (stop func()) {
	listener := &eventbus.Listener{Scope: eventbus.Account, Delivery: eventbus.Sync, Lost: lost}
	listener.Handle = func(events []mailbox.Event) error {
		handle(events)
		return nil
	}
	return n.bus.Listen(listener, eventbus.AccountKey(account)).Close
}

func (n *siteNode) Self() string             { return n.name }
func (n *siteNode) Changed() <-chan struct{} { return nil }

func (n *siteNode) Others() (names []string) {
	for _, other := range n.site.nodes {
		if other != n {
			names = append(names, other.name)
		}
	}
	return names
}

func (n *siteNode) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	var store *upstream.Store
	n.site.set(func() {
		if !n.site.parted {
			store = n.site.nodes[slices.IndexFunc(n.site.nodes, func(other *siteNode) bool { return other.name == to })].store
		}
	})
	if store == nil {
		return nil, errors.New("the node cannot be reached")
	}
	return store.Answer(ctx, n.name, request)
}

// A siteClient is logged in as ada.
type siteClient struct {
	*rawClient
	t *testing.T
}

func (s *site) open(ln *imaptest.Listener) *siteClient {
	c := connect(ln)
	s.clients = append(s.clients, c)
	return &siteClient{c, s.T}
}

// client logs in at a node, counted modulo their number, and runs some commands.
func (s *site) client(node int, password string, commands ...string) *siteClient {
	s.Helper()
	c := s.open(s.nodes[node%len(s.nodes)].ln)
	c.ok("LOGIN ada " + password)
	for _, command := range commands {
		c.ok(command)
	}
	return c
}

// direct logs in at the server. Its commands take no time.
func (s *site) direct() *siteClient {
	c := s.open(s.server)
	c.ok("LOGIN ada toor")
	return c
}

// ok runs a command that must succeed, and whose answer must contain the given texts.
func (c *siteClient) ok(command string, want ...string) string {
	c.t.Helper()
	answer := c.run(command)
	for _, text := range append(want, fmt.Sprintf("t%d OK", c.tags)) {
		if !strings.Contains(answer, text) {
			c.t.Errorf("%.40q: answer %q lacks %q", command, answer, text)
		}
	}
	return answer
}

// ends runs a command that must end the connection without success, and without showing mail.
func (c *siteClient) ends(command string) {
	c.t.Helper()
	answer := c.run(command)
	if !strings.Contains(answer, "* BYE") || strings.Contains(answer, fmt.Sprintf("t%d OK", c.tags)) || strings.Contains(answer, "EXISTS") {
		c.t.Errorf("%.40q: answer %q, want only BYE", command, answer)
	}
}

// received returns the responses that have arrived without a command.
func (c *siteClient) received() (text string) {
	synctest.Wait()
	for len(c.answer) > 0 {
		text += <-c.answer
	}
	return text
}

// appendTo returns the command that adds a message with this subject.
func appendTo(box, subject string) string {
	text := "Subject: " + subject + "\r\n\r\ntext\r\n"
	return fmt.Sprintf("APPEND %s {%d+}\r\n%s", box, len(text), text)
}
