package mailwatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/sqlite"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
	"github.com/starling-mail/starling/mailstore/upstream/upstreamtest"
	"github.com/starling-mail/starling/message"
	"github.com/starling-mail/starling/webhook"
)

// A lab is an upstream with the user ada, and a store for watches.
type lab struct {
	*testing.T
	addr   string
	client *imapclient.Client
	store  *sqlite.Store
	down   atomic.Bool // logins fail
	mails  int

	mu     sync.Mutex
	events []webhook.Event
}

func newLab(t *testing.T) *lab {
	l := &lab{T: t, addr: upstreamtest.Starling(t)}
	var err error
	l.client, err = imapclient.DialInsecure(l.addr, nil)
	l.must(err)
	t.Cleanup(func() { l.client.Close() })
	l.must(l.client.Login("ada", "secret").Wait())
	l.store, err = sqlite.Open(t.Context(), sqlite.Options{Dir: t.TempDir(), Publish: func(events []mailbox.Event) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, e := range events {
			var out webhook.Event
			if err := json.Unmarshal([]byte(e.Report), &out); err != nil {
				t.Error(err)
			}
			l.events = append(l.events, out)
		}
	}})
	l.must(err)
	t.Cleanup(func() { l.store.Close() })
	return l
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// node returns a Watcher whose watch of ada has begun an hour ago.
func (l *lab) node(mailboxes ...string) *Watcher {
	d := &conn.Dialer{Addr: l.addr, Security: conn.Plain, Limits: conn.DefaultLimits(), Timeouts: conn.DefaultTimeouts()}
	store := upstream.Open(upstream.StoreOptions{Servers: []upstream.ServerOptions{{Name: "u", Options: pool.DefaultOptions(d)}}})
	w := New(Options{Store: store, Entries: l.store, Interval: time.Hour, Route: func(_ context.Context, user string, connect func(upstream.RoutedLogin) error) error {
		if l.down.Load() {
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "connect"}
		}
		return connect(upstream.RoutedLogin{Upstream: "u", User: user, Account: user, Login: pool.Login{Auth: conn.Password(user, "secret")}})
	}})
	l.Cleanup(func() {
		w.Close()
		store.Close()
	})
	w.Set(map[string][]string{"ada": mailboxes}, time.Now().Add(-time.Hour), true)
	return w
}

// add appends messages that were received some time ago.
func (l *lab) add(box string, count int, ago time.Duration) {
	for range count {
		l.mails++
		text := fmt.Sprintf("Subject: %d\r\n\r\n", l.mails)
		cmd := l.client.Append(box, int64(len(text)), &imap.AppendOptions{Time: time.Now().Add(-ago)})
		_, err := cmd.Write([]byte(text))
		l.must(errors.Join(err, cmd.Close()))
		_, err = cmd.Wait()
		l.must(err)
	}
}

// look looks until nothing is left.
func (l *lab) look(w *Watcher) {
	for w.run(w.accounts["ada"], false) {
	}
}

// want compares the events since the last call: subjects of messages, and other kinds.
func (l *lab) want(want ...string) {
	l.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	var got []string
	for _, e := range l.events {
		if got = append(got, e.Kind); e.Message != nil {
			got[len(got)-1] = e.Message.Subject
		}
	}
	if l.events = nil; !slices.Equal(got, want) {
		l.Errorf("%q, want %q", got, want)
	}
}

// TestLateFirstLook: the mail since the start of the watch is new, and all earlier mail is old.
func TestLateFirstLook(t *testing.T) {
	l := newLab(t)
	l.add("INBOX", 2, 2*time.Hour)
	l.add("INBOX", 1, -24*time.Hour) // a wrong date
	l.add("INBOX", 6, time.Minute)
	l.add("INBOX", 1, 2*time.Hour) // moved there after the new mail
	l.look(l.node("inbox"))
	l.want("4", "5", "6", "7", "8", "9", webhook.KindWatchStarted)
}

// TestSimultaneousLooks: nodes that look at the same time report each message once, and in order.
func TestSimultaneousLooks(t *testing.T) {
	l := newLab(t)
	nodes := []*Watcher{l.node("INBOX"), l.node("INBOX"), l.node("INBOX")}
	l.look(nodes[0])
	l.add("INBOX", batch+20, 0)
	var looks sync.WaitGroup
	for _, w := range nodes {
		looks.Go(func() { l.look(w) })
	}
	looks.Wait()
	want, counted := []string{webhook.KindWatchStarted}, uint64(0)
	for i := range batch + 20 {
		want = append(want, fmt.Sprint(i+1))
	}
	l.want(want...)
	for _, w := range nodes {
		counted += w.Stats().Messages
	}
	if counted != batch+20 {
		t.Errorf("%d messages are counted", counted)
	}
}

// TestFailures: an outage is reported once, after some attempts, and loses nothing. A missing mailbox
// holds up no other one.
func TestFailures(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX", "Later")
	l.add("INBOX", 1, 0)
	l.look(w)
	l.look(w)
	l.want("1", webhook.KindWatchFailed)
	l.must(l.client.Create("Later", nil).Wait())
	l.add("Later", 1, 0)
	l.look(w)
	l.want("2", webhook.KindWatchStarted)

	l.down.Store(true)
	l.add("INBOX", 1, 0)
	for range patience - 1 {
		l.look(w)
	}
	l.want()
	l.look(w)
	l.look(w)
	l.want(webhook.KindWatchFailed)
	l.down.Store(false)
	l.look(l.node("INBOX", "Later"))
	l.want("3", webhook.KindWatchStarted)

	l.must(l.client.Delete("Later").Wait())
	l.must(l.client.Create("Later", nil).Wait())
	l.add("Later", 2, time.Minute) // restored
	l.add("Later", 1, -2*time.Second)
	l.look(w)
	l.want(webhook.KindWatchReset, "6")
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

// TestLeadDuringLook: a node that begins to lead during a look looks again, to begin IDLE.
func TestLeadDuringLook(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	route := w.o.Route
	w.o.Route = func(ctx context.Context, user string, connect func(upstream.RoutedLogin) error) error {
		w.setLeading(true)
		return route(ctx, user, connect)
	}
	if l.look(w); len(w.dueAccounts()) != 1 {
		t.Error("the account is not due")
	}
	w.o.Route = route
	if l.look(w); len(w.dueAccounts()) != 0 {
		t.Error("the account is due again")
	}
}

// TestSet: only a complete list ends watches, and only those that are older than the list.
func TestSet(t *testing.T) {
	l := newLab(t)
	w, now := l.node("INBOX"), time.Now()
	l.look(w)
	w.Set(map[string][]string{"ada": {"Archive"}, "bob": {"INBOX"}}, now, false)
	w.Set(map[string][]string{"ada": {"INBOX"}}, now.Add(-time.Second), true)
	if got := fmt.Sprint(w.Mailboxes("ada"), w.Mailboxes("bob")); got != "[INBOX Archive] [INBOX]" {
		t.Error(got)
	}
	if !w.Set(map[string][]string{"ada": {"INBOX"}, "bob": {"INBOX"}}, now.Add(time.Second), true) {
		t.Error("the removal of a mailbox is not reported")
	}
}

// TestOtherLists: a node whose list lacks a mailbox or a user loses no position, until the grace ends.
func TestOtherLists(t *testing.T) {
	l := newLab(t)
	l.must(l.client.Create("Work", nil).Wait())
	l.look(l.node("INBOX", "Work"))
	l.want(webhook.KindWatchStarted)
	short, none := l.node("INBOX"), l.node()
	prune := func(w *Watcher, after time.Duration, want bool) {
		t.Helper()
		if done, err := w.Prune(t.Context(), l.store, time.Now().Add(after)); err != nil || done != want {
			t.Errorf("done %t, %v", done, err)
		}
	}
	for i, w := range []*Watcher{short, none, none} {
		l.add("Work", 1, 2*time.Hour) // only the position shows that it is new
		l.look(short)
		prune(w, time.Duration(i)*2*grace, false) // the last look has removed the mark
		l.look(l.node("INBOX", "Work"))
		l.want(fmt.Sprint(i + 1))
	}
	l.add("Work", 1, 2*time.Hour)
	prune(short, 0, false)
	prune(short, 2*grace, false)
	prune(short, 2*grace, true)
	l.look(l.node("INBOX", "Work"))
	l.want()
	prune(none, 0, false)
	prune(none, 2*grace, false)
	if list, err := l.store.EntriesOf(t.Context(), Kind, entryOf("ada")); err != nil || len(list) != 0 {
		t.Errorf("%v: %d entries are left", err, len(list))
	}
}

// lateEntries give up waiting for a change, and make it later, like a store whose context has ended.
type lateEntries struct {
	Entries
	finish func() error
}

func (e *lateEntries) ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, change mailstore.EntryChange) error {
	e.finish = func() error { return e.Entries.ChangeEntry(ctx, kind, account, key, change) }
	return &mailbox.Error{Kind: mailbox.Unknown, Op: "change entry"}
}

// TestLateSave: a position that is stored after its look has ended still comes with its events.
func TestLateSave(t *testing.T) {
	l := newLab(t)
	w, late := l.node("INBOX"), &lateEntries{Entries: l.store}
	w.o.Entries = late
	l.add("INBOX", 1, 0)
	l.look(w)
	l.must(late.finish())
	l.want("1", webhook.KindWatchStarted)
}

// TestWatched: a watch takes over only the events since its start.
func TestWatched(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.look(w)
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
	l.look(w)
	l.add("INBOX", 1, 0)
	l.look(w)
	box, err := w.Lookup(t.Context(), "ada", "INBOX")
	l.must(err)
	w.Set(nil, time.Now(), true)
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
		l.look(w)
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

func TestArrived(t *testing.T) {
	looked := time.Now()
	for _, c := range []struct {
		name            string
		received, saved time.Duration // after the last look; saved 0: unknown
		flag            imap.Flag
		box             string
		want            bool
	}{
		{"delivered", time.Second, time.Second, "", "INBOX", true},
		{"the server's clock is slow", -5 * time.Minute, -5 * time.Minute, "", "INBOX", true},
		{"read during an outage", time.Hour, 2 * time.Hour, imap.FlagSeen, "INBOX", true},
		{"moved", -time.Hour, 0, "", "INBOX", false},
		{"moved soon", -time.Minute, time.Second, "", "INBOX", false},
		{"draft", time.Second, 0, imap.FlagDraft, "INBOX", false},
		{"saved by a client", time.Second, 0, imap.FlagSeen, "Archive", false},
		{"sent", time.Second, 0, "", "Sent", false},
	} {
		m := &upstream.Peeked{Received: looked.Add(c.received), Flags: mailbox.NewFlags(c.flag), Summary: new(message.Summary)}
		if c.saved != 0 {
			m.Saved = looked.Add(c.saved)
		}
		box := &mailstore.Info{Name: c.box}
		if strings.HasPrefix(c.box, "Sent") {
			box.SpecialUse = []imap.MailboxAttr{imap.MailboxAttrSent}
		}
		if got := describe(m, box, looked).Arrived; got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}

// TestRestore: after a reset, the new mail is reported and no old mail, in any order of the UIDs.
func TestRestore(t *testing.T) {
	l := newLab(t)
	l.add("INBOX", 1, time.Minute)
	l.look(l.node("INBOX"))
	l.want("1", webhook.KindWatchStarted)
	// The server has given the reported UID to another message.
	l.must(l.store.ChangeEntry(t.Context(), Kind, entryOf("ada"), "ada", func(value []byte) ([]byte, []mailbox.Event, error) {
		var s state
		err := json.Unmarshal(value, &s)
		p := s.Positions["INBOX"]
		p.At, p.LastDate = time.Now().Add(-time.Hour), p.LastDate-1
		s.Positions["INBOX"] = p
		value, _ = json.Marshal(s)
		return value, nil, err
	}))
	want := []string{webhook.KindWatchReset, "1"}
	for range batch + 2 {
		l.add("INBOX", 1, 2*time.Hour)
		l.add("INBOX", 1, 0)
		want = append(want, fmt.Sprint(l.mails))
	}
	l.add("INBOX", 20, 2*time.Hour)
	w := l.node("INBOX")
	l.look(w)
	l.look(w)
	l.want(want...)
}

// TestSingle: a missing mailbox is named once, and a state file serves one command at a time.
func TestSingle(t *testing.T) {
	l, file := newLab(t), filepath.Join(t.TempDir(), "state")
	run := func(ctx context.Context, box string, say func(string)) error {
		s := Single{Dialer: &conn.Dialer{Addr: l.addr, Security: conn.Plain, Limits: conn.DefaultLimits()}, User: "ada",
			Login:     func(context.Context, imap.CapSet) (conn.Auth, error) { return conn.Password("ada", "secret"), nil },
			Mailboxes: []string{box}, Interval: time.Hour, State: file, Out: io.Discard, Say: say}
		return s.Run(ctx)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	if err := run(ctx, "Nope", func(string) { stop() }); !strings.HasPrefix(fmt.Sprint(err), `mailbox "Nope": it does not exist (`) {
		t.Error(err)
	}
	var second error
	l.must(run(ctx, "INBOX", func(string) {
		stop()
		second = run(ctx, "INBOX", func(string) {})
	}))
	if !strings.Contains(fmt.Sprint(second), "another imapd watch uses") {
		t.Error(second)
	}
}

// TestMovedMailArrivesOnce: a message that is moved right after its arrival does not arrive again,
// even if another node finds it.
func TestMovedMailArrivesOnce(t *testing.T) {
	l := newLab(t)
	l.must(l.client.Create("Work", nil).Wait())
	l.look(l.node("INBOX", "Work"))
	l.add("INBOX", 1, -5*time.Minute) // not older than any look, however slow the machine is
	l.look(l.node("INBOX", "Work"))
	_, err := l.client.Select("INBOX", nil).Wait()
	l.must(err)
	_, err = l.client.Move(imap.SeqSetNum(1), "Work").Wait()
	l.must(err)
	l.look(l.node("INBOX", "Work"))
	l.mu.Lock()
	defer l.mu.Unlock()
	var got []string
	for _, e := range l.events {
		if e.Message != nil {
			got = append(got, fmt.Sprint(e.Mailbox, " ", e.Message.Arrived))
		}
	}
	if want := []string{"INBOX true", "Work false"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestLowerUIDNext: a restore that keeps UIDVALIDITY and lowers UIDNEXT hides no new mail.
func TestLowerUIDNext(t *testing.T) {
	l := newLab(t)
	l.look(l.node("INBOX"))
	l.want(webhook.KindWatchStarted)
	l.must(l.store.ChangeEntry(t.Context(), Kind, entryOf("ada"), "ada", func(value []byte) ([]byte, []mailbox.Event, error) {
		var s state
		err := json.Unmarshal(value, &s)
		p := s.Positions["INBOX"]
		p.Next += 10
		s.Positions["INBOX"] = p
		value, _ = json.Marshal(s)
		return value, nil, err
	}))
	l.add("INBOX", 1, 0)
	l.look(l.node("INBOX"))
	l.want(webhook.KindWatchReset, "1")
}

// TestUnreadableMessage: only the message that fails repeatedly is reported without a description.
func TestUnreadableMessage(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.look(w)
	l.add("INBOX", 3, 0)
	w.accounts["ada"].misreads["INBOX"] = patience
	l.look(w)
	l.want(webhook.KindWatchStarted, "", "2", "3")
}
