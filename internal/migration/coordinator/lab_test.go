package coordinator

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

const (
	migrant = "ada@example.org"
	// The backends. No step connects to them.
	oldBackend  = "old"
	newBackend  = "new"
	labSettings = `
store.kind = "none"
auth.default_domain = "example.org"
upstream = [
	{ name = "old", address = "127.0.0.1:1", users = ["*@example.org"] },
	{ name = "new", address = "127.0.0.1:2", users = ["*@example.com"] },
	{ name = "east", servers = ["127.0.0.2:1", "127.0.0.3:1"], users = ["*@east.example"] },
	{ name = "west", servers = ["127.0.0.4:1", "127.0.0.5:1"], users = ["*@west.example"] },
]`
	// nowhere is the result of labNode.deliversTo for a paused user.
	nowhere    = "nowhere"
	pauseLimit = time.Minute
)

// A lab has three coordinators with real directors and gates. Their network and their clients are
// fakes, and so is the time.
type lab struct {
	t     *testing.T
	nodes []*labNode // the first one runs the migration

	mu     sync.Mutex
	faults map[string]fault // of requests to the last node, by their subjects
	absent []string
}

// A fault replaces the exchange of a request. handle lets the receiver answer it.
type fault func(ctx context.Context, handle func() error) error

// A labNode implements Cluster, Clients, Servers, director.Peers and gate.Routes.
type labNode struct {
	*Coordinator
	lab     *lab
	name    string
	dir     string
	records *placement.Table
	started chan struct{} // closed when all nodes exist

	connected     atomic.Bool // the migrant has a client
	stubborn      atomic.Bool // this client ignores EndSession
	closedAccount atomic.Bool
}

func inLab(t *testing.T, test func(*lab)) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		l := &lab{t: t, faults: map[string]fault{}}
		started := make(chan struct{})
		for _, name := range []string{"n1", "n2", "n3"} {
			l.nodes = append(l.nodes, &labNode{lab: l, name: name, dir: t.TempDir(), started: started})
		}
		for _, n := range l.nodes {
			n.start()
		}
		close(started)
		synctest.Wait()
		test(l)
	})
}

func (n *labNode) start() {
	l := n.lab
	file := filepath.Join(n.dir, "imapd.toml")
	l.must(os.WriteFile(file, []byte("server.data_dir = '"+n.dir+"'"+labSettings), 0o600))
	settings, err := config.Load(file)
	l.must(err)
	decisions, err := director.OpenDecisions(filepath.Join(n.dir, "servers.json"))
	l.must(err)
	n.records, err = placement.Open(n.recordsFile())
	l.must(err)

	o := Options{
		Config:  func() *config.Config { return settings },
		Names:   new(auth.Normalizer),
		Cluster: n,
		Clients: n,
		Servers: n,
		Gate:    gate.New(n, func(mailbox.AccountID) bool { return n.connected.Load() }),
	}
	var pools []director.Pool
	for _, u := range settings.Upstreams {
		pools = append(pools, director.Pool{Name: u.Name, Servers: u.ServerAddresses()})
	}
	start := time.Now()
	o.Director, err = director.New(director.Options{
		Lease: 5 * time.Second, Rate: 1, Pools: pools, Voters: []string{"n1"},
		Peers:      n,
		Decisions:  decisions,
		Placements: n.records,
		Clock:      func() time.Duration { return time.Since(start) },
	})
	l.must(err)
	l.t.Cleanup(o.Director.Close)
	o.Proxy = proxy.New(proxy.Options{Config: o.Config, Names: o.Names})
	l.t.Cleanup(o.Proxy.Grants().Close)
	o.Proxy.Attach(new(upstream.Store), o.Director)
	o.Audit = &Audit{o: AuditOptions{Config: o.Config}}
	o.Notes = NewNotes(NotesOptions{Director: o.Director, Proxy: o.Proxy})
	n.Coordinator = New(o)
}

func (n *labNode) recordsFile() string { return filepath.Join(n.dir, "migrations.jsonl") }

// breakDisk puts a directory in the place of the records, so that the node can save no more of them.
func (n *labNode) breakDisk() {
	n.lab.must(n.records.Close())
	n.lab.must(os.RemoveAll(n.recordsFile()))
	n.lab.must(os.Mkdir(n.recordsFile(), 0o700))
}

func (n *labNode) Self() string                             { return n.name }
func (n *labNode) Changed() <-chan struct{}                 { return nil }
func (n *labNode) Known() <-chan struct{}                   { return n.started }
func (n *labNode) LeftStore(string) bool                    { return false }
func (n *labNode) Switching(user string) <-chan struct{}    { return n.o.Director.Switching(user) }
func (n *labNode) EndSubmissions([]string)                  {}
func (n *labNode) EndSession(gate.Session, *ending.Plan)    { n.connected.Store(n.stubborn.Load()) }
func (n *labNode) CloseAccount(mailbox.AccountID)           { n.closedAccount.Store(true) }
func (n *labNode) Disconnect(context.Context, string) error { return nil }

func (n *labNode) PlaceNamed(target string) (placement.Place, error) {
	return placement.Place(target), nil
}

func (n *labNode) MoveUnprotected(ctx context.Context, user, target string) (out admin.Decided, err error) {
	out.Unanswered, err = n.o.Director.Decide(ctx, director.Moved+user, target)
	return out, err
}

func (n *labNode) UndoMoves(ctx context.Context, users []string) (out admin.Decided, failed map[string]error) {
	failed = map[string]error{}
	for _, user := range users {
		out, failed[user] = n.MoveUnprotected(ctx, user, "")
	}
	return out, failed
}

func (n *labNode) Others() (names []string) {
	for _, other := range n.lab.nodes {
		if other != n {
			names = append(names, other.name)
		}
	}
	return names
}

func (n *labNode) Absent() []string {
	n.lab.mu.Lock()
	defer n.lab.mu.Unlock()
	return n.lab.absent
}

func (n *labNode) Ask(ctx context.Context, node string, request []byte) (reply []byte, err error) {
	select {
	case <-n.started:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	l := n.lab
	i := slices.IndexFunc(l.nodes, func(other *labNode) bool { return other.name == node })
	to := l.nodes[i]
	handle := func() (err error) {
		if request[0] == nodemsg.Migration {
			return to.Answer(ctx, request[1:])
		}
		reply, err = to.o.Director.Answer(ctx, n.name, request)
		return err
	}
	l.mu.Lock()
	exchange := l.faults[subjectOf(request)]
	l.mu.Unlock()
	if exchange != nil && to == l.last() {
		err = exchange(ctx, handle)
	} else {
		err = handle()
	}
	return reply, err
}

// subjectOf returns the action of a coordinator's request, or the state that a director announces.
func subjectOf(request []byte) string {
	var r struct {
		Action     string
		Placements []placement.Record
	}
	_ = json.Unmarshal(request[1:], &r) // other requests have no subject
	if len(r.Placements) > 0 {
		return r.Placements[0].Migration.State
	}
	return r.Action
}

// logIn connects a client of the migrant.
func (n *labNode) logIn() {
	ctx, operation := n.o.Gate.Login(n.lab.t.Context(), "")
	n.lab.must(gate.Enter(ctx, migrant))
	n.connected.Store(true)
	operation.LoggedIn(mailbox.User{Name: migrant})
	operation.End()
}

// deliversTo returns the backend that would get a mail for the migrant now.
func (n *labNode) deliversTo() string {
	ctx, operation := n.o.Gate.Delivery(n.lab.t.Context())
	defer operation.End()
	if gate.Enter(ctx, migrant) != nil {
		return nowhere
	}
	return n.upstreamOf(migrant)
}

func (l *lab) last() *labNode { return l.nodes[len(l.nodes)-1] }

func (l *lab) setFault(subject string, f fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults[subject] = f
}

func (l *lab) setAbsent(nodes ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.absent = nodes
}

// A command is the reservation of "imapd migrate".
type command struct {
	node *labNode
	plan migrationplan.Plan
	// end ends the command, and returns the reason if the server has done so before.
	end func() error
}

func (n *labNode) begin() (*command, error) { return n.beginTo(newBackend) }

func (n *labNode) beginTo(target string) (*command, error) {
	ctx, cancel := context.WithCancel(n.lab.t.Context())
	plans := make(chan migrationplan.Plan)
	ended := make(chan error)
	go func() {
		ended <- n.Begin(ctx, migrationplan.Request{User: migrant, To: target}, func(p migrationplan.Plan) { plans <- p })
	}()
	select {
	case err := <-ended:
		cancel()
		return nil, err
	case p := <-plans:
		end := sync.OnceValue(func() error {
			cancel()
			return <-ended
		})
		n.lab.t.Cleanup(func() { _ = end() })
		return &command{node: n, plan: p, end: end}, nil
	}
}

func (c *command) step(action string) error {
	step := migrationplan.Step{User: migrant, ID: c.plan.ID, Action: action, Limit: pauseLimit}
	return c.node.Continue(c.node.lab.t.Context(), step)
}

// migrate begins a migration on the first node, and takes steps that must succeed.
func (l *lab) migrate(actions ...string) *command {
	l.t.Helper()
	return l.migrateTo(newBackend, actions...)
}

func (l *lab) migrateTo(target string, actions ...string) *command {
	l.t.Helper()
	c, err := l.nodes[0].beginTo(target)
	l.must(err)
	for _, action := range actions {
		l.must(c.step(action))
	}
	return c
}

// outlastPause returns when pauses have expired, and the directors have compared their records.
func (l *lab) outlastPause() {
	synctest.Sleep(pauseLimit)
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) fails(err error, text string) {
	l.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		l.t.Fatalf("got %v, want an error with %q", err, text)
	}
}

// wantDeliveries checks the backend of each node.
func (l *lab) wantDeliveries(want ...string) {
	l.t.Helper()
	for i, n := range l.nodes {
		if got := n.deliversTo(); got != want[i] {
			l.t.Errorf("%s delivers to %s, want %s", n.name, got, want[i])
		}
	}
}

// wantSaved checks the record that each node would read after a restart.
func (l *lab) wantSaved(place placement.Place, state string) {
	l.t.Helper()
	for _, n := range l.nodes {
		table, err := placement.Read(n.recordsFile())
		l.must(err)
		got := table.Of(migrant)
		if got.Place != place || got.Migration.State != state {
			l.t.Errorf("%s has saved %+v, want the place %q and the state %q", n.name, got, place, state)
		}
	}
}
