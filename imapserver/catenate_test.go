package imapserver_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A noter is a Receiver that notes the last message that it has received completely.
type noter struct {
	store *fakeUpstream
	text  string
}

func (n *noter) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	var text strings.Builder
	draft, err := n.store.Receive(ctx, io.TeeReader(r, &text), limit)
	if err == nil {
		n.text = text.String()
	}
	return draft, err
}

// TestCatenateFromUpstream shows that APPEND takes parts from messages of a backend (RFC 4469),
// and appends nothing if a part is missing or incomplete.
func TestCatenateFromUpstream(t *testing.T) {
	cut := &mailbox.Error{Kind: mailbox.Unavailable, Op: "fetch"}
	for name, c := range map[string]struct {
		messages []scriptedMessage
		failure  error
		want     string // the answer
		text     string // the message
	}{
		"complete":     {[]scriptedMessage{{2, []mailstore.RelayedItem{text("bcd", nil)}}}, nil, ". OK [APPENDUID ", "A: bcd\r\n"},
		"no such part": {[]scriptedMessage{{2, []mailstore.RelayedItem{{}}}}, nil, ". NO [BADURL ;UID=2/;SECTION=1] the message has no such part", ""},
		"expunged":     {nil, nil, ". NO [BADURL ;UID=2/;SECTION=1] the mailbox has no message", ""},
		"it says so":   {nil, &mailbox.Error{Kind: mailbox.Expunged, Op: "fetch"}, ". NO [BADURL ;UID=2/;SECTION=1] the mailbox has no message", ""},
		"not there":    {nil, cut, ". NO [UNAVAILABLE] ", ""},
		"in a literal": {[]scriptedMessage{{2, []mailstore.RelayedItem{text("bcd", cut)}}}, cut, ". NO [UNAVAILABLE] ", ""},
		"at its end":   {[]scriptedMessage{{2, []mailstore.RelayedItem{text("bcd", nil)}}}, cut, ". NO [UNAVAILABLE] ", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				source := &scriptedSource{messages: c.messages, failure: c.failure}
				store := &fakeUpstream{backend: &fakeBackend{source: source}}
				received := &noter{store: store}
				store.backend.receiver = received
				conn := openUpstream(t, store)
				conn.Send(". APPEND INBOX CATENATE (TEXT {3+}\r\nA:  URL ;UID=2/;SECTION=1 TEXT {2+}\r\n\r\n)\r\n. NOOP\r\n")
				synctest.Wait()
				got := conn.Received()
				if !strings.Contains(got, c.want) || !strings.HasSuffix(got, ". OK NOOP completed\r\n") || strings.Contains(got, "EXISTS") != (c.text != "") {
					t.Errorf("got %q, want %q", got, c.want)
				}
				if received.text != c.text {
					t.Errorf("appended %q, want %q", received.text, c.text)
				}
				if source.open != 0 || source.asked.String() != "2" {
					t.Errorf("%d answers are open, and message %s was requested", source.open, source.asked)
				}
			})
		})
	}
}

// TestCatenateOneMessage: many parts of one message are read without opening it for each of them.
func TestCatenateOneMessage(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	store := &countingStore{Store: h.store}
	h.restart(store)
	h.deliver(2, 100)
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	var parts strings.Builder
	for i := range len("Subject: message 0") {
		fmt.Fprintf(&parts, " URL ;UID=1/;PARTIAL=%d.1", i)
	}
	c.ok("APPEND INBOX CATENATE (URL ;UID=2" + parts.String() + " URL ;UID=2)")
	if n := store.bodies.Load(); n != 3 {
		t.Errorf("the store was read %d times, want 3", n)
	}
	if got := strings.Join(c.ok("FETCH 3 (BODY.PEEK[])"), "\n"); !strings.Contains(got, "x\nSubject: message 0Subject: message 1\n") {
		t.Errorf("got %q", got)
	}
}
