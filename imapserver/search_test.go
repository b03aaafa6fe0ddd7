package imapserver_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/format/message/messagetest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// inbox logs in and selects an INBOX with n messages.
func inbox(t *testing.T, settings imapserver.Settings, n int) *client {
	h := newHost(t, settings)
	h.deliver(n, 100)
	c := h.login(h.listen(imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways}))
	c.ok("SELECT INBOX")
	return c
}

// A SEARCH for hundreds of texts, as webmail clients send it, finds the right message.
func TestSearchManyTexts(t *testing.T) {
	c := inbox(t, imapserver.DefaultSettings(), 3)
	for _, key := range []string{"FROM nobody%d", "HEADER Message-ID <%d@none>", "TEXT nothing%d"} {
		var keys strings.Builder
		for i := range 1500 {
			fmt.Fprintf(&keys, "OR "+key+" ", i)
		}
		if got := c.ok("SEARCH " + keys.String() + "2"); len(got) != 1 || got[0] != "* SEARCH 2" {
			t.Errorf("%s: %q", key, got)
		}
	}
}

func TestSearchTimeout(t *testing.T) {
	settings := imapserver.DefaultSettings()
	settings.SearchTimeout = time.Nanosecond
	c := inbox(t, settings, 1)
	for _, key := range []string{"TEXT", "FROM"} {
		if _, tagged := c.do("SEARCH " + key + " x"); !strings.HasPrefix(tagged, "NO [LIMIT]") {
			t.Errorf("%s: %s", key, tagged)
		}
	}
	c.ok("UNSELECT")
	if _, tagged := c.do("ESEARCH IN (PERSONAL) TEXT x"); !strings.HasPrefix(tagged, "NO [LIMIT]") {
		t.Errorf("ESEARCH: %s", tagged)
	}
	c.ok("NOOP")
}

// TestSearchAgain repeats searches while messages are added, expunged and flagged. A server that
// remembers earlier results must find the same messages as a server without an index, and ask the
// index less often.
func TestSearchAgain(t *testing.T) {
	t.Parallel()
	mails := messagetest.Mails(8, 50)
	model := newSearchModel(mails)
	model.seed.Store(1)
	h := newHost(t, imapserver.DefaultSettings())
	h.add(mails[:20])
	plain, learning := h.beside(search.NewMemory(model, 1<<20))
	found := func(c *client, keys string) []string {
		return slices.DeleteFunc(c.ok("UID SEARCH "+keys), func(line string) bool { return !strings.HasPrefix(line, "* SEARCH") })
	}
	searches := []string{`UNDELETED BODY "the"`, `NOT TEXT "the"`, `OR SEEN TEXT "the"`, `UNSEEN OR SUBJECT "a" BODY "the"`}
	keys := searchKeys(mails)
	for i := range 25 {
		searches = append(searches, command(keys.Example(i)))
	}
	for round := range 3 {
		var asked [2]int32
		for i := range asked {
			before := model.asked.Load()
			for _, text := range searches {
				if want, got := found(plain, text), found(learning, text); !slices.Equal(got, want) {
					t.Fatalf("round %d, %s: %q, want %q", round, text, got, want)
				}
			}
			asked[i] = model.asked.Load() - before
		}
		if asked[1] >= asked[0] {
			t.Errorf("round %d: the index was asked %d times, and then %d times for the same searches", round, asked[0], asked[1])
		}
		h.add(mails[20+10*round:][:10])
		plain.ok(fmt.Sprintf("UID STORE %d +FLAGS (\\Seen)", 3+5*round))
		plain.ok(fmt.Sprintf("UID STORE %d +FLAGS (\\Deleted)", 2+5*round))
		plain.ok("EXPUNGE")
		for _, c := range []*client{plain, learning} {
			for deadline := time.Now().Add(testTimeout); len(strings.Fields(found(c, "ALL")[0])) != 2+20+9*(round+1); {
				if time.Now().After(deadline) {
					t.Fatalf("round %d: a client does not see the changes", round)
				}
			}
		}
	}
}

// TestSearchWithoutBodies shows that a SEARCH fails while a message cannot be read: a result without
// it could be wrong.
func TestSearchWithoutBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		const mails = 30
		unreadable, asked := 0, 0
		store := &fakeUpstream{mail: slices.Repeat([]string{"Subject: x\r\n\r\nneedle\r\n"}, mails)}
		store.hook = func(_ context.Context, step memory.Step, op string) error {
			if op != "Body" || step != memory.Before {
				return nil
			}
			if asked++; asked > unreadable {
				return nil
			}
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: op}
		}
		conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
		do := func(command string) string {
			conn.Send(". " + command + "\r\n")
			synctest.Wait()
			return conn.Received()
		}
		do("LOGIN alice secret")
		do("SELECT INBOX")
		unreadable = mails
		if got := do("SEARCH BODY needle"); !strings.HasPrefix(got, ". NO [UNAVAILABLE]") || asked == mails {
			t.Errorf("no message can be read: after %d attempts, SEARCH is answered with %q", asked, got)
		}
		unreadable, asked = 1, 0
		if got := do("SEARCH BODY needle"); !strings.HasPrefix(got, ". NO [UNAVAILABLE]") {
			t.Errorf("one message cannot be read: SEARCH is answered with %q", got)
		}
	})
}

// TestSearchWorkers: messages found by several goroutines are listed in ascending order.
func TestSearchWorkers(t *testing.T) {
	t.Parallel()
	settings := imapserver.DefaultSettings()
	settings.SearchWorkers = 4
	h := newHost(t, settings)
	h.deliver(3, 100)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	const messages = 3 << 10
	for n := 3; n < messages; n *= 2 {
		c.ok("COPY 1:* INBOX")
	}
	want := "* SEARCH"
	for n := 2; n <= messages; n += 3 {
		want += fmt.Sprint(" ", n)
	}
	for _, key := range []string{"TEXT \"message 1\"", "SUBJECT \"message 1\"", "SUBJECT message BODY xxx TEXT \"message 1\""} {
		if got := c.ok("SEARCH " + key); got[0] != want {
			t.Errorf("%s: %.300s", key, got[0])
		}
	}
	if got := c.ok("SEARCH RETURN (COUNT RELEVANCY) FUZZY SUBJECT mesage"); strings.Count(got[0], " ") < messages {
		t.Errorf("relevancies: %.300s", got[0])
	}
}

// A faultyStore panics when a SEARCH reads messages with UIDs above 1000.
type faultyStore struct{ mailstore.Store }

func (s faultyStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	if fields&mailstore.FieldBody != 0 && uids[0].Start > 1000 {
		panic("planted fault")
	}
	return s.Store.Page(ctx, box, uids, fields, limit, p)
}

// TestSearchWorkerPanic: a panic in any goroutine of a SEARCH ends only its connection.
func TestSearchWorkerPanic(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(1, 100)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	for range 11 {
		c.ok("COPY 1:* INBOX")
	}
	h.restart(faultyStore{h.store})
	addr := h.listen(imapserver.ListenerOptions{})
	for range 5 {
		c = h.login(addr)
		c.ok("SELECT INBOX")
		c.send("x SEARCH BODY nowhere\r\n")
		c.gone()
	}
	h.login(addr).ok("NOOP")
	if log := strings.Join(h.log.take(), "\n"); strings.Count(log, "planted fault") < 5 {
		t.Errorf("log: %s", log)
	}
}
