package push

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/phone"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

func TestManyMailsMakeOneNotice(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "subject")
		w.arrive("alone")
		w.after(time.Second, "t", "New mail")
		for i := range 200 {
			w.arrive(fmt.Sprint(i))
			w.pass(time.Duration(i%50/49)*2*time.Second + 10*time.Millisecond)
		}
		got := w.after(laterQuiet, "t", "New mail", "200 new mails")
		if want := "g@example.org: 199\ng@example.org: 198\ng@example.org: 197\ng@example.org: 196\ng@example.org: 195\nand 195 more"; got[1].Text != want {
			w.Errorf("got %q", got[1].Text)
		}
		for range 100 { // mail that never stops
			w.arrive("more")
			w.pass(700 * time.Millisecond)
		}
		w.after(laterQuiet, "t", "New mail", "200 new mails", "86 new mails", "14 new mails")
		if left := w.entries.list(noticeEntry); len(left) > 0 {
			w.Errorf("still waiting: %s", left[0].Value)
		}
	})
}

func TestMailWhileANoticeIsSent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.phones.Answer("t", func(http.ResponseWriter, *http.Request) { w.pass(10 * time.Second) })
		w.arrive("one")
		w.pass(2 * time.Second)
		w.phones.Answer("t", nil)
		w.arrive("two")
		w.after(8*time.Second, "t")
		if got := w.after(time.Second, "t", "New mail")[0].Text; got != "g@example.org: two" {
			w.Error(got)
		}
	})
}

// TestAnotherNodeContinues: of two nodes only one sends a notice, also after the first has stopped.
func TestAnotherNodeContinues(t *testing.T) {
	inWorld(t, func(w *world) {
		w.node(w.o)
		w.node(w.o)
		w.ntfy("t", "")
		w.phones.Answer("t", phone.Hang)
		w.arrive("one")
		w.pass(14 * time.Second)
		w.Close()
		w.phones.Answer("t", nil)
		w.after(sweepEvery, "t", "New mail")
		w.after(time.Hour, "t", "New mail")
		if asked := w.phones.Asked("t"); asked != 2 {
			w.Errorf("%d requests", asked)
		}
	})
}

func TestOtherChangesWait(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		w.arrive()
		w.after(changeWait-time.Second, deviceToken)
		w.arrive()
		w.after(time.Second, deviceToken, "1")
		w.arrive()
		w.arrive("new")
		w.after(time.Second, deviceToken, "1", "1")
		w.after(time.Hour, deviceToken, "1", "1")
	})
}

// TestEarlyTimer: a timer sends no notice that is not due, or that another node has claimed.
func TestEarlyTimer(t *testing.T) {
	inWorld(t, func(w *world) {
		key := noticeKey{w.user.Account, w.ntfy("t", "").ID}
		w.phones.Answer("t", phone.Hang)
		w.arrive("one")
		for asked := range 2 {
			if w.must(w.attempt(key)); w.phones.Asked("t") != asked {
				w.Fatalf("%d requests, want %d", w.phones.Asked("t"), asked)
			}
			w.pass(2 * time.Second)
		}
	})
}

// TestLateResult: a node whose claim has ended removes no mail from the next notice.
func TestLateResult(t *testing.T) {
	inWorld(t, func(w *world) {
		key := noticeKey{w.user.Account, w.ntfy("t", "").ID}
		answer := make(chan struct{})
		w.phones.Answer("t", func(http.ResponseWriter, *http.Request) { <-answer })
		w.arrive("one")
		w.after(firstQuiet, "t")
		w.phones.Answer("t", nil)
		w.must(w.changeNotice(w.Context(), key, func(n *notice) { n.Held = time.Time{} }))
		w.after(0, "t", "New mail")
		w.arrive("two")
		close(answer)
		w.after(time.Minute, "t", "New mail", "New mail")
	})
}

// TestNameOfAnotherUser: a notice waits while its device has a name that is now another user's.
func TestNameOfAnotherUser(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		c := mailbox.UserChange{Name: new("lovelace")}
		w.must(w.store.UpdateUser(w.Context(), named.Account(w.Context(), w.store, "ada"), c))
		_, err := w.store.AddUser(w.Context(), mailbox.User{Name: "ada"}, nil)
		w.must(err)
		w.arrive("one")
		w.after(time.Minute, "t")
		c.Apply(&w.user)
		w.must(w.Handle(w.Context(), w.reader(), w.user.Account, c.Events("ada", &w.user)))
		w.after(time.Minute, "t", "New mail")
	})
}
