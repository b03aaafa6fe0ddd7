package mailwatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// TestLateFirstPoll: the mail since the start of the watch is new, and all earlier mail is old.
func TestLateFirstPoll(t *testing.T) {
	l := newLab(t)
	l.add("INBOX", 2, 2*time.Hour)
	l.add("INBOX", 1, -24*time.Hour) // a wrong date
	l.add("INBOX", 6, time.Minute)
	l.add("INBOX", 1, 2*time.Hour) // moved there after the new mail
	l.poll(l.node("inbox"))
	l.want("4", "5", "6", "7", "8", "9", started)
}

// TestSimultaneousPolls: nodes that poll at the same time report each message once, and in order.
func TestSimultaneousPolls(t *testing.T) {
	l := newLab(t)
	nodes := []*Watcher{l.node("INBOX"), l.node("INBOX"), l.node("INBOX")}
	l.poll(nodes[0])
	l.add("INBOX", maxBatch+20, 0)
	var polls sync.WaitGroup
	for _, w := range nodes {
		polls.Go(func() { l.poll(w) })
	}
	polls.Wait()
	want, counted := []string{started}, uint64(0)
	for i := range maxBatch + 20 {
		want = append(want, fmt.Sprint(i+1))
	}
	l.want(want...)
	for _, w := range nodes {
		counted += w.Stats().Messages
	}
	if counted != maxBatch+20 {
		t.Errorf("%d messages are counted", counted)
	}
}

// TestFailures: an outage is reported once, after some attempts, and loses nothing. A missing mailbox
// holds up no other one.
func TestFailures(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX", "Later")
	l.add("INBOX", 1, 0)
	l.poll(w)
	l.poll(w)
	l.want("1", failed)
	l.must(l.client.Create("Later", nil).Wait())
	l.add("Later", 1, 0)
	l.poll(w)
	l.want("2", started)

	l.down.Store(true)
	l.add("INBOX", 1, 0)
	for range maxAttempts - 1 {
		l.poll(w)
	}
	l.want()
	l.poll(w)
	l.poll(w)
	l.want(failed)
	l.down.Store(false)
	l.poll(l.node("INBOX", "Later"))
	l.want("3", started)

	l.must(l.client.Delete("Later").Wait())
	l.must(l.client.Create("Later", nil).Wait())
	l.add("Later", 2, time.Minute)    // restored
	l.add("Later", 1, -2*time.Second) // dates are whole seconds
	l.poll(w)
	l.want(reset, "6")
}

// TestGiveUp: a node that reaches no account stops leading.
func TestGiveUp(t *testing.T) {
	l := newLab(t)
	l.down.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if l.node("INBOX").Lead(ctx, 10*time.Millisecond); ctx.Err() != nil {
		t.Error("it goes on leading")
	}
}

// TestLeadDuringPoll: a node that begins to lead during a poll polls again, to begin IDLE.
func TestLeadDuringPoll(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	route := w.o.Route
	w.o.Route = func(ctx context.Context, user string, connect func(upstream.RoutedLogin) error) error {
		w.setLeading(true)
		return route(ctx, user, connect)
	}
	if l.poll(w); len(w.dueAccounts()) != 1 {
		t.Error("the account is not due")
	}
	w.o.Route = route
	if l.poll(w); len(w.dueAccounts()) != 0 {
		t.Error("the account is due again")
	}
}

// TestSet: only a complete list ends watches, and only those that are older than the list.
func TestSet(t *testing.T) {
	l := newLab(t)
	w, now := l.node("INBOX"), time.Now()
	l.poll(w)
	w.Set(map[string][]string{"ada": {"Archive"}, "bob": {"INBOX"}}, now, Incomplete)
	w.Set(map[string][]string{"ada": {"INBOX"}}, now.Add(-time.Second), Complete)
	if got := fmt.Sprint(w.Mailboxes("ada"), w.Mailboxes("bob")); got != "[INBOX Archive] [INBOX]" {
		t.Error(got)
	}
	if !w.Set(map[string][]string{"ada": {"INBOX"}, "bob": {"INBOX"}}, now.Add(time.Second), Complete) {
		t.Error("the removal of a mailbox is not reported")
	}
}

// TestOtherLists: a node whose list lacks a mailbox or a user loses no position, until the grace ends.
func TestOtherLists(t *testing.T) {
	l := newLab(t)
	l.must(l.client.Create("Work", nil).Wait())
	l.poll(l.node("INBOX", "Work"))
	l.want(started)
	short, none := l.node("INBOX"), l.node()
	prune := func(w *Watcher, after time.Duration, want bool) {
		t.Helper()
		if done, err := w.Prune(t.Context(), l.store, time.Now().Add(after)); err != nil || done != want {
			t.Errorf("done %t, %v", done, err)
		}
	}
	for i, w := range []*Watcher{short, none, none} {
		l.add("Work", 1, 2*time.Hour) // only the position shows that it is new
		l.poll(short)
		prune(w, time.Duration(i)*2*grace, false) // the last poll has removed the mark
		l.poll(l.node("INBOX", "Work"))
		l.want(fmt.Sprint(i + 1))
	}
	l.add("Work", 1, 2*time.Hour)
	prune(short, 0, false)
	prune(short, 2*grace, false)
	prune(short, 2*grace, true)
	l.poll(l.node("INBOX", "Work"))
	l.want()
	prune(none, 0, false)
	prune(none, 2*grace, false)
	if list, err := l.store.EntriesOf(t.Context(), Kind, upstream.NameID("ada")); err != nil || len(list) != 0 {
		t.Errorf("%v: %d entries are left", err, len(list))
	}
}

// lateEntries give up waiting for a change, and make it later, like a store whose context has ended.
type lateEntries struct {
	mailstore.Entries
	finish func() error
}

func (e *lateEntries) ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, change mailstore.EntryChange) error {
	e.finish = func() error { return e.Entries.ChangeEntry(ctx, kind, account, key, change) }
	return &mailbox.Error{Kind: mailbox.Unknown, Op: "change entry"}
}

// TestLateSave: a position that is stored after its poll has ended still comes with its events.
func TestLateSave(t *testing.T) {
	l := newLab(t)
	w, late := l.node("INBOX"), &lateEntries{Entries: l.store}
	w.o.Journal = Feed{late}
	l.add("INBOX", 1, 0)
	l.poll(w)
	l.must(late.finish())
	l.want("1", started)
}

// TestWatched: a watch takes over only the events since its start.
func TestWatched(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	for _, c := range []struct {
		user, box string
		ago       time.Duration
		want      bool
	}{{"ada", "INBOX", 0, true}, {"ada", "INBOX", 2 * time.Hour, false}, {"ada", "Work", 0, false}, {"bob", "INBOX", 0, false}} {
		if got, err := w.Watched(t.Context(), c.user, c.box, mailbox.Event{At: time.Now().Add(-c.ago)}); err != nil || got != c.want {
			t.Errorf("%v: %t, %v", c, got, err)
		}
	}
}

// TestWatchedAfterEnd: an event that has waited until the end of a watch repeats none of its mail.
func TestWatchedAfterEnd(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	l.add("INBOX", 1, 0)
	l.poll(w)
	box, err := w.Lookup(t.Context(), "ada", "INBOX")
	l.must(err)
	w.Set(nil, time.Now(), Complete)
	for uid, want := range map[imap.UID]bool{box.Counts.UIDNext - 1: true, box.Counts.UIDNext: false} {
		e := mailbox.Event{Mailbox: box.ID, At: time.Now(), Change: &mailbox.Change{Added: imap.UIDSetNum(uid)}}
		if got, err := w.Watched(t.Context(), "ada", "", e); err != nil || got != want {
			t.Errorf("UID %d: %t, %v", uid, got, err)
		}
	}
	early := mailbox.Event{Mailbox: box.ID, At: time.Now().Add(-2 * time.Hour), Change: &mailbox.Change{Added: imap.UIDSetNum(1)}}
	if got, err := w.Watched(t.Context(), "ada", "", early); err != nil || got {
		t.Errorf("an event from before the watch: %t, %v", got, err)
	}
	e := mailbox.Event{Mailbox: box.ID, At: time.Now(), Change: &mailbox.Change{Truncated: true}}
	if got, err := w.Watched(t.Context(), "ada", "", e); err != nil || got {
		t.Errorf("an event that does not list its messages: %t, %v", got, err)
	}
}

// TestWatchedAfterReset: an event that has waited until after resets has no name, but still belongs
// to the watch.
func TestWatchedAfterReset(t *testing.T) {
	l := newLab(t)
	w := l.node("Work")
	var ids []mailbox.ID
	for range 3 {
		l.must(l.client.Create("Work", nil).Wait())
		l.poll(w)
		box, err := w.Lookup(t.Context(), "ada", "Work")
		l.must(errors.Join(err, l.client.Delete("Work").Wait()))
		ids = append(ids, box.ID)
	}
	for i, id := range append(ids, mailbox.NewID()) {
		if got, err := w.Watched(t.Context(), "ada", "", mailbox.Event{Mailbox: id, At: time.Now()}); err != nil || got != (i < len(ids)) {
			t.Errorf("mailbox %d: %t, %v", i, got, err)
		}
	}
}

// TestRestore: after a reset, the new mail is reported and no old mail, in any order of the UIDs.
func TestRestore(t *testing.T) {
	l := newLab(t)
	l.add("INBOX", 1, time.Minute)
	l.poll(l.node("INBOX"))
	l.want("1", started)
	// The server has given the reported UID to another message.
	l.editPosition("INBOX", func(p *position) { p.At, p.LastDate = time.Now().Add(-time.Hour), p.LastDate-1 })
	want := []string{reset, "1"}
	for range maxBatch + 2 {
		l.add("INBOX", 1, 2*time.Hour)
		l.add("INBOX", 1, 0)
		want = append(want, fmt.Sprint(l.mails))
	}
	l.add("INBOX", 20, 2*time.Hour)
	w := l.node("INBOX")
	l.poll(w)
	l.poll(w)
	l.want(want...)
}

// TestLowerUIDNext: a restore that keeps UIDVALIDITY and lowers UIDNEXT hides no new mail.
func TestLowerUIDNext(t *testing.T) {
	l := newLab(t)
	l.poll(l.node("INBOX"))
	l.want(started)
	l.editPosition("INBOX", func(p *position) { p.Next += 10 })
	l.add("INBOX", 1, 0)
	l.poll(l.node("INBOX"))
	l.want(reset, "1")
}

// TestRefusedLogin: hints cause no further logins for a while, or until the credentials may be new.
func TestRefusedLogin(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	logins := 0
	w.o.Route = func(context.Context, string, func(upstream.RoutedLogin) error) error {
		logins++
		return upstream.ErrCredentials
	}
	hint := func(want int) {
		t.Helper()
		w.Hint("ada")
		w.work.Wait()
		if logins != want {
			t.Errorf("%d logins, want %d", logins, want)
		}
	}
	hint(1)
	hint(1)
	if wait := time.Until(w.accounts["ada"].due); wait > firstQuiet {
		t.Errorf("the hint waits for %s", wait)
	}
	w.Retry()
	hint(2)
}
