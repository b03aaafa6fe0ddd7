package sharded

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

var errKilled = errors.New("killed")

// TestMoveKilled interrupts a move at each step, as a crash would. After each interruption, all
// nodes must be able to read and change the mail, and only one of the two copies may be in use. It
// must be possible to move the account again, to the same or another shard.
func TestMoveKilled(t *testing.T) {
	list := shards(t, 3)
	for i := range list {
		list[i].Postgres.BodyGrace = time.Nanosecond
	}
	s, other := open(t, Options{Shards: list}), open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	inbox := take(t, s, "ada").boxes[mailbox.Inbox].snapshot.ID
	at := "a"
	for n, kill := range []struct{ step, next string }{
		{"begun", "same elsewhere"}, {"copying", "nowhere same elsewhere"}, {"round", "same"}, {"copied", "elsewhere"}, {"sealed", "nowhere same"},
		{"gone", "nowhere same elsewhere"}, {"active", "same elsewhere"}, {"switched", "same"},
	} {
		step := kill.step
		for next := range strings.FieldsSeq(kill.next) {
			what := fmt.Sprintf("killed when %s, then %s", step, next)
			to := string(rune('a' + (at[0]-'a'+1)%3))
			want := take(t, s, "ada")
			s.interrupt = func(name string) error {
				if name != step {
					return nil
				}
				return errKilled
			}
			err := s.MoveAccount(t.Context(), account, to, func(mailstore.MoveReport) {})
			if !errors.Is(err, errKilled) {
				t.Fatalf("%s: %v", what, err)
			}
			s.interrupt = nil
			passed := step == "gone" || step == "active" || step == "switched"
			same(t, what+": another node", take(t, other, "ada"), want)
			if _, err := add(t.Context(), other, inbox, 5000+n, 300, "Work"); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if _, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 15, Stop: 20}},
				mailstore.FlagUpdate{Op: imap.StoreFlagsSet, Flags: mailbox.NewFlags(imap.Flag(fmt.Sprint("at", n, next)))}); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			want = take(t, s, "ada")
			if passed {
				at = to
			}
			switch next {
			case "same":
				moved(t, other, account, to)
				at = to
			case "elsewhere":
				at = string(rune('a' + (at[0]-'a'+2)%3))
				moved(t, other, account, at)
			}
			same(t, what, take(t, s, "ada"), want)
			p, err := s.directory().Find(t.Context(), account)
			if err != nil || p.Shard != at {
				t.Errorf("%s: on shard %s, want %s, %v", what, p.Shard, at, err)
			}
			if next == "nowhere" {
				continue // the next move must handle the leftovers
			}
			maintain(t, s)
			for _, sh := range list {
				left := rows(t, sh.Postgres.URL)
				if sh.Name != at && len(left) > 0 {
					t.Errorf("%s: on shard %s: %v", what, sh.Name, left)
				}
			}
			if f := check(t, s); len(f) > 0 {
				t.Errorf("%s: check: %q", what, f)
			}
			same(t, what+": after maintenance", take(t, other, "ada"), want)
		}
	}
}

// addMany appends messages of about size bytes, 100 at a time.
func addMany(t testing.TB, s *Store, box mailbox.ID, count, size int) {
	t.Helper()
	for n := 0; n < count; n += 100 {
		var list []mailstore.Incoming
		for i := n; i < min(n+100, count); i++ {
			d, err := s.Receive(t.Context(), bytes.NewReader(mail(i, size)), 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			defer d.Discard()
			list = append(list, mailstore.Incoming{Draft: d})
		}
		if _, err := s.Append(t.Context(), box, list); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMoveResumed interrupts a move in the middle of a mailbox. Then it changes messages, both
// copied and not yet copied. The next attempt must not copy the unchanged messages again.
func TestMoveResumed(t *testing.T) {
	list := shards(t, 2)
	s := open(t, Options{Shards: list})
	_, boxes := spread(t, s, "a")
	users, err := s.UserList(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	name, account, inbox := users[0].Name, users[0].Account, boxes[0]
	const count, size = 1300, 200
	addMany(t, s, inbox, count, size)
	seen := 0
	s.interrupt = func(step string) error {
		if step == "copying" {
			seen++
		}
		if seen == 2 {
			return errKilled
		}
		return nil
	}
	if err := s.MoveAccount(t.Context(), account, "b", func(mailstore.MoveReport) {}); !errors.Is(err, errKilled) {
		t.Fatal(err)
	}
	s.interrupt = nil
	for _, uid := range []imap.UID{1, 400, 700, 999, 1000, 1001, 1200, 1300} {
		for _, u := range []mailstore.FlagUpdate{{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("Work")}, {Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)}} {
			if _, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: uid, Stop: uid + 1}}, u); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: uid, Stop: uid}}); err != nil {
			t.Fatal(err)
		}
	}
	addMany(t, s, inbox, 10, size)
	want := take(t, s, name)
	var copied int64
	if err := s.MoveAccount(t.Context(), account, "b", func(r mailstore.MoveReport) { copied += r.Bytes }); err != nil {
		t.Fatal(err)
	}
	if all := want.quota.Usage.Storage; copied == 0 || copied > all/2 {
		t.Errorf("%d of %d bytes were copied, want at most half", copied, all)
	}
	same(t, "resumed", take(t, s, name), want)
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
}

// TestMoveRemembered tests a node whose cache has a shard that the account has left, while the
// account is being moved back there. The node must neither read nor change the incomplete copy.
func TestMoveRemembered(t *testing.T) {
	list := shards(t, 2)
	s, other := open(t, Options{Shards: list}), open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	moved(t, s, account, "b")
	want := take(t, other, "ada") // on b, which the other node now has in its cache
	moved(t, s, account, "a")
	for _, step := range []string{"copied", "sealed"} {
		s.interrupt = func(name string) error {
			if name == step {
				return errKilled
			}
			return nil
		}
		if err := s.MoveAccount(t.Context(), account, "b", func(mailstore.MoveReport) {}); !errors.Is(err, errKilled) {
			t.Fatal(err)
		}
		s.interrupt = nil
		inbox := want.boxes[mailbox.Inbox].snapshot
		if sh, ok := other.routes.accounts.get(account); !ok || sh.Name != "b" {
			t.Fatalf("cached: %+v %v", sh, ok)
		}
		uid, err := add(t.Context(), other, inbox.ID, 9000, 100)
		if err != nil || uid != inbox.Counts.UIDNext {
			t.Fatalf("%s: UID %d, want %d, %v", step, uid, inbox.Counts.UIDNext, err)
		}
		want = take(t, s, "ada")
		same(t, step, take(t, other, "ada"), want)
		if sh, ok := other.routes.accounts.get(account); !ok || sh.Name != "a" {
			t.Fatalf("cached: %+v %v", sh, ok)
		}
		other.routes.accounts.put(account, other.shards[1])
	}
	moved(t, s, account, "b")
	same(t, "moved", take(t, other, "ada"), want)
}

// TestMoveTwice has two processes move the same account. The process that begins later must take
// over the move, and the earlier process must have no further effect.
func TestMoveTwice(t *testing.T) {
	list := shards(t, 3)
	s, other := open(t, Options{Shards: list}), open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	want := take(t, s, "ada")
	inbox := want.boxes[mailbox.Inbox].snapshot.ID
	at := 0
	for _, step := range []string{"begun", "copying", "round", "copied"} {
		for _, to := range []int{(at + 1) % 3, (at + 2) % 3} {
			if to == at {
				to = (at + 1) % 3
			}
			waiting, resume := make(chan struct{}), make(chan struct{})
			seen := false
			s.interrupt = func(name string) error {
				if name == step && !seen {
					seen = true
					close(waiting)
					<-resume
				}
				return nil
			}
			ended := make(chan error, 1)
			go func() {
				ended <- s.MoveAccount(t.Context(), account, string(rune('a'+(at+1)%3)), func(mailstore.MoveReport) {})
			}()
			<-waiting
			moved(t, other, account, string(rune('a'+to)))
			if _, err := other.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 15, Stop: 20}},
				mailstore.FlagUpdate{Op: imap.StoreFlagsSet, Flags: mailbox.NewFlags(imap.Flag(fmt.Sprint(step, to)))}); err != nil {
				t.Fatal(err)
			}
			want = take(t, other, "ada")
			close(resume)
			if err := <-ended; err == nil && step != "begun" {
				t.Errorf("%s: the earlier move succeeded", step)
			} else if err == nil { // the earlier move had hardly begun, and ran after the later one
				to = (at + 1) % 3
			}
			s.interrupt = nil
			same(t, step, take(t, s, "ada"), want)
			if f := check(t, s); len(f) > 0 {
				t.Errorf("%s: check: %q", step, f)
			}
			at = to
		}
	}
}

// TestMoveGivenUp has one process cancel an interrupted move, to move the account elsewhere.
// Meanwhile another process starts the cancelled move again. The account must keep all its content,
// and it must be possible to move it again.
func TestMoveGivenUp(t *testing.T) {
	list := shards(t, 3)
	s, other := open(t, Options{Shards: list}), open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	want := take(t, s, "ada")
	killedAt := func(s *Store, step, to string) {
		t.Helper()
		was := s.interrupt
		s.interrupt = func(name string) error {
			if name == step {
				return errKilled
			}
			return nil
		}
		if err := s.MoveAccount(t.Context(), account, to, func(mailstore.MoveReport) {}); !errors.Is(err, errKilled) {
			t.Fatal(err)
		}
		s.interrupt = was
	}
	for _, c := range []struct {
		third string // step at which the third process is interrupted; empty: none
		kind  mailbox.Kind
		at    string
	}{{"copied", mailbox.InUse, "a"}, {"sealed", mailbox.InUse, "a"}, {"gone", mailbox.InUse, "b"}, {"", mailbox.Other, "c"}} {
		killedAt(s, "copied", "b")
		s.interrupt = func(step string) error {
			if step == "giving up" {
				s.interrupt = nil
				if c.third != "" {
					killedAt(other, c.third, "b")
				} else {
					moved(t, other, account, "b")
				}
			}
			return nil
		}
		err := s.MoveAccount(t.Context(), account, "c", func(mailstore.MoveReport) {})
		s.interrupt = nil
		if (err != nil) != (c.kind != mailbox.Other) || err != nil && mailbox.KindOf(err) != c.kind {
			t.Errorf("third %q: %v", c.third, err)
		}
		same(t, c.third, take(t, other, "ada"), want)
		if at, err := other.ShardOf(t.Context(), account); err != nil || at != c.at {
			t.Errorf("third %q: on shard %s, want %s, %v", c.third, at, c.at, err)
		}
		moved(t, s, account, "b")
		moved(t, s, account, "a")
		same(t, c.third, take(t, other, "ada"), want)
	}
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
}

// TestMoveForgotten restores a directory that is older than two moves of an account. A node must
// still find the account, because the shards know where it is now.
func TestMoveForgotten(t *testing.T) {
	list := shards(t, 3)
	s := open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	want := take(t, s, "ada")
	moved(t, s, account, "b")
	moved(t, s, account, "c")
	exec(t, list[0].Postgres.URL, `UPDATE directory SET shard = 'a'`)
	fresh := open(t, Options{Shards: list})
	same(t, "found again", take(t, fresh, "ada"), want)
	if at, err := fresh.ShardOf(t.Context(), account); err != nil || at != "c" {
		t.Errorf("on shard %s, want c, %v", at, err)
	}
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
}
