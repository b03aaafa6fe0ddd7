package imapserver_test

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A countingStore counts how often bodies are read.
type countingStore struct {
	mailstore.Store
	bodies atomic.Int32
}

func (s *countingStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	if fields&mailstore.FieldBody != 0 {
		s.bodies.Add(1)
	}
	return s.Store.Page(ctx, box, uids, fields, limit, p)
}

func (s *countingStore) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	s.bodies.Add(1)
	return s.Store.Body(ctx, box, uid)
}

// TestBodyCache: a second device gets new mail without reading the store, but with the current
// flags, and no expunged messages.
func TestBodyCache(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	store := &countingStore{Store: h.store}
	h.restart(store)
	h.deliver(3, 100)
	addr := h.listen(imapserver.ListenerOptions{})
	h.login(addr).ok("SELECT INBOX") // gets \Recent, so that the others have the same flags
	a, b := h.login(addr), h.login(addr)
	a.ok("SELECT INBOX")
	b.ok("SELECT INBOX")

	body := a.ok("FETCH 1:3 (BODY.PEEK[])")
	reads := store.bodies.Load()
	if reads == 0 {
		t.Fatal("the first client has not read the store")
	}
	if again := b.ok("FETCH 1:3 (BODY.PEEK[])"); strings.Join(again, "\n") != strings.Join(body, "\n") {
		t.Errorf("from the cache:\n%q\nfrom the store:\n%q", again, body)
	}
	// The cache has all other items too, although the first client has not asked for them.
	const items = "FETCH 2 (FLAGS INTERNALDATE RFC822.SIZE ENVELOPE BODYSTRUCTURE EMAILID THREADID SAVEDATE PREVIEW"
	stored, cached := a.ok(items+")"), b.ok(items+" BODY.PEEK[])")
	if !strings.HasPrefix(cached[0], strings.TrimSuffix(stored[0], ")")+" BODY[] {") {
		t.Errorf("from the cache:\n%s\nfrom the store:\n%s", cached[0], stored[0])
	}
	a.ok(`STORE 2 +FLAGS.SILENT (\Flagged)`)
	if got := b.ok("FETCH 2 (FLAGS BODY.PEEK[TEXT]<0.3>)"); got[0] != `* 2 FETCH (FLAGS (\Flagged) BODY[TEXT]<0> {3}` {
		t.Errorf("FETCH must return the changed flags: %q", got)
	}
	if got := b.ok("FETCH 3 (BODY[TEXT]<0.3>)"); got[0] != `* 3 FETCH (FLAGS (\Seen) BODY[TEXT]<0> {3}` {
		t.Errorf("reading must set \\Seen: %q", got)
	}
	if n := store.bodies.Load(); n != reads {
		t.Errorf("the store was read %d more times, want 0", n-reads)
	}
	if s := h.server.Stats(); s.BodiesCached != 6 || s.BodiesRead != 3 || s.BodyCacheSize == 0 {
		t.Errorf("%d messages from the cache, want 6; %d from the store, want 3; %d bytes in the cache, want more than 0", s.BodiesCached, s.BodiesRead, s.BodyCacheSize)
	}

	a.ok(`STORE 1 +FLAGS.SILENT (\Deleted)`)
	a.ok("EXPUNGE")
	got, tagged := b.do("FETCH 1:2 (BODY.PEEK[TEXT]<0.3>)")
	if !strings.HasPrefix(tagged, "OK [EXPUNGEISSUED]") || strings.Contains(strings.Join(got, "\n"), "* 1 FETCH (BODY") {
		t.Errorf("an expunged message was fetched: %q %s", got, tagged)
	}
}

// TestBodyCacheOff: without a cache, each client reads the store.
func TestBodyCacheOff(t *testing.T) {
	t.Parallel()
	settings := imapserver.DefaultSettings()
	settings.BodyCache = 0
	h := newHost(t, settings)
	store := &countingStore{Store: h.store}
	h.restart(store)
	h.deliver(1, 100)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	for range 2 {
		c.ok("FETCH 1 (BODY.PEEK[])")
	}
	if n := store.bodies.Load(); n != 2 {
		t.Errorf("the store was read %d times, want 2", n)
	}
}

// A damagedStore returns message 2 as a store does if the structure of the message is damaged.
type damagedStore struct{ mailstore.Store }

func (s *damagedStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	err := s.Store.Page(ctx, box, uids, fields, limit, p)
	for i := range p.Rows {
		if r := &p.Rows[i]; r.UID == 2 {
			r.Envelope, r.Structure = nil, []byte{0}
		}
	}
	return err
}

// TestFetchDamaged: a damaged message does not hide the others from a FETCH.
func TestFetchDamaged(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(3, 100)
	h.restart(&damagedStore{h.store})
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	for _, items := range []string{"ENVELOPE", "BODYSTRUCTURE", "BODY.PEEK[]"} {
		for range 2 { // the second time, bodies come from the cache
			got, tagged := c.do("FETCH 1:3 (" + items + ")")
			text := strings.Join(got, "\n")
			if !strings.Contains(text, "* 1 FETCH") || strings.Contains(text, "* 2 FETCH") || !strings.Contains(text, "* 3 FETCH") || !strings.HasPrefix(tagged, "NO ") {
				t.Errorf("%s: %q %s", items, got, tagged)
			}
		}
	}
}

// A failingBodyStore cannot open some messages.
type failingBodyStore struct {
	mailstore.Store
	failures map[imap.UID]error
}

func (s *failingBodyStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	return s.Store.Page(ctx, box, uids, fields&^mailstore.FieldBody, limit, p)
}

func (s *failingBodyStore) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if err := s.failures[uid]; err != nil {
		return nil, err
	}
	return s.Store.Body(ctx, box, uid)
}

// TestFetchUnavailable: a bad sector looks like an outage, but must not hide all later mail for ever.
func TestFetchUnavailable(t *testing.T) {
	t.Parallel()
	for kind, goesOn := range map[mailbox.Kind]bool{mailbox.Unavailable: false, mailbox.Corrupt: true} {
		h := newHost(t, imapserver.DefaultSettings())
		h.deliver(3, 100)
		h.restart(&failingBodyStore{h.store, map[imap.UID]error{
			1: &mailbox.Error{Kind: kind, Err: syscall.EIO},
			2: &mailbox.Error{Kind: mailbox.Corrupt},
		}})
		c := h.login(h.listen(imapserver.ListenerOptions{}))
		c.ok("SELECT INBOX")
		c.send("a FETCH 1:3 (BODY.PEEK[])\r\nb LOGOUT\r\n")
		got := strings.Join(c.gone(), "\n")
		for text, want := range map[string]bool{"* 3 FETCH": true, "a OK": false, "a NO": goesOn, "* BYE": goesOn} {
			if strings.Contains(got, text) != want {
				t.Errorf("%v: got %q, want %q in it: %t", kind, got, text, want)
			}
		}
	}
}

// TestRemoteFetchCache: when a backend's message has been read, later commands get it, or a range of
// it, without the backend. Parts of messages, other items, and messages that may get \Seen always come from
// the backend.
func TestRemoteFetchCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		source := &scriptedSource{}
		conn := openUpstream(t, &fakeUpstream{backend: &fakeBackend{source: source}})
		for _, step := range []struct {
			command string
			answer  []mailstore.RelayedItem // of the backend; nil: the backend is not asked
			want    string
		}{
			{"FETCH 1 BODY.PEEK[1]", []mailstore.RelayedItem{text("part", nil)}, "* 1 FETCH (BODY[1] {4}\r\npart)\r\n"},
			{"FETCH 1 BODY.PEEK[]<0.3>", []mailstore.RelayedItem{text("who", nil)}, "* 1 FETCH (BODY[]<0> {3}\r\nwho)\r\n"},
			{"FETCH 1 BODY.PEEK[]", []mailstore.RelayedItem{text("who\x00le", nil)}, "* 1 FETCH (BODY[] {6}\r\nwho\x80le)\r\n"},
			{"FETCH 1 BODY.PEEK[]", nil, "* 1 FETCH (BODY[] {6}\r\nwho\x80le)\r\n"},
			{"FETCH 1 BODY.PEEK[]<4.9>", nil, "* 1 FETCH (BODY[]<4> {2}\r\nle)\r\n"},
			{"FETCH 1 RFC822", []mailstore.RelayedItem{text("who\x00le", nil)}, "* 1 FETCH (FLAGS (\\Seen \\Recent) RFC822 {6}\r\nwho\x80le)\r\n"},
			{"FETCH 1 (RFC822.SIZE BODY.PEEK[])", []mailstore.RelayedItem{size("7"), text("whole", nil)}, "* 1 FETCH (RFC822.SIZE 7 BODY[] {5}\r\nwhole)\r\n"},
			{"FETCH 1 (RFC822.SIZE BODY.PEEK[])", nil, "* 1 FETCH (RFC822.SIZE 7 BODY[] {5}\r\nwhole)\r\n"},
			{"FETCH 1 BODY.PEEK[TEXT]", []mailstore.RelayedItem{text("text", nil)}, "* 1 FETCH (BODY[TEXT] {4}\r\ntext)\r\n"},
			{"FETCH 1:2 BODY.PEEK[]", []mailstore.RelayedItem{text("again", nil)},
				"* 1 FETCH (BODY[] {5}\r\nagain)\r\n. OK [EXPUNGEISSUED] some of the messages no longer exist\r\n"},
		} {
			source.messages, source.asked = []scriptedMessage{{1, step.answer}}, nil
			conn.Send(". " + step.command + "\r\n")
			synctest.Wait()
			want := step.want
			if step.command != "FETCH 1:2 BODY.PEEK[]" {
				want += ". OK FETCH completed\r\n"
			}
			if got := conn.Received(); got != want {
				t.Errorf("%s: got %q, want %q", step.command, got, want)
			}
			if asked := source.asked != nil; asked != (step.answer != nil) {
				t.Errorf("%s: was the upstream asked? got %v, want the opposite", step.command, asked)
			}
		}
	})
}

// TestCutBodyIsNotCached: if an answer turns out to be invalid at its end, the next FETCH asks again.
func TestCutBodyIsNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		source := &scriptedSource{messages: []scriptedMessage{{1, []mailstore.RelayedItem{text("who", nil)}}}, failure: &mailbox.Error{Kind: mailbox.Unavailable}}
		conn := openUpstream(t, &fakeUpstream{backend: &fakeBackend{source: source}})
		for _, want := range []string{"who)\r\n. NO", "whole)\r\n. OK"} {
			conn.Send(". FETCH 1 BODY.PEEK[]\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.Contains(got, want) {
				t.Errorf("got %q, want %q in it", got, want)
			}
			source.messages, source.failure = []scriptedMessage{{1, []mailstore.RelayedItem{text("whole", nil)}}}, nil
		}
	})
}
