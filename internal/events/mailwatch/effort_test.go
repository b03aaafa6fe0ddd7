package mailwatch

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// commandsOf returns the commands that the backend gets during f.
func (l *lab) commandsOf(f func()) string {
	var commands strings.Builder
	l.setRefusal(func(command string) string {
		commands.WriteString(command)
		return ""
	})
	f()
	l.setRefusal(nil)
	return commands.String()
}

// TestEmptyMailboxIsNotSearched: its status says all, at the first poll and at later ones. Without
// patterns, no poll lists all mailboxes.
func TestEmptyMailboxIsNotSearched(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	commands := l.commandsOf(func() {
		l.poll(w)
		l.poll(w)
	})
	if strings.Contains(commands, "SEARCH") || strings.Contains(commands, "LIST") {
		t.Error(commands)
	}
}

// TestClockIsMeasuredOnce: one poll uses the server's clock for all its mailboxes.
func TestClockIsMeasuredOnce(t *testing.T) {
	measurements := func(boxes ...string) int {
		l := newLab(t)
		l.create(boxes...)
		for _, box := range boxes {
			l.add(box, 1, 2*time.Hour)
		}
		commands := l.commandsOf(func() { l.poll(l.node(boxes...)) })
		return strings.Count(commands, "OLDER") + strings.Count(commands, "YOUNGER")
	}
	one, two := measurements("A"), measurements("A", "B")
	if one == 0 || two != one {
		t.Errorf("%d searches by age for one mailbox, %d for two", one, two)
	}
}

// A hookedJournal counts its calls, and fails the next Save with saveErr.
type hookedJournal struct {
	Journal
	loads, saves int
	saveErr      error
}

func (j *hookedJournal) Load(ctx context.Context, user string) ([]byte, error) {
	j.loads++
	return j.Journal.Load(ctx, user)
}

func (j *hookedJournal) Save(ctx context.Context, user string, old, next []byte, reports []newmail.Report) error {
	j.saves++
	err := j.saveErr
	j.saveErr = nil
	if err != nil {
		return err
	}
	return j.Journal.Save(ctx, user, old, next, reports)
}

func hookJournal(w *Watcher) *hookedJournal {
	j := &hookedJournal{Journal: w.o.Journal}
	w.o.Journal = j
	return j
}

func TestPollWithoutNewsWritesNothing(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	j := hookJournal(w)
	l.poll(w)
	if j.saves != 0 {
		t.Errorf("%d writes", j.saves)
	}
}

// TestConflictIsNoFailure: the poll is repeated at once, without a backoff.
func TestConflictIsNoFailure(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	hookJournal(w).saveErr = ErrConflict
	l.add("INBOX", 1, 0)
	l.poll(w)
	l.want("1", started)
}

// TestUnwatchedUser: most users have no watch, and cost no request to the store.
func TestUnwatchedUser(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	j := hookJournal(w)
	w.Hint("bob")
	watched, err := w.Watched(t.Context(), "bob", "INBOX", mailbox.Event{})
	if watched || err != nil || j.loads != 0 || w.Stats().Hints != 0 {
		t.Errorf("watched: %t, %v; %d reads, %+v", watched, err, j.loads, w.Stats())
	}
}

func TestRemovedAccountIsNotPolled(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	a := w.accounts["ada"]
	w.Set(nil, time.Now(), Complete)
	if commands := l.commandsOf(func() { w.pollOnce(a, hinted) }); commands != "" {
		t.Error(commands)
	}
	l.want()
}

// TestShutdownIsNoFailure: a poll that Close interrupts saves nothing.
func TestShutdownIsNoFailure(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	j := hookJournal(w)
	w.o.Route = func(context.Context, string, func(upstream.RoutedLogin) error) error {
		w.Close()
		return errors.New("interrupted")
	}
	l.poll(w)
	if j.saves != 0 {
		t.Errorf("%d writes", j.saves)
	}
}

// TestUnchangedList: the list is read again and again, which must not make its accounts due. Only
// the leader counts them, so that the sum over all nodes is right.
func TestUnchangedList(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	w.Set(map[string][]string{"ada": {"inbox"}}, time.Now(), Complete)
	if due := w.dueAccounts(); len(due) != 0 {
		t.Errorf("%d accounts are due", len(due))
	}
	if stats := w.Stats(); stats.Accounts != 0 {
		t.Errorf("a node that does not lead: %+v", stats)
	}
}

type readOnlyEntries struct{ mailstore.Entries }

func (readOnlyEntries) ChangeEntry(context.Context, string, mailbox.AccountID, string, mailstore.EntryChange) error {
	return errors.New("an entry is written")
}

func TestPruneLeavesWatchedAccounts(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	if done, err := w.Prune(t.Context(), readOnlyEntries{l.store}, time.Now()); !done || err != nil {
		t.Error(done, err)
	}
}

func TestDescribeInDeletedMailbox(t *testing.T) {
	w := newLab(t).node()
	found, err := w.Describe(t.Context(), mailbox.Event{}, mailstore.Info{}, imap.UIDSetNum(1))
	if len(found) != 0 || err != nil {
		t.Error(found, err)
	}
}

// TestDescribeDuringNewOutage: an outage that begins while a damaged message is searched for delays
// the event, and costs no description.
func TestDescribeDuringNewOutage(t *testing.T) {
	l := newLab(t)
	w := l.node()
	l.add("INBOX", 2, 0)
	box, err := w.Lookup(t.Context(), "ada", "INBOX")
	l.must(err)
	l.must(w.o.Route(t.Context(), "ada", func(login upstream.RoutedLogin) error {
		_, err := w.o.Store.LogIn(t.Context(), login)
		return err
	}))
	l.setRefusal(func(command string) string {
		switch m := contentFetch.FindStringSubmatch(command); {
		case m == nil:
			return ""
		case m[2] != "":
			return "NO [SERVERBUG] Internal error"
		}
		return "NO [UNAVAILABLE] Try again later"
	})
	old := mailbox.Event{Account: box.Account, At: time.Now().Add(-time.Hour)}
	if found, err := w.Describe(t.Context(), old, box, imap.UIDSetNum(1, 2)); err == nil {
		t.Error(found)
	}
}

// TestBrokenConnectionBlamesNoMailbox: it is a failure of the account, and ends the poll.
func TestBrokenConnectionBlamesNoMailbox(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	l.add("INBOX", 1, 0)
	l.setRefusal(func(command string) string {
		if strings.Contains(command, "EXAMINE") {
			return hangUp
		}
		return ""
	})
	p := w.newPoll(w.accounts["ada"], regular)
	if err := p.run(t.Context()); err == nil || p.mailboxErr != nil {
		t.Errorf("the poll: %v; the mailbox: %v", err, p.mailboxErr)
	}
}

// TestOutageKeepsTimeOfExpansion: this time tells the new mail in a mailbox that appears later.
func TestOutageKeepsTimeOfExpansion(t *testing.T) {
	l := newLab(t)
	w := l.node("*")
	l.poll(w)
	before := l.state().Patterns["*"].Expanded
	l.down.Store(true)
	l.pollOften(w)
	l.want(started, failed)
	if after := l.state().Patterns["*"].Expanded; !after.Equal(before) {
		t.Errorf("%v, want %v", after, before)
	}
}

// TestSubscriptionListensOnce: each start of listening brings news of all mailboxes, and so a poll.
func TestSubscriptionListensOnce(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	w.o.Connections = 10
	w.setLeading(true)
	a := w.accounts["ada"]
	a.busy = true // news must not start polls beside those of the test
	for a.subscription == nil || a.subscription.stop == nil {
		l.must(w.newPoll(a, regular).run(t.Context()))
	}
	stopped := false
	stop := a.subscription.stop
	a.subscription.stop = func() {
		stopped = true
		stop()
	}
	l.must(w.newPoll(a, regular).run(t.Context()))
	a.subscription.end()
	if !stopped {
		t.Error("the first listener is never stopped")
	}
}

// TestOriginalInPrunedMailbox: it counts as gone, without a request to the server.
func TestOriginalInPrunedMailbox(t *testing.T) {
	s := &scan{poll: &poll{state: new(state)}}
	if there, err := s.stillThere(t.Context(), location{Mailbox: "Old", UID: 1}); there || err != nil {
		t.Error(there, err)
	}
}

// TestOnlyMessageFails: without another message to try, the server gets the benefit of the doubt.
func TestOnlyMessageFails(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	l.add("INBOX", 1, 0)
	l.refuseContent("NO [SERVERBUG] Internal error")
	l.pollOften(w)
	l.want(started, failed)
}

func TestStateOnlyInMemory(t *testing.T) {
	t.Chdir(t.TempDir())
	f, err := openStateFile("", "ada", "server")
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	if files, _ := os.ReadDir("."); len(files) > 0 {
		t.Error(files)
	}
}

// TestUnreadableStateFile: taking it for empty would lose the mail since the last run.
func TestUnreadableStateFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state")
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := openStateFile(path, "ada", "server"); err == nil {
		t.Error("a directory is accepted")
	}
}

func TestUnmatchedPatternWithoutSuggestion(t *testing.T) {
	if got := (unmatchedPattern{text: "A/*"}).String(); got != `no mailbox matches "A/*" yet` {
		t.Error(got)
	}
}
