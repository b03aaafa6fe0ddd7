package mailwatch

import (
	"fmt"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

func TestLooksDelivered(t *testing.T) {
	const second, minute, hour, day = time.Second, time.Minute, time.Hour, 24 * time.Hour
	absentAt := time.Now()
	at := func(after time.Duration) time.Time {
		if after == 0 {
			return time.Time{}
		}
		return absentAt.Add(after)
	}
	for _, c := range []struct {
		name                  string
		received, saved, sent time.Duration // after the last poll; 0: unknown
		flag                  imap.Flag
		box                   string // empty: INBOX
		live, want            bool
	}{
		{name: "delivered", received: second, saved: second, want: true},
		{name: "no date", want: true},
		{name: "slow clock", received: -hour, saved: -hour, live: true, want: true},
		{name: "clock in another year", received: -400 * day, saved: -400 * day, want: true},
		{name: "slow delivery", received: second, saved: 20 * second, live: true, want: true},
		{name: "slow delivery and slow clock", received: -hour, saved: -hour + 20*second, sent: second, want: true},
		{name: "read at once", received: second, saved: second, flag: imap.FlagSeen, live: true, want: true},
		{name: "read during an outage", received: hour, saved: 2 * hour, flag: imap.FlagSeen, want: true},
		{name: "read and moved", received: 3 * second, saved: 15 * second, flag: imap.FlagSeen, live: true},
		{name: "moved soon", received: -minute, saved: second},
		{name: "moved, fast clock", received: 30 * minute, saved: hour, live: true},

		{name: "no SAVEDATE: drift", received: -5 * minute, sent: -5 * minute, want: true},
		{name: "no SAVEDATE: wrong zone", received: -hour, sent: second, want: true},
		{name: "no SAVEDATE: wrong zone, no Date", received: -hour, want: true},
		{name: "no SAVEDATE: wrong zone, delayed mail", received: -hour, sent: -30 * minute, want: true},
		{name: "no SAVEDATE: clock in another year", received: -400 * day, sent: second, want: true},
		{name: "no SAVEDATE: moved", received: -hour, sent: -hour},
		{name: "no SAVEDATE: moved, no Date", received: -3 * day},

		{name: "draft", received: second, flag: imap.FlagDraft},
		{name: "saved by a client", received: second, flag: imap.FlagSeen, box: "Archive"},
		{name: "sent", received: second, box: "Gesendet"},
		{name: "sent, by its name", received: second, box: "INBOX/Sent"},
	} {
		m := &upstream.Peeked{Received: at(c.received), Saved: at(c.saved), Flags: mailbox.NewFlags(c.flag), Summary: &message.Summary{Date: at(c.sent)}}
		box := &mailstore.Info{Name: mailbox.Inbox}
		if c.box != "" {
			box.Name = c.box
		}
		if c.box == "Gesendet" {
			box.SpecialUse = []imap.MailboxAttr{imap.MailboxAttrSent}
		}
		if got := looksDelivered(m, box, absentAt, c.live); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}

// TestWrongClock: deliveries arrive whatever the server's clock shows, also without SAVEDATE.
func TestWrongClock(t *testing.T) {
	for _, shift := range []time.Duration{-13 * time.Hour, -time.Hour, time.Hour} {
		for _, hidden := range []string{"NOTHING", "SAVEDATE|WITHIN"} {
			t.Run(fmt.Sprint(shift, " without ", hidden), func(t *testing.T) {
				l := newLab(t)
				l.shiftClock(shift)
				l.remove(` (` + hidden + `)\b`)
				w := l.node("INBOX")
				l.poll(w)
				l.add("INBOX", 1, 0)
				l.poll(w)
				l.wantArrivals("INBOX true")
			})
		}
	}
}

// TestCopies: a filter's copy arrives in its mailbox too. A message that the user moves or copies
// right after its arrival does not arrive again, even if another node finds it.
func TestCopies(t *testing.T) {
	copyToWork := func(l *lab) {
		_, err := l.client.Copy(imap.UIDSetNum(1), "Work").Wait()
		l.must(err)
	}
	for _, c := range []struct {
		name string
		act  func(*lab)
		want string
	}{
		{"filter's copy", copyToWork, "Work true"},
		{"move", func(l *lab) {
			_, err := l.client.Move(imap.UIDSetNum(1), "Work").Wait()
			l.must(err)
		}, "Work false"},
		{"move without MOVE", func(l *lab) {
			copyToWork(l)
			l.flag(1, imap.FlagDeleted)
		}, "Work false"},
		{"copy in the same mailbox", func(l *lab) {
			_, err := l.client.Copy(imap.UIDSetNum(1), "INBOX").Wait()
			l.must(err)
		}, "INBOX false"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t)
			l.create("Work")
			l.poll(l.node("INBOX", "Work"))
			l.add("INBOX", 1, -5*time.Minute) // never saved later than received, however slow the machine is
			l.poll(l.node("INBOX", "Work"))
			l.open("INBOX")
			c.act(l)
			l.poll(l.node("INBOX", "Work"))
			l.wantArrivals("INBOX true", c.want)
		})
	}
}

// TestCopiesInOnePoll: each mailbox that a filter has written to has an arrival.
func TestCopiesInOnePoll(t *testing.T) {
	l := newLab(t)
	l.create("Alarms", "Work")
	w := l.node("Work", "Alarms", "INBOX")
	l.poll(w)
	received := time.Now().Add(5 * time.Minute)
	for _, box := range []string{"Alarms", "INBOX", "Work", "Work"} {
		l.append(box, "Subject: alarm\r\n\r\n", received)
	}
	l.add("Work", 1, -5*time.Minute)
	l.poll(w)
	l.wantArrivals("INBOX true", "Alarms true", "Work true", "Work true", "Work true")
}

// TestLaterCopy: a copy that was saved well after the delivery is the user's.
func TestLaterCopy(t *testing.T) {
	l := newLab(t)
	l.create("Work")
	w := l.node("INBOX", "Work")
	received := time.Now().Add(-time.Minute)
	l.append("INBOX", "Subject: twice\r\n\r\n", received)
	l.append("Work", "Subject: twice\r\n\r\n", received)
	l.poll(w)
	l.wantArrivals("INBOX true", "Work false")
}

func TestRecentIsBounded(t *testing.T) {
	var s state
	for id := range fingerprint(3 * maxRecent) {
		s.remember(id)
		s.locate(id, location{"INBOX", 1})
	}
	if len(s.Recent) != maxRecent || len(s.Originals) != maxRecent {
		t.Errorf("%d fingerprints and %d locations", len(s.Recent), len(s.Originals))
	}
}
