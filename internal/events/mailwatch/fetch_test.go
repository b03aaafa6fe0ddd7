package mailwatch

import (
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

var contentFetch = regexp.MustCompile(`FETCH (\d+)(?::(\d+))? .*BODY\.PEEK`)

// refuseContent answers each FETCH of the content of these messages, or of any if there are none.
func (l *lab) refuseContent(answer string, uids ...int) {
	l.setRefusal(func(command string) string {
		m := contentFetch.FindStringSubmatch(command)
		if m == nil {
			return ""
		}
		first, _ := strconv.Atoi(m[1])
		last, _ := strconv.Atoi(m[2])
		if len(uids) > 0 && !slices.ContainsFunc(uids, func(uid int) bool { return first <= uid && uid <= max(first, last) }) {
			return ""
		}
		return answer
	})
}

func (l *lab) pollOften(w *Watcher) {
	for range 5 * maxStrikes {
		l.poll(w)
	}
}

// TestFailedFetchOnlyDelays: while the server sends no message, or calls a failure temporary, no
// message is reported as missing.
func TestFailedFetchOnlyDelays(t *testing.T) {
	for _, c := range []struct {
		answer string
		uids   []int
	}{
		{"NO [UNAVAILABLE] Try again later", nil},
		{"NO [SERVERBUG] Internal error", nil},
		{"NO It went wrong", nil},
		{"OK Nothing to send", nil},
		{"BAD Request is throttled", nil},
		{hangUp, nil},
		{"NO [UNAVAILABLE] Try again later", []int{1}},
		{"NO [LIMIT] Too large for now", []int{1}},
	} {
		t.Run(c.answer, func(t *testing.T) {
			l := newLab(t)
			w := l.node("INBOX")
			l.poll(w)
			l.add("INBOX", 3, 0)
			l.refuseContent(c.answer, c.uids...)
			l.pollOften(w)
			l.want(started, failed)
			l.setRefusal(nil)
			l.poll(w)
			l.want("1", "2", "3", started)
		})
	}
}

// TestDamagedMessages: only the messages that fail while others work lose their descriptions.
func TestDamagedMessages(t *testing.T) {
	for _, answer := range []string{"NO [SERVERBUG] Internal error", "OK Nothing to send", hangUp} {
		t.Run(answer, func(t *testing.T) {
			l := newLab(t)
			w := l.node("INBOX")
			l.poll(w)
			l.take()
			l.add("INBOX", 5, 0)
			l.refuseContent(answer, 2, 3, 5)
			l.pollOften(w)
			l.want("1", failed, "missing", "missing", "4")

			// The last message holds up nothing, so it gets more time.
			w.accounts["ada"].suspects["INBOX"].since = time.Now().Add(-2 * lastMessageDelay)
			l.pollOften(w)
			l.want("missing", started)
		})
	}
}

// TestEndlessTemporaryFailure: one message does not hold up later ones for ever.
func TestEndlessTemporaryFailure(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.poll(w)
	l.add("INBOX", 2, 0)
	l.refuseContent("NO [UNAVAILABLE] Try again later", 1)
	l.pollOften(w)
	w.accounts["ada"].suspects["INBOX"].since = time.Now().Add(-2 * maxDelay)
	l.pollOften(w)
	l.want(started, failed, "missing", "2", started)
}

// TestBrokenConnectionHoldsUpNoMailbox: a message that ends the connection delays only its mailbox.
func TestBrokenConnectionHoldsUpNoMailbox(t *testing.T) {
	l := newLab(t)
	l.create("Work")
	l.add("INBOX", 1, 2*time.Hour)
	w := l.node("INBOX", "Work")
	l.poll(w)
	l.add("INBOX", 1, 0)
	l.add("Work", 1, 0)
	l.refuseContent(hangUp, 2)
	l.poll(w)
	l.poll(w)
	l.want(started, "3")
}

// TestDescribeWaits: in a mailbox without a watch, too, only a lasting failure costs a description.
func TestDescribeWaits(t *testing.T) {
	l := newLab(t)
	w := l.node()
	l.add("INBOX", 2, 0)
	box, err := w.Lookup(t.Context(), "ada", "INBOX")
	l.must(err)
	l.must(w.o.Route(t.Context(), "ada", func(login upstream.RoutedLogin) error {
		user, err := w.o.Store.LogIn(t.Context(), login)
		if err != nil {
			return err
		}
		_, err = w.o.Store.Lookup(mailbox.WithCredential(t.Context(), user.Credential), user.Account, "INBOX")
		return err
	}))
	for _, c := range []struct {
		answer    string
		age       time.Duration
		described int // 0: an error
	}{
		{"NO [UNAVAILABLE] Try again later", time.Hour, 0},
		{"NO [SERVERBUG] Internal error", 0, 0},
		{"NO [SERVERBUG] Internal error", time.Hour, 1},
		{"OK Nothing to send", 0, 0},
		{"", 0, 2},
	} {
		l.refuseContent(c.answer, 1)
		found, err := w.Describe(t.Context(), mailbox.Event{Account: box.Account, Mailbox: box.ID, At: time.Now().Add(-c.age)}, box, imap.UIDSetNum(1, 2))
		if len(found) != c.described || (c.described == 0) != (mailbox.KindOf(err) == mailbox.Unavailable) {
			t.Errorf("%+v: %d messages, %v", c, len(found), err)
		}
	}
}
