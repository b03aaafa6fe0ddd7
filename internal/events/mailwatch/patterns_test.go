package mailwatch

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// FuzzMatches compares matches with a regular expression.
func FuzzMatches(f *testing.F) {
	for _, pattern := range []string{"*", "%", "Lists/*", "Lists/%", "%/go", "*o*o", "Lists", "L%s*"} {
		for _, name := range []string{"Lists", "Lists/go", "Lists/go/old", "Büro"} {
			f.Add(pattern, name)
		}
	}
	f.Fuzz(func(t *testing.T, pattern, name string) {
		expression, err := regexp.Compile(`(?s)^` + strings.NewReplacer(`\*`, `.*`, `%`, `[^/]*`).Replace(regexp.QuoteMeta(pattern)) + `$`)
		if err != nil || !utf8.ValidString(name) {
			return
		}
		if got := matches(pattern, name); got != expression.MatchString(name) {
			t.Errorf("%q and %q: %t", pattern, name, got)
		}
	})
}

func TestExpand(t *testing.T) {
	listed := []mailstore.Info{{Name: "Not urgent"}, {Name: "*urgent"}, {Name: "All", SpecialUse: []imap.MailboxAttr{imap.MailboxAttrAll}}}
	for pattern, want := range map[string][]string{"*": {"Not urgent", "*urgent"}, "*urgent": {"*urgent"}, "x*": nil} {
		if got := expand(pattern, listed); !slices.Equal(got, want) {
			t.Errorf("%q: %q", pattern, got)
		}
	}
}

// TestPatterns follows mailboxes that are created, renamed and deleted during a watch.
func TestPatterns(t *testing.T) {
	l := newLab(t)
	l.create("Lists/go", "Other")
	l.add("Lists/go", 1, 2*time.Hour)
	l.add("Lists/go", 1, time.Minute)
	l.add("Other", 1, time.Minute)
	w := l.node("Lists/*")
	l.poll(w)
	l.want("2", started)

	l.create("Lists/new/deep")
	l.add("Lists/new/deep", 1, 0)
	l.poll(w)
	l.want("4")

	l.add("Lists/new/deep", 1, 0)
	l.must(l.client.Rename("Lists/new/deep", "Lists/renamed", nil).Wait())
	l.must(l.client.Rename("Other", "Lists/other", nil).Wait())
	l.poll(w)
	l.want("3", "5") // the mail of Other has come into the watched mailboxes

	l.must(l.client.Delete("Lists/go").Wait())
	l.poll(w)
	l.want()
	if l.state().Positions["Lists/go"].Unlisted.IsZero() {
		t.Error("the deleted mailbox is still shown")
	}
	l.editPosition("Lists/go", func(p *position) { p.Unlisted = time.Now().Add(-2 * grace) })
	l.poll(w)
	if l.state().Positions["Lists/go"] != nil {
		t.Error("the deleted mailbox keeps its position")
	}
}

// TestCreatedMailbox: its first mail is new on any clock, even for a watch that ignores all mail
// before its first poll.
func TestCreatedMailbox(t *testing.T) {
	for _, name := range []string{"*", "Later"} {
		for _, shift := range []time.Duration{-time.Hour, 0, time.Hour} {
			l := newLab(t)
			l.remove(` WITHIN\b`)
			l.shiftClock(shift)
			w := l.nodeSince(0, name)
			w.o.Start = StartAtFirstPoll
			l.poll(w)
			l.create("Later")
			l.add("Later", 1, 0)
			l.poll(w)
			l.wantArrivals("Later true")
		}
	}
}

// TestUnreadableMatch: a mailbox without the right to read it fails only a watch that names it.
func TestUnreadableMatch(t *testing.T) {
	l := newLab(t)
	l.create("Secret")
	l.setRefusal(func(command string) string {
		if strings.Contains(command, "STATUS") && strings.Contains(command, "Secret") {
			return "NO [NOPERM] Permission denied"
		}
		return ""
	})
	l.poll(l.node("*"))
	l.want(started)
	l.poll(l.node("*", "Secret"))
	l.want(failed)
}

// TestPatternsArePruned: a pattern keeps its matches, and ends like a name.
func TestPatternsArePruned(t *testing.T) {
	l := newLab(t)
	l.create("Work")
	w := l.node("W*", "nothing*")
	l.poll(w)
	for _, after := range []time.Duration{0, 2 * grace} {
		done, err := w.Prune(t.Context(), l.store, time.Now().Add(after))
		if s := l.state(); err != nil || !done || len(s.Positions) != 1 || len(s.Patterns) != 2 {
			t.Errorf("done %t, %v: %s", done, err, s.encode())
		}
	}
	w = l.node("nothing*")
	for _, after := range []time.Duration{0, 2 * grace} {
		_, err := w.Prune(t.Context(), l.store, time.Now().Add(after))
		l.must(err)
	}
	if s := l.state(); len(s.Positions) != 0 || len(s.Patterns) != 1 {
		t.Errorf("%s", s.encode())
	}
}

// TestWatchedByPattern: a Change is only a hint in a matching mailbox, also before its first poll.
func TestWatchedByPattern(t *testing.T) {
	l := newLab(t)
	l.create("100%")
	w := l.node("Lists/*", "100%")
	l.poll(w)
	for name, want := range map[string]bool{"Lists/new": true, "100%": true, "1000": false, "INBOX": false, "": false} {
		got, err := w.Watched(t.Context(), "ada", name, mailbox.Event{Mailbox: mailbox.NewID(), At: time.Now()})
		if err != nil || got != want {
			t.Errorf("%q: %t, %v", name, got, err)
		}
	}
}

// TestRenameWithNewUIDValidity: the UIDs and the last date show a rename, as on Courier.
func TestRenameWithNewUIDValidity(t *testing.T) {
	l := newLab(t)
	l.remove(` WITHIN\b`)
	l.create("Old")
	l.add("Old", 1, time.Minute)
	w := l.node("*")
	l.poll(w)
	l.editPosition("Old", func(p *position) { p.UIDValidity++ })
	l.must(l.client.Rename("Old", "New", nil).Wait())
	l.add("New", 1, 0)
	l.poll(w)
	l.want("1", started, "2")
}

// TestMoveIntoNewMailbox: old mail that a new mailbox has at its first poll is reported, but has not
// arrived. The old mail of a large mailbox is not.
func TestMoveIntoNewMailbox(t *testing.T) {
	l := newLab(t)
	l.remove(` SAVEDATE\b`)
	w := l.node("*")
	l.poll(w)
	l.create("New")
	l.add("New", 1, 5*time.Minute)
	l.add("New", 1, 0)
	l.poll(w)
	l.wantArrivals("New false", "New true")

	l.replace(`MESSAGES 2\b`, func(string) string { return fmt.Sprint("MESSAGES ", maxCreated+1) })
	l.create("Large")
	l.add("Large", 1, 5*time.Minute)
	l.add("Large", 1, 0)
	l.poll(w)
	l.want("4")
}

func TestSuggest(t *testing.T) {
	listed := []mailstore.Info{{Name: "INBOX/Lists/go"}, {Name: "Work/new"}}
	for pattern, want := range map[string]string{"Lists/*": "INBOX/Lists/*", "Lists.%": "INBOX/Lists/%", "Work.*": "Work/*", "Other/*": ""} {
		if got := suggest(pattern, listed); got != want {
			t.Errorf("%q: %q", pattern, got)
		}
	}
}
