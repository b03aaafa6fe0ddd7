package imapserver_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// sortCommands has all sort keys and thread algorithms.
var sortCommands = []string{"SORT (ARRIVAL)", "SORT (CC)", "SORT (DATE)", "SORT (FROM)", "SORT (REVERSE SIZE)", "SORT (SUBJECT)", "SORT (TO)",
	"SORT (DISPLAYFROM)", "SORT (DISPLAYTO)", "THREAD ORDEREDSUBJECT", "THREAD REFERENCES", "THREAD REFS"}

// TestSortRemote sorts and threads the same messages directly on a server and through a second
// server that relays the mail of the first: the responses must be equal.
func TestSortRemote(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	inbox, err := h.store.Lookup(t.Context(), h.user.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 6 {
		text, err := os.ReadFile(fmt.Sprintf("testdata/threads/%d.eml", i+1))
		if err != nil {
			t.Fatal(err)
		}
		draft, err := h.store.Receive(t.Context(), strings.NewReader(strings.ReplaceAll(string(text), "\n", "\r\n")), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		received := time.Date(2024, 2, 10-i, 0, 0, 0, 0, time.FixedZone("", 3600*i))
		if _, err := h.store.Append(t.Context(), inbox.ID, []mailstore.Incoming{{Draft: draft, Received: received}}); err != nil {
			t.Fatal(err)
		}
		draft.Discard()
	}
	addr := h.listen(imapserver.ListenerOptions{})
	dialer := imapclient.Dialer{Addr: addr, Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
	upstream, err := dialer.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer upstream.Close()
	if err := upstream.Login(t.Context(), imapclient.PasswordLogin("alice", "secret")); err != nil {
		t.Fatal(err)
	}
	if err := upstream.Do(t.Context(), &imapclient.Select{Mailbox: "INBOX", ReadOnly: true}); err != nil {
		t.Fatal(err)
	}
	proxy := &host{t: t, log: h.log, store: h.store, user: h.user, options: h.options}
	proxy.options.Store = &fakeUpstream{Store: h.store, backend: &fakeBackend{source: &imapSource{conn: upstream}}}
	if proxy.server, err = imapserver.New(proxy.options); err != nil {
		t.Fatal(err)
	}
	defer proxy.shutdown()
	direct, remote := h.login(addr), h.login(proxy.listen(imapserver.ListenerOptions{}))
	direct.ok("EXAMINE INBOX")
	remote.ok("EXAMINE INBOX")
	for _, command := range sortCommands {
		for _, keys := range []string{" UTF-8 2:4", " UTF-8 ALL"} {
			if got, want := remote.ok(command+keys), direct.ok(command+keys); !slices.Equal(got, want) || len(got) != 1 {
				t.Errorf("%s: remote %q, direct %q", command+keys, got, want)
			}
		}
	}
}

// TestSortContinues: if a backend fails while the messages are read, the next attempt reads only
// the others.
func TestSortContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		received := func(uid imap.UID, day int) scriptedMessage {
			return scriptedMessage{uid, []mailstore.RelayedItem{{Name: "RFC822.SIZE", Value: []byte("5")},
				{Name: "INTERNALDATE", Value: fmt.Appendf(nil, "\"%02d-Feb-2024 03:04:05 +0100\"", day)}}}
		}
		source := &scriptedSource{messages: []scriptedMessage{received(1, 7)}, failure: &mailbox.Error{Kind: mailbox.Unavailable, Op: "fetch"}}
		conn := openUpstream(t, &fakeUpstream{backend: &fakeBackend{source: source}})
		for _, want := range []string{". NO [UNAVAILABLE]", "* SORT 3 1 2\r\n. OK"} {
			conn.Send(". SORT (ARRIVAL) UTF-8 ALL\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.HasPrefix(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			source.messages, source.failure = []scriptedMessage{received(2, 8), received(3, 6)}, nil
		}
		if got := source.asked.String(); got != "2:3" {
			t.Errorf("the second attempt asked for %s, want 2:3", got)
		}
	})
}

// TestSortInvalidDate: a message for which the backend has no valid INTERNALDATE is sorted as the
// oldest. But if the backend fails after such an answer, the value may have been lost, so the next
// attempt reads it again.
func TestSortInvalidDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		message := func(uid imap.UID, date string) scriptedMessage {
			items := []mailstore.RelayedItem{{Name: "RFC822.SIZE", Value: []byte("5")}}
			if date != "" {
				items = append(items, mailstore.RelayedItem{Name: "INTERNALDATE", Value: []byte(`"` + date + ` 03:04:05 +0100"`)})
			}
			return scriptedMessage{uid, items}
		}
		source := &scriptedSource{messages: []scriptedMessage{message(1, "07-Feb-2024"), message(2, "")},
			failure: &mailbox.Error{Kind: mailbox.Unavailable, Op: "fetch"}}
		conn := openUpstream(t, &fakeUpstream{backend: &fakeBackend{source: source}})
		for _, want := range []string{". NO [UNAVAILABLE]", "* SORT 2 3 1\r\n. OK"} {
			conn.Send(". SORT (ARRIVAL) UTF-8 ALL\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.HasPrefix(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			source.messages, source.failure = []scriptedMessage{message(2, ""), message(3, "06-Feb-2024")}, nil
		}
		if got := source.asked.String(); got != "2:3" {
			t.Errorf("the second attempt asked for %s, want 2:3", got)
		}
	})
}

// TestSortWorkers: values that several goroutines have read belong to the right messages.
func TestSortWorkers(t *testing.T) {
	settings := imapserver.DefaultSettings()
	settings.SearchWorkers = 4
	c := inbox(t, settings, 3)
	const messages = 3 << 9
	for n := 3; n < messages; n *= 2 {
		c.ok("COPY 1:* INBOX")
	}
	want := "* SORT"
	for subject := range 3 {
		for n := subject + 1; n <= messages; n += 3 {
			want += fmt.Sprint(" ", n)
		}
	}
	for range 2 { // the second time, the values are in memory
		if got := c.ok("SORT (SUBJECT) UTF-8 ALL"); got[0] != want {
			t.Errorf("got %.300s", got[0])
		}
	}
}

func TestSortLimits(t *testing.T) {
	for _, c := range []struct {
		limit string
		set   func(*imapserver.Settings)
	}{
		{"memory", func(s *imapserver.Settings) { s.SortMemory = 100 }},
		{"time", func(s *imapserver.Settings) { s.SearchTimeout = time.Nanosecond }},
	} {
		settings := imapserver.DefaultSettings()
		c.set(&settings)
		client := inbox(t, settings, 20)
		for _, command := range sortCommands {
			if _, tagged := client.do(command + " UTF-8 ALL"); !strings.HasPrefix(tagged, "NO [LIMIT]") {
				t.Errorf("%s over the limit of %s: got %s, want NO [LIMIT]", command, c.limit, tagged)
			}
		}
		client.ok("NOOP")
	}
}
