package imapserver_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A slowStore takes 10 ms to open each message.
type slowStore struct {
	mailstore.Store
	moment *time.Ticker
	read   atomic.Int32
}

func (s *slowStore) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	s.read.Add(1)
	<-s.moment.C
	return s.Store.Body(ctx, box, uid)
}

// Page leaves out the bodies, so that Body is called for each message.
func (s *slowStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	return s.Store.Page(ctx, box, uids, fields&^mailstore.FieldBody, limit, p)
}

// newSlowHost returns a host whose INBOX has at least the given number of messages, each slow to
// search.
func newSlowHost(t *testing.T, messages int) (*host, *slowStore) {
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(1, 100)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	for n := 1; n < messages; n *= 2 {
		c.ok("COPY 1:* INBOX")
	}
	store := &slowStore{Store: h.store, moment: time.NewTicker(10 * time.Millisecond)}
	t.Cleanup(store.moment.Stop)
	h.restart(store)
	return h, store
}

// restart replaces the server by a new one with another store.
func (h *host) restart(store mailstore.Store) {
	h.t.Helper()
	h.shutdown()
	h.options.Store = store
	var err error
	if h.server, err = imapserver.New(h.options); err != nil {
		h.t.Fatal(err)
	}
	h.closed = false
}

// TestClientHangsUp shows that a SEARCH ends soon after its client disconnects: in cleartext, with
// TLS and with compression.
func TestClientHangsUp(t *testing.T) {
	t.Parallel()
	const messages = 1024
	for name, connect := range map[string]func(h *host) *client{
		"plain":      func(h *host) *client { return h.login(h.listen(imapserver.ListenerOptions{})) },
		"tls":        func(h *host) *client { return h.loginTLS(h.listen(imapserver.ListenerOptions{ImplicitTLS: true})) },
		"compressed": func(h *host) *client { return h.login(h.listen(imapserver.ListenerOptions{})).compress() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, store := newSlowHost(t, messages)
			c := connect(h)
			c.ok("SELECT INBOX")
			c.send("s SEARCH BODY nowhere\r\n")
			for store.read.Load() == 0 {
				<-store.moment.C
			}
			c.Close()
			for h.server.Stats().Working > 0 {
				<-store.moment.C
			}
			if n := store.read.Load(); n >= messages {
				t.Errorf("all %d messages were searched after the client had gone", n)
			}
		})
	}
}

// TestClientSendsNoMore shows that a client that closes its half of the connection, as `nc -N` does
// at the end of its input, gets all answers.
func TestClientSendsNoMore(t *testing.T) {
	t.Parallel()
	h, _ := newSlowHost(t, 256)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.send("a SELECT INBOX\r\nb SEARCH BODY xxx\r\nc LOGOUT\r\n")
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	c.answer("a")
	if found, tagged := c.answer("b"); len(found) == 0 || !strings.HasSuffix(found[len(found)-1], " 255 256") || !strings.HasPrefix(tagged, "OK") {
		t.Errorf("SEARCH is answered with %q, %s", found, tagged)
	}
	c.answer("c")
}

// A searching store has a Searcher whose searches end only when their context ends.
type searching struct {
	mailstore.Store
	began chan struct{}
}

func (s searching) Traits(account mailbox.AccountID, _ mailbox.Credential) mailstore.Traits {
	backend := &fakeBackend{searcher: s}
	return mailstore.Traits{Backend: backend.bind(s.Store, account)}
}

func (s searching) Search(ctx context.Context, _ mailbox.ID, _ imap.UIDSet, _ imapwire.SearchKey) (imap.UIDSet, error) {
	close(s.began)
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

// TestClientHangsUpOnSearcher shows that a search on a backend ends when its client disconnects.
func TestClientHangsUpOnSearcher(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(1, 100)
	store := searching{h.store, make(chan struct{})}
	h.restart(store)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	c.send("s SEARCH BODY nowhere\r\n")
	<-store.began
	c.Close()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for h.server.Stats().Working > 0 {
		<-tick.C
	}
}
