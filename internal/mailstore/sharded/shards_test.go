package sharded

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

func wantKind(t *testing.T, what string, err error, want mailbox.Kind) {
	t.Helper()
	if err == nil || mailbox.KindOf(err) != want {
		t.Errorf("%s: error %v, want kind %v", what, err, want)
	}
}

// eventually waits until ok returns true, for at most a minute.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	testwait.Until(t, what, ok)
}

func read(t *testing.T, s *Store, box mailbox.ID, uid imap.UID) []byte {
	t.Helper()
	b, err := s.Body(t.Context(), box, uid)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	got, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// TestDraftForSeveralShards appends one message to mailboxes on two shards, as LMTP does. Each
// shard has a separate copy of the bytes, so deleting one does not affect the other.
func TestDraftForSeveralShards(t *testing.T) {
	list := shards(t, 2)
	for i := range list {
		list[i].Postgres.BodyGrace = time.Nanosecond
	}
	s := open(t, Options{Shards: list, TempDir: t.TempDir()})
	_, boxes := spread(t, s, "a", "b")
	for _, size := range []int{500, 200_000} {
		want := mail(1, size)
		d, err := s.Receive(t.Context(), bytes.NewReader(want), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		var uids []imap.UID
		for _, box := range boxes {
			a, err := s.Append(t.Context(), box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(imap.FlagDeleted)}, {Draft: d}})
			if err != nil {
				t.Fatal(err)
			}
			uids = append(uids, a.Change.Added[0].Start)
		}
		d.Discard()
		_, err = s.Append(t.Context(), boxes[0], []mailstore.Incoming{{Draft: d}})
		wantKind(t, "a draft that was discarded", err, mailbox.Cannot)
		for _, u := range []imap.UID{uids[0], uids[0] + 1} {
			if _, err := s.UpdateFlags(t.Context(), boxes[0], imap.UIDSet{{Start: u, Stop: u}}, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Expunge(t.Context(), boxes[0], imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if err := s.Maintain(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if got := read(t, s, boxes[1], uids[1]); !bytes.Equal(got, want) {
			t.Errorf("%d bytes, want %d", len(got), len(want))
		}
	}
	if n := draftCount(s); n > 0 {
		t.Errorf("%d files stay in the spool", n)
	}
}

// TestAcrossShards checks that messages cannot be copied between accounts, which may be on
// different shards.
func TestAcrossShards(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	_, boxes := spread(t, s, "a", "b", "a")
	if _, err := add(t.Context(), s, boxes[0], 1, 100); err != nil {
		t.Fatal(err)
	}
	for _, to := range boxes[1:] {
		_, err := s.Copy(t.Context(), boxes[0], to, imap.UIDSet{{Start: 1, Stop: 1}})
		wantKind(t, "copy", err, mailbox.Cannot)
		_, err = s.Move(t.Context(), boxes[0], to, imap.UIDSet{{Start: 1, Stop: 1}})
		wantKind(t, "move", err, mailbox.Cannot)
	}
}

// TestAddShard adds shards to a database with mail. Existing accounts stay, and new ones are spread
// over all shards.
func TestAddShard(t *testing.T) {
	list := shards(t, 3)
	alone, err := postgres.Open(t.Context(), list[0].Postgres)
	if err != nil {
		t.Fatal(err)
	}
	where := make(map[mailbox.AccountID]string)
	for i := range 5 {
		u, err := alone.AddUser(t.Context(), mailbox.User{Name: fmt.Sprint("old", i), Aliases: []string{fmt.Sprint("alias", i)}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		where[u.Account] = "a"
	}
	line := func(s mailstore.Mailboxes, account mailbox.AccountID) uint64 {
		b, err := s.Lookup(t.Context(), account, mailbox.Inbox)
		if err != nil {
			t.Fatal(err)
		}
		snap, err := s.Snapshot(t.Context(), b.ID)
		if err != nil {
			t.Fatal(err)
		}
		return snap.Line
	}
	lines := make(map[uint64]bool)
	for account := range where {
		lines[line(alone, account)] = true
	}
	if err := alone.Close(); err != nil {
		t.Fatal(err)
	}
	for n := 1; n <= 3; n++ {
		s := open(t, Options{Shards: list[:n]})
		for i := range 30 {
			u, err := s.AddUser(t.Context(), mailbox.User{Name: fmt.Sprintf("user%d.%d", n, i)}, nil)
			if err != nil {
				t.Fatal(err)
			}
			p, err := s.directory().Find(t.Context(), u.Account)
			if err != nil {
				t.Fatal(err)
			}
			where[u.Account] = p.Shard
		}
		count := make(map[string]int)
		for account, name := range where {
			p, err := s.directory().Find(t.Context(), account)
			if err != nil || p.Shard != name || p.State != postgres.Settled {
				t.Fatalf("%d shards: account is on %+v, was on %s, %v", n, p, name, err)
			}
			lines[line(s, account)] = true
			count[p.Shard]++
		}
		if len(count) != n {
			t.Errorf("%d shards: %v", n, count)
		}
		if u, err := s.User(t.Context(), "alias3"); err != nil || u.Name != "old3" {
			t.Errorf("an old alias: %+v %v", u, err)
		}
		users, err := s.UserList(t.Context())
		if err != nil || len(users) != len(where) || !slices.IsSortedFunc(users, func(a, b mailbox.User) int { return bytes.Compare([]byte(a.Name), []byte(b.Name)) }) {
			t.Errorf("%d shards: %d users, want %d, %v", n, len(users), len(where), err)
		}
	}
	if len(lines) != 1 {
		t.Errorf("the accounts have %d different Lines, want only that of the first shard", len(lines))
	}

	// A database is refused under another name, in another order, or if it belongs to another
	// store.
	swapped := []Shard{list[0], {Name: "b", Postgres: list[2].Postgres}}
	filled := []Shard{{Name: "x", Postgres: postgres.Options{URL: database(t), Blobs: blobs(t)}}, {Name: "a", Postgres: list[0].Postgres}}
	reordered := []Shard{list[1], list[0]}
	for name, shards := range map[string][]Shard{"swapped": swapped, "of another mail store": filled, "another order": reordered} {
		s, err := Open(t.Context(), Options{Shards: shards})
		wantKind(t, name, err, mailbox.Cannot)
		if err == nil {
			s.Close()
		}
	}
	_, err = postgres.Open(t.Context(), list[1].Postgres)
	wantKind(t, "a shard alone", err, mailbox.Cannot)
	used := shards(t, 2)
	if alone, err = postgres.Open(t.Context(), used[1].Postgres); err != nil {
		t.Fatal(err)
	}
	if _, err := alone.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil); err != nil {
		t.Fatal(err)
	}
	alone.Close()
	_, err = Open(t.Context(), Options{Shards: used})
	wantKind(t, "a second shard with accounts", err, mailbox.Cannot)
}

// TestUnfinishedUsers interrupts adding and removing users, as a crash would. No user may stay
// incomplete, and the names must be available again.
func TestUnfinishedUsers(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	ctx := t.Context()
	d := s.directory()
	begin := func(name string) postgres.Place {
		t.Helper()
		account := mailbox.NewAccountID()
		sh, err := s.choose(account)
		if err != nil {
			t.Fatal(err)
		}
		p, err := d.Add(ctx, postgres.Place{Account: account, UserName: name, Shard: sh.Name}, []string{name + "-alias"})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}

	// A directory entry without an account.
	begin("ada")
	if f := check(t, s); len(f) != 1 || !strings.Contains(f[0], "the user ada was not added") {
		t.Errorf("check: %q", f)
	}
	_, err := s.User(ctx, "ada")
	wantKind(t, "a user without an account", err, mailbox.NonExistent)
	u, err := s.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = s.AddUser(ctx, mailbox.User{Name: "ada"}, nil); mailbox.KindOf(err) != mailbox.AlreadyExists {
		t.Errorf("added twice: %v", err)
	}
	if _, err := s.AddUser(ctx, mailbox.User{Name: "ada-alias"}, nil); err != nil {
		t.Errorf("a free alias: %v", err)
	}

	// An account without a confirmed directory entry.
	p := begin("bob")
	sh, err := s.named("", p.Shard)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sh.store.Load().AddAccount(ctx, mailbox.User{Name: "bob", Account: p.Account, Aliases: []string{"bob-alias"}}, nil, nil); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"bob", "bob-alias"} {
		if u, err := s.User(ctx, name); err != nil || u.Account != p.Account {
			t.Errorf("%s: %+v %v", name, u, err)
		}
	}
	_, err = s.AddUser(ctx, mailbox.User{Name: "bob"}, nil)
	wantKind(t, "added twice", err, mailbox.AlreadyExists)
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
	_, err = s.AddUser(ctx, mailbox.User{Name: "carl"}, []mailstore.NewMailbox{{Name: "bad\x01name"}})
	wantKind(t, "a user with a bad mailbox", err, mailbox.Cannot)
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
	if err := s.UpdateUser(ctx, named.Account(ctx, s, "bob"), mailbox.UserChange{Aliases: &[]string{"robert"}}); err != nil {
		t.Error(err)
	}
	if u, err := s.User(ctx, "robert"); err != nil || u.Account != p.Account {
		t.Errorf("%+v %v", u, err)
	}

	// An account whose user is marked as removed in the directory.
	if err := d.Remove(ctx, u.Account); err != nil {
		t.Fatal(err)
	}
	fresh := open(t, s.o) // with an empty cache
	_, err = fresh.User(ctx, "ada")
	wantKind(t, "a user marked as removed", err, mailbox.NonExistent)
	again, err := fresh.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	if err != nil || again.Account == u.Account {
		t.Errorf("added again: %+v %v", again, err)
	}
	_, err = s.List(ctx, u.Account)
	wantKind(t, "the old account", err, mailbox.NonExistent)
	if err := d.Remove(ctx, again.Account); err != nil {
		t.Fatal(err)
	}
	if err := s.RemoveUser(ctx, again.Account, nil); err != nil {
		t.Errorf("removed again: %v", err)
	}
	wantKind(t, "removed at last", s.RemoveUser(ctx, again.Account, nil), mailbox.NonExistent)
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
	exec(t, s.shards[0].Postgres.URL, `UPDATE directory SET shard = CASE shard WHEN 'a' THEN 'b' ELSE 'a' END WHERE username = 'bob'`)
	if f := check(t, s); len(f) != 1 || !strings.Contains(f[0], "(bob) is on shard") {
		t.Errorf("check: %q", f)
	}
}

// TestRemoveTheRightOne removes a user while the name is given to another account. The other
// account must stay.
func TestRemoveTheRightOne(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 1)})
	ctx := t.Context()
	ada, err := s.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	another, err := s.AddUser(ctx, mailbox.User{Name: "another"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c, err := pgx.Connect(ctx, s.shards[0].Postgres.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if _, err := c.Exec(ctx, `BEGIN; LOCK TABLE users`); err != nil {
		t.Fatal(err)
	}
	removed := make(chan error, 1)
	go func() { removed <- s.RemoveUser(ctx, ada.Account, nil) }()
	eventually(t, "the shard is asked to remove the user", func() (waits bool) {
		if err := c.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'users'::regclass AND NOT granted)`).Scan(&waits); err != nil {
			t.Fatal(err)
		}
		return waits
	})
	if _, err := c.Exec(ctx, `UPDATE users SET name = 'gone' WHERE name = 'ada'; UPDATE users SET name = 'ada' WHERE name = 'another'; COMMIT`); err != nil {
		t.Fatal(err)
	}
	if err := <-removed; err != nil {
		t.Error(err)
	}
	_, err = s.List(ctx, ada.Account)
	wantKind(t, "the account that was to be removed", err, mailbox.NonExistent)
	if _, err := s.List(ctx, another.Account); err != nil {
		t.Errorf("the other account: %v", err)
	}
}

// check returns the findings of Check.
func check(t *testing.T, s *Store) (list []string) {
	t.Helper()
	if err := s.Check(t.Context(), mailstore.CheckOptions{Deep: true}, func(f mailstore.Finding) { list = append(list, f.What) }); err != nil {
		t.Fatal(err)
	}
	return list
}

// TestNamesMove gives an alias to one user after the other. Nodes with an outdated cache must find
// the right user.
func TestNamesMove(t *testing.T) {
	list := shards(t, 2)
	s, other := open(t, Options{Shards: list}), open(t, Options{Shards: list})
	ctx := t.Context()
	var users []mailbox.User
	for _, account := range first(spread(t, s, "a", "a", "b")) {
		all, err := s.UserList(ctx)
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(all, func(u mailbox.User) bool { return u.Account == account })
		users = append(users, all[i])
	}
	for i, u := range users {
		if err := s.UpdateUser(ctx, u.Account, mailbox.UserChange{Aliases: &[]string{"info"}}); err != nil {
			t.Fatal(err)
		}
		for name, s := range map[string]*Store{"here": s, "another node": other} {
			if got, err := s.User(ctx, "info"); err != nil || got.Account != u.Account {
				t.Errorf("%s, user %d: %+v %v", name, i, got, err)
			}
		}
		if err := s.UpdateUser(ctx, u.Account, mailbox.UserChange{Aliases: new([]string)}); err != nil {
			t.Fatal(err)
		}
	}
}

func first[A, B any](a A, _ B) A { return a }

// TestFeedOfMany reads the feed of three shards in small parts while it grows. No event may be
// missing or repeated, and each mailbox's events must be in order.
func TestFeedOfMany(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 3)})
	_, boxes := spread(t, s, "a", "b", "c")
	cursor, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const each = 40
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, len(boxes))
	for _, box := range boxes {
		go func() {
			for i := range each {
				if _, err := add(ctx, s, box, i, 100); err != nil {
					done <- err
					return
				}
			}
			done <- nil
		}()
	}
	last := make(map[mailbox.ID]mailbox.ModSeq)
	n, ended := 0, 0
	for limit := 1; ended < len(boxes) || n < each*len(boxes); limit = limit%7 + 1 {
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			ended++
		default:
		}
		events, next, err := s.ReadFeed(t.Context(), cursor, limit)
		if err != nil || len(events) > limit {
			t.Fatalf("%d events, limit %d, %v", len(events), limit, err)
		}
		if ended == len(boxes) && len(events) == 0 && n < each*len(boxes) {
			t.Fatalf("the feed ends after %d events, want %d", n, each*len(boxes))
		}
		for _, e := range events {
			if prev, ok := last[e.Mailbox]; ok && e.Change.Prev != prev {
				t.Fatalf("after modseq %d comes a change from %d", prev, e.Change.Prev)
			}
			last[e.Mailbox] = e.Change.ModSeq
			n++
		}
		cursor = next
	}
	if n != each*len(boxes) {
		t.Errorf("%d events, want %d", n, each*len(boxes))
	}
}

func draftCount(s *Store) int {
	s.drafts.mu.Lock()
	defer s.drafts.mu.Unlock()
	return len(s.drafts.files)
}
