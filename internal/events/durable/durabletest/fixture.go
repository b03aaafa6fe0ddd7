package durabletest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A fixture is one user with three mailboxes, and a runner on each node.
type fixture struct {
	*testing.T
	nodes   Nodes
	runners []*durable.Runner
	sources []*source
	boxes   []mailbox.ID
	account mailbox.AccountID
}

func newFixture(t *testing.T, n Nodes) *fixture {
	n.Options.Lease = cmp.Or(n.Options.Lease, durable.DefaultLease)
	n.Options.Attempts = cmp.Or(n.Options.Attempts, durable.DefaultAttempts)
	f := &fixture{T: t, nodes: n}
	boxes := []mailstore.NewMailbox{{Name: "one"}, {Name: "two"}}
	u, err := n.Stores[0].AddUser(t.Context(), mailbox.User{Name: mailbox.NewID().String()}, boxes)
	f.must(err)
	f.account = u.Account
	list, err := n.Stores[0].List(t.Context(), u.Account)
	f.must(err)
	for _, info := range list {
		f.boxes = append(f.boxes, info.ID)
	}
	f.Cleanup(f.remove)
	for i := range n.Stores {
		f.start(i)
	}
	return f
}

// start starts a runner on a node.
func (f *fixture) start(node int) {
	f.Helper()
	o := f.nodes.Options
	o.Node, o.Bus, o.Sources = fmt.Sprint("node ", len(f.runners)), f.nodes.Buses[node], nil
	var last *source
	for _, s := range f.nodes.Stores[node].GroupSources() {
		last = &source{Groups: s.Groups}
		o.Sources = append(o.Sources, mailstore.GroupSource{Name: s.Name, Groups: last})
	}
	if last == nil {
		f.Skip("the store does not support durable groups")
	}
	r := durable.New(o)
	f.Cleanup(func() { r.Close(context.Background()) })
	f.runners, f.sources = append(f.runners, r), append(f.sources, last)
}

// remove removes all groups, for the next test.
func (f *fixture) remove() {
	for _, s := range f.nodes.Stores[0].GroupSources() {
		list, err := s.GroupList(context.Background())
		f.must(err)
		for _, g := range list {
			f.must(s.RemoveGroup(context.Background(), g.Name))
		}
	}
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// add adds a message to a mailbox, through a node, and returns the Change.
func (f *fixture) add(node, box int) *mailbox.Change {
	f.Helper()
	s := f.nodes.Stores[node%len(f.nodes.Stores)]
	d, err := s.Receive(f.Context(), strings.NewReader("Subject: durable\r\n\r\n"), 1<<20)
	f.must(err)
	defer d.Discard()
	a, err := s.Append(f.Context(), f.boxes[box], []mailstore.Incoming{{Draft: d}})
	f.must(err)
	return a.Change
}

// fill adds n messages, to all mailboxes through all nodes.
func (f *fixture) fill(n int) {
	f.Helper()
	for i := range n {
		f.add(i, i/2%len(f.boxes))
	}
}

// groups returns the groups in the store. The tests use it to read and change them as an operator.
func (f *fixture) groups() mailstore.Groups { return f.nodes.Stores[0].GroupSources()[0] }

// state returns a group's state in the store.
func (f *fixture) state(name string) mailstore.Group {
	f.Helper()
	list, err := f.groups().GroupList(f.Context())
	f.must(err)
	for _, g := range list {
		if g.Name == name {
			return g
		}
	}
	f.Fatalf("no group %s in the store", name)
	return mailstore.Group{}
}

// stored waits until is(g) returns true for the state g of a group in the store. The runner records
// the result of a call of Handle a little after the call.
func (f *fixture) stored(name, what string, is func(g mailstore.Group) bool) {
	f.Helper()
	tick := time.NewTicker(f.nodes.Options.Lease / 100)
	defer tick.Stop()
	for late := f.timeout(); ; {
		g := f.state(name)
		if is(g) {
			return
		}
		select {
		case <-tick.C:
		case <-late:
			f.Fatalf("group %+v, want %s", g, what)
		}
	}
}

// dead waits for n dead letters of a group and returns them.
func (f *fixture) dead(name string, n int) []mailstore.DeadLetter {
	f.Helper()
	f.stored(name, fmt.Sprint(n, " dead letters"), func(g mailstore.Group) bool { return g.Dead == int64(n) })
	list, err := f.groups().DeadLetters(f.Context(), name, 0, 100)
	f.must(err)
	return list
}

// holder returns the number of the runner that serves a group.
func (f *fixture) holder(name string) int {
	f.Helper()
	at := f.state(name).Holder
	for i := range f.runners {
		if at == fmt.Sprint("node ", i) {
			return i
		}
	}
	f.Fatalf("the lease holder %q of group %s is no runner of this test", at, name)
	return 0
}

// A source is a mailstore.Groups that tests can cut off from its database. It can also pretend that
// the feed has lost events.
type source struct {
	mailstore.Groups
	cut     atomic.Bool
	forgets atomic.Bool  // the next ReadFeed fails as if events were missing
	asked   atomic.Int64 // number of requests for a lease
}

func (s *source) check() error {
	if s.cut.Load() {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "ask the database", Text: "cut off"}
	}
	return nil
}

func (s *source) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (*mailstore.Lease, error) {
	s.asked.Add(1)
	if err := s.check(); err != nil {
		return nil, err
	}
	return s.Groups.LeaseGroup(ctx, name, holder, ttl)
}

func (s *source) AdvanceGroup(ctx context.Context, l *mailstore.Lease, p mailstore.Progress) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.Groups.AdvanceGroup(ctx, l, p)
}

func (s *source) ReleaseGroup(ctx context.Context, l *mailstore.Lease) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.Groups.ReleaseGroup(ctx, l)
}

func (s *source) ReadFeed(ctx context.Context, after mailstore.Cursor, limit int) ([]mailbox.Event, mailstore.Cursor, error) {
	if err := s.check(); err != nil {
		return nil, "", err
	}
	if s.forgets.Swap(false) {
		return nil, "", &mailbox.Error{Kind: mailbox.NonExistent, Op: "read feed", Text: "the feed was trimmed"}
	}
	return s.Groups.ReadFeed(ctx, after, limit)
}
