package proxysim

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// A backend is a working IMAP server behind gates, which decide on logins and inject faults.
type backend struct {
	scenario *scenario
	server   *imaptest.Listener // it accepts any password for the accounts
	store    mailstore.Store
	octets   atomic.Int64 // of all responses

	mu            sync.Mutex
	secrets       map[string]secret // the valid ones
	gates         map[*gate]string  // open connections, with their users after the login
	down          bool
	refuseNext    map[string]string // answers for a node's next command with a name
	refusedPrefix string            // of commands that are always refused; "": none
	beforeCommand map[string]func() // see runBefore
	duringSearch  func()            // is called during the next search for shortNeedle
	duringStall   func()            // see dueStall
	untilStall    int               // number of lines that nodes send before the stalled one
	commands      []string          // see takeCommands
	logins        int               // accepted
	failedLogins  int               // because of the secret
	random        *rand.Rand        // see delay
	// intercept, if set, gets each line before the server does, and reports whether it has ended the connection.
	intercept func(g *gate, line string) bool
	// rewrite, if set, returns what the server gets in place of a node's line.
	rewrite func(g *gate, line string) string
}

func newBackend(t *testing.T, s *scenario) *backend {
	b := &backend{scenario: s, secrets: map[string]secret{}, gates: map[*gate]string{}, refuseNext: map[string]string{}}
	b.beforeCommand = map[string]func(){}
	b.random = rand.New(rand.NewPCG(s.jitterSeed, 0))
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	store := memory.New(memory.Options{}).Open(memory.Node{Publish: bus.Publish})
	accounts := map[string]bool{}
	for _, p := range s.clients {
		b.secrets[p.secret.text] = p.secret
		accounts[p.secret.account()] = true
	}
	for account := range accounts {
		if _, err := store.AddUser(t.Context(), mailbox.User{Name: account}, nil); err != nil {
			t.Fatal(err)
		}
	}
	verify := func(ctx context.Context, _ netip.Addr, c auth.Credentials) (auth.Login, error) {
		return fakes.LoginOf(store.User(ctx, c.User))
	}
	b.store = store
	b.server = imaptest.NewListener()
	upstreamtest.Serve(t, b.server, upstreamtest.Server{Store: store, Bus: bus, Verify: verify})
	return b
}

// lookup returns a mailbox, or the zero Info if there is no such mailbox.
func (b *backend) lookup(account, name string) mailstore.Info {
	ctx := context.Background()
	user, _ := b.store.User(ctx, account)
	info, _ := b.store.Lookup(ctx, user.Account, name)
	return info
}

// runBefore calls the function that waits for a command with this name, if there is one.
func (b *backend) runBefore(name string) {
	b.mu.Lock()
	f := b.beforeCommand[name]
	delete(b.beforeCommand, name)
	b.mu.Unlock()
	if f != nil {
		f()
	}
}

// locked runs f under the backend's lock.
func (b *backend) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// delay returns the duration of the next round trip.
func (b *backend) delay() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	extra := b.random.Int64N(int64(b.scenario.jitter) + 1)
	return b.scenario.roundTrip + time.Duration(extra)
}

// intercepts reports whether a fault has ended the connection at this line.
func (b *backend) intercepts(g *gate, line string) bool {
	b.mu.Lock()
	intercept := b.intercept
	b.mu.Unlock()
	return intercept != nil && intercept(g, line)
}

// rewritten returns a line as the server gets it.
func (b *backend) rewritten(g *gate, line string) string {
	b.mu.Lock()
	rewrite := b.rewrite
	b.mu.Unlock()
	if rewrite == nil || !g.fromNode {
		return line
	}
	return rewrite(g, line)
}

// takeCommands returns the commands that have passed any gate since the last call, without tags.
func (b *backend) takeCommands() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	commands := b.commands
	b.commands = nil
	return commands
}

// dueStall counts a line that has arrived at g. If its answer must wait, dueStall returns the function
// to call meanwhile.
func (b *backend) dueStall(g *gate) (meanwhile func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !g.fromNode {
		return nil
	}
	b.untilStall--
	if b.untilStall < 0 {
		meanwhile, b.duringStall = b.duringStall, nil
	}
	return meanwhile
}

// restart closes all connections, and refuses new ones for a while.
func (b *backend) restart(downtime time.Duration) {
	var gates []*gate
	b.locked(func() {
		b.down = true
		gates = slices.Collect(maps.Keys(b.gates))
	})
	for _, g := range gates {
		g.outer.Close()
	}
	elapse(downtime)
	b.locked(func() { b.down = false })
}

// dial connects a node.
func (b *backend) dial(context.Context, string, string) (net.Conn, error) {
	nodeEnd, gateEnd := imaptest.NewConn(), imaptest.NewConn()
	nodeEnd.Checkable = true
	nodeEnd.Tap = func(data []byte) { gateEnd.Send(string(data)) }
	gateEnd.Tap = func(data []byte) { nodeEnd.Send(string(data)) }
	nodeEnd.Ended, gateEnd.Ended = gateEnd.HangUp, nodeEnd.HangUp
	if !b.accept(&gate{outer: gateEnd, fromNode: true}) {
		return nil, errors.New("connection refused")
	}
	return nodeEnd, nil
}

// accept serves the outer connection of a new gate, unless the backend is down.
func (b *backend) accept(g *gate) (accepted bool) {
	b.locked(func() {
		accepted = !b.down
		if accepted {
			b.gates[g] = ""
		}
	})
	if !accepted {
		return false
	}
	g.backend = b
	g.inner = imaptest.NewConn()
	g.inner.Tap = g.respond
	g.inner.Ended = func() { g.outer.Close() }
	if !b.server.Offer(g.inner) {
		return false
	}
	go g.run()
	return true
}

// connections returns the number of a user's connections. mu is held.
func (b *backend) connections(user string) (n int) {
	for _, owner := range b.gates {
		if owner == user {
			n++
		}
	}
	return n
}
