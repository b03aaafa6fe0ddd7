package mailwatch

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestReservedConnections: an account reserves what its server needs, or has no subscription.
func TestReservedConnections(t *testing.T) {
	for _, c := range []struct {
		notify      bool
		limit, want int
	}{{true, 3, 3}, {true, 2, 0}, {false, 5, 5}, {false, 4, 0}} {
		l := newLab(t)
		if !c.notify {
			l.remove(` NOTIFY\b`)
		}
		l.create("A", "B")
		w := l.node("INBOX", "A", "B")
		w.o.Connections = c.limit
		w.setLeading(true)
		a := w.accounts["ada"]
		a.busy = true // news must not start polls beside those of the test
		for again := true; again; {
			p := w.newPoll(a, regular)
			l.must(p.run(t.Context()))
			again = p.unfinished
		}
		if got := w.Stats().Connections; got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
		w.setLeading(false)
		l.must(w.newPoll(a, regular).run(t.Context()))
		if got := w.Stats().Connections; got != 0 {
			t.Errorf("%+v: %d are left after leading", c, got)
		}
	}
}

// TestScopeOfPolls: news of one mailbox costs no command for the others, and a hint does not open all
// mailboxes. A regular poll does, and hints do not displace it.
func TestScopeOfPolls(t *testing.T) {
	l := newLab(t)
	const total = maxVerified + 1
	for i := range total {
		l.create(fmt.Sprint("F", i))
		l.add(fmt.Sprint("F", i), 1, time.Minute)
	}
	w := l.node("F*")
	a := w.accounts["ada"]
	l.poll(w)

	// Without listen, the store has no watcher whose commands would be counted.
	w.o.Connections, w.leading, a.busy = 3, true, true
	l.must(w.adjustSubscription(t.Context(), a, a.mailboxes))
	a.subscription.stop = func() {}
	defer a.subscription.end()

	var statuses, examines int
	l.setRefusal(func(command string) string {
		if strings.Contains(command, " STATUS ") && strings.Contains(command, "UIDNEXT") {
			statuses++
		}
		if strings.Contains(command, " SEARCH ") {
			examines++
		}
		return ""
	})
	for _, c := range []struct {
		name               string
		changed            []string
		due                bool
		statuses, examines int
	}{
		{"one mailbox", []string{"F1", "INBOX"}, false, 1, 1},
		{"any mailbox", []string{"F1", ""}, false, total, 0},
		{"due", []string{"F1"}, true, total, total},
	} {
		if c.due {
			a.due = time.Time{}
		}
		for _, name := range c.changed {
			a.subscription.changed(name)
		}
		l.must(w.newPoll(a, hinted).run(t.Context()))
		l.mu.Lock()
		if statuses != c.statuses || examines != c.examines {
			t.Errorf("%+v: %d STATUS, %d mailboxes opened", c, statuses, examines)
		}
		statuses, examines = 0, 0
		l.mu.Unlock()
	}
}
