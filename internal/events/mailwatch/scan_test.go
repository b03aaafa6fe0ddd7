package mailwatch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
)

// TestBacklogWithWrongClock: a late first poll and a reset tell old from new mail by the server's own
// clock.
func TestBacklogWithWrongClock(t *testing.T) {
	for _, shift := range []time.Duration{-3 * time.Hour, 5 * time.Minute, 90 * time.Minute} {
		t.Run(shift.String(), func(t *testing.T) {
			l := newLab(t)
			l.shiftClock(shift)
			l.create("Work")
			l.add("Work", 1, 2*time.Hour)
			l.add("Work", 1, 62*time.Minute)
			l.add("Work", 1, 58*time.Minute)
			l.add("Work", 1, time.Minute)
			w := l.node("Work")
			l.poll(w)
			l.want("3", "4", started)

			l.editPosition("Work", func(p *position) {
				p.UIDValidity++
				p.At = time.Now().Add(-30 * time.Minute)
			})
			l.poll(w)
			l.want(reset, "4")
		})
	}
}

// TestClockOfOddMessages: the only message of a mailbox shows the server's clock if it has just
// arrived, but not if its date is in the server's future.
func TestClockOfOddMessages(t *testing.T) {
	t.Run("just arrived", func(t *testing.T) {
		t.Parallel()
		l := newLab(t)
		l.shiftClock(-3 * time.Hour)
		l.add("INBOX", 1, 0)
		l.poll(l.node("INBOX"))
		l.want("1", started)
	})
	t.Run("future", func(t *testing.T) {
		t.Parallel()
		l := newLab(t)
		l.add("INBOX", 1, -24*time.Hour)
		l.add("INBOX", 1, time.Minute)
		l.poll(l.node("INBOX"))
		l.want("2", started)
	})
}

// TestUnknownClock: without WITHIN, a prompt first poll takes no old mail of a fast server as new. A
// late one rather repeats mail than loses it.
func TestUnknownClock(t *testing.T) {
	for since, want := range map[time.Duration][]string{0: {started}, time.Hour: {"1", started}} {
		l := newLab(t)
		l.remove(` WITHIN\b`)
		l.shiftClock(9 * time.Minute)
		l.add("INBOX", 1, time.Minute)
		l.poll(l.nodeSince(since, "INBOX"))
		l.want(want...)
	}
}

// TestRefusedWithin: a server that offers WITHIN and refuses it still works.
func TestRefusedWithin(t *testing.T) {
	l := newLab(t)
	l.setRefusal(func(command string) string {
		if strings.Contains(command, "YOUNGER") {
			return "BAD unknown search key"
		}
		return ""
	})
	l.add("INBOX", 1, 2*time.Hour)
	l.add("INBOX", 1, time.Minute)
	l.poll(l.node("INBOX"))
	l.want("2", started)
}

// TestWithoutUIDNext: the last UID serves, and it may fall without a reset.
func TestWithoutUIDNext(t *testing.T) {
	for _, refusesStar := range []bool{false, true} {
		t.Run(fmt.Sprint("refuses star: ", refusesStar), func(t *testing.T) {
			l := newLab(t)
			l.remove(`\* OK \[UIDNEXT.*\n| UIDNEXT \d+`)
			l.setRefusal(func(command string) string {
				if refusesStar && strings.Contains(command, "FETCH * ") {
					return "BAD invalid set"
				}
				return ""
			})
			w := l.node("INBOX")
			l.poll(w)
			l.add("INBOX", 2, 0)
			l.poll(w)
			l.want(started, "1", "2")

			l.open("INBOX")
			for _, uid := range []imap.UID{2, 1} {
				l.flag(uid, imap.FlagDeleted)
				l.must(l.client.Expunge().Close())
				l.poll(w)
			}
			l.add("INBOX", 1, 0)
			l.poll(w)
			l.want("3")
		})
	}
}

// TestStartWithUnseen: the unread mail of any age comes first, once, and in several polls if need be.
// Mail that arrives meanwhile is new even if it is read.
func TestStartWithUnseen(t *testing.T) {
	l := newLab(t)
	l.create("Work")
	var want []string
	for range maxBatch + 1 {
		l.add("INBOX", 1, 72*time.Hour)
		want = append(want, fmt.Sprint(l.mails))
	}
	l.add("INBOX", 1, 0, imap.FlagSeen)
	l.add("Work", 1, 0)
	w := l.node("INBOX", "Work")
	w.o.Start = StartWithUnseen
	if !w.pollOnce(w.accounts["ada"], regular) {
		t.Error("the poll is complete")
	}
	l.want(append(want[:maxBatch:maxBatch], started)...)
	l.add("INBOX", 1, 0, imap.FlagSeen)
	l.poll(w)
	l.poll(w)
	l.want(want[maxBatch], "103", "104")
}

// TestReleasedState: a position as earlier versions have stored it continues, also within a backlog.
func TestReleasedState(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.add("INBOX", 1, time.Minute)
	l.add("INBOX", 1, 2*time.Hour)
	l.add("INBOX", 1, time.Minute)
	box, err := w.Lookup(t.Context(), "ada", "INBOX")
	l.must(err)
	stored := fmt.Sprintf(`{"started":true,"mailboxes":{"INBOX":{"ids":"%s 0123 ","uidvalidity":%d,"next_uid":2,"at":%q,"by_date":true}},"recent":[7]}`,
		box.ID, box.UIDValidity, time.Now().Add(-time.Hour).Format(time.RFC3339))
	l.must(Feed{l.store}.Save(t.Context(), "ada", nil, []byte(stored), nil))
	l.poll(w)
	l.want("3")
	now := string(l.state().encode())
	for _, part := range []string{fmt.Sprintf(`"ids":"%s 0123"`, box.ID), `"next_uid":4`, `"last_uid":3`, `"recent":[7,`} {
		if !strings.Contains(now, part) {
			t.Errorf("%s lacks %s", now, part)
		}
	}
}

func FuzzDecodeState(f *testing.F) {
	for _, seed := range []string{"", "{}", "null", `{"mailboxes":{"INBOX":null}}`, `{"mailboxes":{},"patterns":{"*":null}}`, `{"mailboxes":{"a":{"ids":"1 2"}}}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, stored []byte) {
		next, _ := pruned(stored, []string{"INBOX"}, time.Now())
		_, before := decodeState(stored)
		_, after := decodeState(next)
		if before == nil && after != nil {
			t.Errorf("%s became %s: %v", stored, next, after)
		}
	})
}

// TestResetDuringUnseen: a reset does not drop the unread mail that is left.
func TestResetDuringUnseen(t *testing.T) {
	l := newLab(t)
	l.add("INBOX", 2, 72*time.Hour)
	w := l.node("INBOX")
	w.o.Start = StartWithUnseen
	first := w.newPoll(w.accounts["ada"], regular)
	first.positionsOnly = true
	l.must(first.run(t.Context()))
	l.editPosition("INBOX", func(p *position) { p.UIDValidity++ })
	l.poll(w)
	l.want(started, reset, "1", "2")
}
