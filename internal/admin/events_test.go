package admin

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

func openMemory() *memory.Store { return memory.New(memory.Options{}).Open(memory.Node{}) }

// shards is a store that consists of several databases.
type shards struct {
	mailstore.Store
	sources []mailstore.GroupSource
}

func (s shards) GroupSources() []mailstore.GroupSource { return s.sources }

// leave creates a group in a store. The node named "node" has the group's lease. The group has one
// dead letter: the event of a new user.
func leave(t *testing.T, s mailstore.Store, group, user string) {
	t.Helper()
	ctx, g := t.Context(), s.GroupSources()[0]
	l, err := g.LeaseGroup(ctx, group, "node", time.Hour)
	if err != nil || l == nil {
		t.Fatal(l, err)
	}
	if _, err := s.AddUser(ctx, mailbox.User{Name: user}, nil); err != nil {
		t.Fatal(err)
	}
	events, cursor, err := g.ReadFeed(ctx, l.Cursor, 1)
	if err != nil || len(events) != 1 {
		t.Fatal(events, err)
	}
	if err := g.AdvanceGroup(ctx, l, mailstore.Progress{Cursor: cursor, Rebuilt: true, Dead: []mailstore.DeadLetter{{Event: events[0], Attempts: 8, Error: "no"}}}); err != nil {
		t.Fatal(err)
	}
}

// TestEventGroups runs the same tests on a Service and its Client, with one database and with two.
func TestEventGroups(t *testing.T) {
	for name, c := range map[string]struct{ remote, sharded bool }{"service": {}, "client": {remote: true}, "shards": {sharded: true}, "shards by client": {true, true}} {
		t.Run(name, func(t *testing.T) {
			one, two := openMemory(), openMemory()
			leave(t, one, "webhook:a", "ada")
			s := &Service{Store: one}
			first, want := "1", []string{" webhook:a"}
			if c.sharded {
				leave(t, two, "webhook:a", "bob")
				leave(t, two, "webhook:b", "eve")
				s.Store = shards{one, []mailstore.GroupSource{{Name: "x", Groups: one}, {Name: "y", Groups: two}}}
				first, want = "x:1", []string{"x webhook:a", "y webhook:a", "y webhook:b"}
			}
			e := s
			if c.remote {
				e = dial(t, NewHandler(s)).Service
			}
			testGroups(t, e, want)
			testDead(t, e, first, len(want))
			wantKind(t, change(t.Context(), e, RemoveEventGroup{"webhook:a"}), mailbox.InUse)
			for _, store := range []mailstore.Store{one, two} {
				g := store.GroupSources()[0]
				if l, err := g.LeaseGroup(t.Context(), "webhook:a", "node", time.Hour); err != nil || g.ReleaseGroup(t.Context(), l) != nil {
					t.Fatal(err)
				}
			}
			if err := change(t.Context(), e, RemoveEventGroup{"webhook:a"}); err != nil {
				t.Error(err)
			}
			wantKind(t, change(t.Context(), e, RemoveEventGroup{"webhook:a"}), mailbox.NonExistent)
		})
	}
}

func groupsOf(t *testing.T, e *Service) (names []string, list []EventGroup) {
	t.Helper()
	if err := e.Each(t.Context(), ListEventGroups{}, func(g EventGroup) {
		names, list = append(names, g.Shard+" "+g.Name), append(list, g)
	}); err != nil {
		t.Fatal(err)
	}
	return names, list
}

func testGroups(t *testing.T, e *Service, want []string) {
	ctx := t.Context()
	names, list := groupsOf(t, e)
	if !slices.Equal(names, want) {
		t.Fatalf("%q, want %q", names, want)
	}
	if g := list[0]; g.Node != "node" || g.Behind == 0 || g.Lag <= 0 || g.Lag > 3600 || g.Dead != 1 || g.Paused || g.Rebuild {
		t.Errorf("%+v", g)
	}
	yes := true
	if err := change(ctx, e, ChangeEventGroup{Group: "webhook:a", Paused: &yes}); err != nil {
		t.Fatal(err)
	}
	_, list = groupsOf(t, e)
	for _, g := range list {
		if g.Paused != (g.Name == "webhook:a") || g.Rebuild {
			t.Errorf("%+v", g)
		}
	}
	no := false
	if err := change(ctx, e, ChangeEventGroup{Group: "webhook:a", Paused: &no}); err != nil {
		t.Fatal(err)
	}
	wantKind(t, change(ctx, e, ChangeEventGroup{Group: "webhook:z", Paused: &yes}), mailbox.NonExistent)
}

func testDead(t *testing.T, e *Service, first string, total int) {
	ctx := t.Context()
	list := func(group string, limit int) (n int) {
		t.Helper()
		if err := e.Each(ctx, ListDead{group, limit}, func(DeadEvent) { n++ }); err != nil {
			t.Error(err)
		}
		return n
	}
	if n := list("", 100); n != total {
		t.Errorf("%d dead letters, want %d", n, total)
	}
	if n := list("", 1); n != 1 {
		t.Errorf("%d dead letters, want 1", n)
	}
	wantKind(t, e.Each(ctx, ListDead{"webhook:z", 1}, func(DeadEvent) {}), mailbox.NonExistent)
	d, err := e.Do(ctx, GetDead{first})
	if err != nil || d.ID != first || d.Group != "webhook:a" || d.Attempts != 8 || d.Error != "no" || d.Due || d.Event.User != "ada" || d.Event.Kind != "account.credentials" {
		t.Errorf("%+v %v", d, err)
	}
	for _, id := range []string{"99", "0", "-1", "x", "", "z:1", first + "0", strings.Repeat("9", 30)} {
		_, err := e.Do(ctx, GetDead{id + " "})
		wantKind(t, err, mailbox.NonExistent)
	}
	if n, err := e.Do(ctx, RedeliverDead{DeadChoice{ID: first}}); n != 1 || err != nil {
		t.Error(n, err)
	}
	if d, err := e.Do(ctx, GetDead{first}); err != nil || !d.Due {
		t.Errorf("%+v %v", d, err)
	}
	if n, err := e.Do(ctx, RedeliverDead{DeadChoice{}}); n != total || err != nil {
		t.Error(n, err)
	}
	if n, err := e.Do(ctx, RemoveDead{DeadChoice{ID: first}}); n != 1 || err != nil {
		t.Error(n, err)
	}
	_, err = e.Do(ctx, RemoveDead{DeadChoice{ID: first}})
	wantKind(t, err, mailbox.NonExistent)
	_, err = e.Do(ctx, RemoveDead{DeadChoice{Group: "webhook:z"}})
	wantKind(t, err, mailbox.NonExistent)
	if n, err := e.Do(ctx, RemoveDead{DeadChoice{Group: "webhook:a"}}); n != max(0, total-2) || err != nil {
		t.Error(n, err)
	}
}

// ailing is a database whose groups cannot be listed.
type ailing struct{ mailstore.Groups }

func (ailing) GroupList(context.Context) ([]mailstore.Group, error) {
	return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
}

// TestEventGroupsFail checks that the groups of one database are reported although another database
// is down. For a store without groups, the error is of kind Cannot.
func TestEventGroupsFail(t *testing.T) {
	one := openMemory()
	leave(t, one, "webhook:a", "ada")
	s := &Service{Store: shards{one, []mailstore.GroupSource{{Name: "down", Groups: ailing{}}, {Name: "up", Groups: one}}}}
	seen := 0
	err := dial(t, NewHandler(s)).Service.Each(t.Context(), ListEventGroups{}, func(EventGroup) { seen++ })
	if seen != 1 || mailbox.KindOf(err) != mailbox.Unavailable || !strings.Contains(err.Error(), "shard down") {
		t.Errorf("%d groups, %v", seen, err)
	}
	s = &Service{Store: shards{}}
	wantKind(t, s.Each(t.Context(), ListEventGroups{}, nil), mailbox.Cannot)
}
