package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A model is the state that follows from events and actions alone. It checks each action against
// the invariants of the package comment.
type model struct {
	*rapid.T
	account *Account
	limits  *Limits
	now     time.Time

	credentials map[ID]*modelCredential
	conns       map[ID]*modelConn
	waiting     map[ID]*modelRequest
}

type modelCredential struct {
	Traits
	clients int
	refused bool // a dial has been refused since the last login
}

type modelConn struct {
	credential ID
	dialing    bool
	holder     *Request // nil if it is free; the kind standby is the pool's own
	preempted  bool
	evicted    bool // it is closed after its command
	mailbox    string
}

type modelRequest struct {
	Request
	since    time.Time
	obstacle Obstacle
}

func newModel(t *rapid.T) *model {
	limits := &Limits{
		Commands:   rapid.SampledFrom([]int{1, 2, 5}).Draw(t, "commands"),
		Watchers:   rapid.SampledFrom([]int{1, 2, 50}).Draw(t, "watchers"),
		MaxIdle:    time.Minute,
		Stall:      func() time.Duration { return 5 * time.Second },
		BackoffMin: 250 * time.Millisecond,
		BackoffMax: 8 * time.Second,
	}
	return &model{
		T:           t,
		account:     New(limits),
		limits:      limits,
		now:         time.Unix(1_000_000, 0),
		credentials: map[ID]*modelCredential{},
		conns:       map[ID]*modelConn{},
		waiting:     map[ID]*modelRequest{},
	}
}

// step gives an event to the scheduler, and carries out its actions.
func (m *model) step(e Event) []Action {
	actions := m.account.Step(m.now, e)
	m.Logf("%s %T%+v: %s", m.now.Format("04:05.000"), e, e, describe(actions))
	var revoked []ID
	for _, action := range actions {
		switch action := action.(type) {
		case Grant:
			m.grant(action)
		case Fail:
			m.fail(action, e)
		case Degrade:
			m.waiting[action.Request].obstacle = action.Obstacle
		case Standby:
			m.lease(action.Conn, &Request{Kind: standby})
		case Preempt:
			m.preempt(action)
		case Dial:
			m.dial(action)
		case Close:
			m.close(action)
		case Revoke:
			m.revoke(action)
			revoked = append(revoked, action.Credential)
		}
	}
	for _, id := range revoked {
		if m.credentials[id] != nil {
			delete(m.credentials, id)
			maps.DeleteFunc(m.waiting, func(_ ID, r *modelRequest) bool { return r.Credential == id })
			m.step(Removed{id})
		}
	}
	return actions
}

func describe(actions []Action) (text string) {
	for _, action := range actions {
		text += fmt.Sprintf("%T%+v ", action, action)
	}
	return text
}

func (m *model) lease(id ID, r *Request) *modelConn {
	c := m.conns[id]
	if c == nil || c.dialing || c.holder != nil {
		m.Fatalf("connection %d is leased, but it is not free: %+v", id, c)
	}
	c.holder = r
	return c
}

func (m *model) grant(g Grant) {
	r := m.waiting[g.Request]
	if r == nil {
		m.Fatalf("request %d gets a connection, but it does not wait", g.Request)
	}
	delete(m.waiting, g.Request)
	c := m.lease(g.Conn, &r.Request)
	if c.credential != r.Credential {
		m.Fatalf("a request of credential %d gets a connection of credential %d", r.Credential, c.credential)
	}
	c.mailbox = r.Mailbox
}

func (m *model) fail(f Fail, cause Event) {
	r := m.waiting[f.Request]
	if r.watches() || m.count(r.Credential, isOpen) > 0 {
		m.Fatalf("request %d fails after %T, but it is a watcher or could use an open connection", f.Request, cause)
	}
	delete(m.waiting, f.Request)
}

func (m *model) preempt(p Preempt) {
	c := m.conns[p.Conn]
	if c.holder == nil || c.holder.Kind <= Command {
		m.Fatalf("connection %d is preempted, but it is free or runs a command", p.Conn)
	}
	c.preempted = true
}

func (m *model) dial(d Dial) {
	cr := m.credentials[d.Credential]
	open := m.count(d.Credential, isOpen)
	switch {
	case open == 0 && !d.Verify:
		m.Fatalf("the first connection of credential %d does not verify it", d.Credential)
	case open > 0 && cr.refused:
		m.Fatalf("credential %d is tried again after a refusal", d.Credential)
	case open > 0 && cr.Expires && cr.clients > 0:
		m.Fatalf("the token of credential %d opens a further connection", d.Credential)
	}
	// A connection that does not answer its preemption may be replaced.
	counted := m.count(d.Credential, func(c *modelConn) bool { return !c.preempted && !c.evicted })
	if open > 0 && cr.clients > 0 && counted >= cr.clients {
		m.Fatalf("credential %d opens connection %d for %d clients", d.Credential, counted+1, cr.clients)
	}
	m.conns[d.Conn] = &modelConn{credential: d.Credential, dialing: true}
}

func (m *model) close(closing Close) {
	c := m.conns[closing.Conn]
	if c.dialing || c.holder != nil && c.holder.Kind <= Command {
		m.Fatalf("connection %d is closed during a dial or a command", closing.Conn)
	}
	delete(m.conns, closing.Conn)
}

func (m *model) revoke(r Revoke) {
	if m.count(r.Credential, isAny) > 0 {
		m.Fatalf("credential %d is revoked, but it has a connection", r.Credential)
	}
	if !m.credentials[r.Credential].refused {
		m.Fatalf("credential %d is revoked without a refusal", r.Credential)
	}
}

func isAny(*modelConn) bool    { return true }
func isOpen(c *modelConn) bool { return !c.dialing }

func (m *model) count(credential ID, matches func(*modelConn) bool) (n int) {
	for _, c := range m.conns {
		if c.credential == credential && matches(c) {
			n++
		}
	}
	return n
}

// connsWith returns the IDs of some connections, in order.
func (m *model) connsWith(matches func(*modelConn) bool) []ID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.conns)), func(id ID) bool { return !matches(m.conns[id]) })
}

func isDialing(c *modelConn) bool   { return c.dialing }
func isPreempted(c *modelConn) bool { return c.preempted }
func runsCommand(c *modelConn) bool { return c.holder != nil && c.holder.Kind <= Command }

// choose draws one of some IDs, or skips the action if there is none.
func choose(t *rapid.T, ids []ID) ID {
	if len(ids) == 0 {
		t.Skip("nothing to choose")
	}
	return rapid.SampledFrom(ids).Draw(t, "id")
}

func (m *model) anyCredential(t *rapid.T) ID {
	return choose(t, slices.Sorted(maps.Keys(m.credentials)))
}

func (m *model) logIn(t *rapid.T) {
	id := rapid.SampledFrom([]ID{1001, 1002, 1003}).Draw(t, "credential")
	cr := m.credentials[id]
	if cr == nil {
		cr = &modelCredential{Secret: uint64(id), Expires: id == 1003, Repeatable: id == 1001}
		m.credentials[id] = cr
	}
	cr.refused = false
	conn := m.account.NewID()
	m.conns[conn] = &modelConn{credential: id}
	m.step(LoggedIn{Credential: id, Conn: conn, Traits: cr.Traits})
	m.addClients(id, 1)
}

func (m *model) addClients(id ID, n int) {
	cr := m.credentials[id]
	cr.clients = max(cr.clients+n, 0)
	m.step(Clients{Credential: id, Count: cr.clients})
}

// request queues a request as a Session does.
func (m *model) request(t *rapid.T) {
	r := Request{
		ID:         m.account.NewID(),
		Credential: m.anyCredential(t),
		Kind:       rapid.SampledFrom([]Kind{Resync, Command, Command, WatchInbox, Watch}).Draw(t, "kind"),
		Mailbox:    rapid.SampledFrom([]string{"", "INBOX", "Work"}).Draw(t, "mailbox"),
	}
	if r.watches() {
		r.Mailbox = fmt.Sprint("watched", r.ID)
		r.Demand = rapid.SampledFrom([]Demand{PerClient, PerClient, Shared}).Draw(t, "demand")
	}
	r.Background = r.Kind == Resync && rapid.Bool().Draw(t, "background")
	m.queue(r)
}

func (m *model) queue(r Request) {
	m.waiting[r.ID] = &modelRequest{Request: r, since: m.now}
	m.step(r)
}

// release ends a lease. A watcher then asks for a connection again.
func (m *model) release(id ID) {
	c := m.conns[id]
	holder := *c.holder
	c.holder, c.preempted = nil, false
	m.step(Released{Conn: id, Mailbox: c.mailbox})
	if holder.watches() && m.credentials[holder.Credential] != nil {
		holder.ID = m.account.NewID()
		m.queue(holder)
	}
}

func (m *model) finishDial(id ID, obstacle Obstacle) {
	c := m.conns[id]
	c.dialing = false
	cr := m.credentials[c.credential]
	cr.refused = obstacle == Refused || cr.refused && obstacle != None && m.count(c.credential, isOpen) > 1
	if obstacle != None {
		delete(m.conns, id)
	}
	m.step(Dialed{Conn: id, Obstacle: obstacle})
}

// answer releases the preempted connections, as healthy watchers do at once.
func (m *model) answer() {
	for tries := 0; len(m.connsWith(isPreempted)) > 0; tries++ {
		if tries == 100 {
			m.Fatalf("watchers preempt each other for ever")
		}
		m.release(m.connsWith(isPreempted)[0])
	}
}

// pass lets time pass, and calls tick after each Tick that is due. A further Tick must then cause no
// action: otherwise that action would wait for a chance event.
func (m *model) pass(d time.Duration, tick func()) {
	until := m.now.Add(d)
	for tick(); !m.account.Deadline().IsZero() && !m.account.Deadline().After(until); tick() {
		if !m.account.Deadline().After(m.now) {
			m.Fatalf("the deadline %v has passed already", m.account.Deadline())
		}
		m.now = m.account.Deadline()
		m.step(Tick{})
	}
	m.now = until
	if actions := m.step(Tick{}); len(actions) > 0 {
		m.Fatalf("a Tick before the deadline causes %s", describe(actions))
	}
}

// evict makes room, and compares the choice with the order of the ranks.
func (m *model) evict(t *rapid.T) {
	e := Eviction{UpTo: rapid.SampledFrom([]Rank{SpareUnused, SpareInbox, LastCommand}).Draw(t, "up to"), KeepRoom: time.Second}
	rank, found := m.account.Victim(e)
	for lower := Abandoned; lower <= e.UpTo; lower++ {
		if _, exists := m.account.Victim(Eviction{UpTo: lower}); exists != (found && lower >= rank) {
			m.Fatalf("the victim has rank %d (found: %t), but one up to rank %d exists: %t", rank, found, lower, exists)
		}
	}
	if _, victim, _ := m.account.victim(e); found {
		m.conns[victim.id].evicted = true
	}
	m.step(e)
}

// run plays a random history.
func (m *model) run() {
	obstacles := []Obstacle{None, None, None, BackendLimit, Unreachable, Deferred, Refused}
	pauses := []time.Duration{50 * time.Millisecond, 700 * time.Millisecond, 3 * time.Second, 70 * time.Second}
	m.Repeat(map[string]func(*rapid.T){
		"log in":       m.logIn,
		"share":        func(t *rapid.T) { m.addClients(m.anyCredential(t), 1) },
		"log out":      func(t *rapid.T) { m.addClients(m.anyCredential(t), -1) },
		"request":      m.request,
		"request more": m.request,
		"complete":     func(t *rapid.T) { m.release(choose(t, m.connsWith(runsCommand))) },
		"answer":       func(*rapid.T) { m.answer() },
		"hint":         func(*rapid.T) { m.step(Hint{}) },
		"evict":        m.evict,
		"finish dial": func(t *rapid.T) {
			m.finishDial(choose(t, m.connsWith(isDialing)), rapid.SampledFrom(obstacles).Draw(t, "obstacle"))
		},
		"cancel": func(t *rapid.T) {
			r := m.waiting[choose(t, slices.Sorted(maps.Keys(m.waiting)))]
			delete(m.waiting, r.ID)
			m.step(Canceled{Credential: r.Credential, Request: r.ID})
		},
		"drop": func(t *rapid.T) {
			id := choose(t, m.connsWith(isOpen))
			delete(m.conns, id)
			m.step(Ended{Conn: id, ByBackend: true})
		},
		"wait":            func(t *rapid.T) { m.pass(rapid.SampledFrom(pauses).Draw(t, "pause"), m.answer) },
		"wait unanswered": func(t *rapid.T) { m.pass(rapid.SampledFrom(pauses).Draw(t, "pause"), func() {}) },
	})
}

// heal ends all faults and commands, and waits longer than any back-off.
func (m *model) heal() {
	m.pass(5*time.Minute, func() {
		for tries := 0; ; tries++ {
			m.answer()
			dials, commands := m.connsWith(isDialing), m.connsWith(runsCommand)
			switch {
			case tries == 1000:
				m.Fatalf("the scheduler does not come to rest")
			case len(dials) > 0:
				m.finishDial(dials[0], None)
			case len(commands) > 0:
				m.release(commands[0])
			default:
				return
			}
		}
	})
}

// TestInvariants checks each action in random histories. No fault may outlast its cause: afterwards
// all commands are served, and a watcher has a connection or knows a lasting reason.
func TestInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newModel(t)
		m.run()
		m.heal()
		for id, r := range m.waiting {
			lasting := []Obstacle{Busy, Refused, OwnLimit, Token, Sharing}
			if !r.watches() || !slices.Contains(lasting, r.obstacle) {
				t.Fatalf("request %d still waits: %+v", id, r)
			}
		}
		for id, cr := range m.credentials {
			if cr.clients > 0 && m.count(id, isOpen) == 0 {
				t.Fatalf("credential %d has clients, but no connection", id)
			}
			unused := m.count(id, func(c *modelConn) bool { return c.holder == nil || c.holder.Kind == standby })
			if needed := min(cr.clients, 1); !cr.Expires && unused > needed {
				t.Fatalf("credential %d keeps %d unused connections, want at most %d", id, unused, needed)
			}
		}
		if !m.account.Deadline().IsZero() {
			t.Fatalf("an account at rest has the deadline %v", m.account.Deadline())
		}
	})
}
