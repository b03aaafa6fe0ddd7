package imapserver_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/mailbox"
)

// In a badByteStore, one byte of each message up to the UID last cannot be read.
type badByteStore struct {
	mailstore.Store
	last   imap.UID
	offset int64
}

func (s badByteStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	return s.Store.Page(ctx, box, uids, fields&^mailstore.FieldBody, limit, p)
}

func (s badByteStore) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	body, err := s.Store.Body(ctx, box, uid)
	if err != nil || uid > s.last {
		return body, err
	}
	return badByteBody{body, s.offset}, nil
}

type badByteBody struct {
	mailstore.Body
	offset int64
}

func (b badByteBody) ReadAt(p []byte, off int64) (int, error) {
	if off <= b.offset && b.offset < off+int64(len(p)) {
		return 0, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body"}
	}
	return b.Body.ReadAt(p, off)
}

// selectDamaged returns a function that logs a client in, and selects the INBOX of a badByteStore.
func selectDamaged(h *host, last imap.UID, offset int64) func() *client {
	h.restart(badByteStore{h.store, last, offset})
	addr := h.listen(imapserver.ListenerOptions{})
	return func() *client {
		c := h.login(addr)
		c.ok("EXAMINE INBOX")
		return c
	}
}

// TestFetchOfDamage: however many messages are damaged, the client gets the others, and NO.
func TestFetchOfDamage(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(21, 100_000)
	c := selectDamaged(h, 20, 90_000)()
	for _, items := range []string{"BODY[]", "BODY[HEADER] BODY[1]", "BINARY[1]", "BINARY.SIZE[1]", "BODY[]<89000.2000>"} {
		lines, tagged := c.do("FETCH 1:* (" + items + ")")
		if !strings.HasPrefix(tagged, "NO [CORRUPTION]") || len(lines) == 0 || !strings.HasPrefix(lines[0], "* 21 FETCH") {
			t.Errorf("%s: %d lines, then %s", items, len(lines), tagged)
		}
	}
	c.ok("FETCH 1 (BODY[HEADER] BODY[]<0.1000>)") // these parts are intact
}

// TestFetchOfLateDamage: damage far into a message ends the connection, but only once.
func TestFetchOfLateDamage(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(1, 1_300_000)
	connect := selectDamaged(h, 1, 1_200_000)
	c := connect()
	c.send("a FETCH 1 BODY[]\r\n")
	if lines := c.gone(); len(lines) == 0 || strings.HasPrefix(lines[len(lines)-1], "a ") {
		t.Fatalf("the literal was not cut off after %d lines", len(lines))
	}
	c = connect()
	if lines, tagged := c.do("FETCH 1 BODY[]"); len(lines) > 0 || !strings.HasPrefix(tagged, "NO [CORRUPTION]") {
		t.Errorf("%d lines, then %s", len(lines), tagged)
	}
	c.ok("FETCH 1 BODY[]<0.1100000>")
}

// TestDamageStaysUnread: only the messages that were sent get \Seen, and NO names a damaged one.
func TestDamageStaysUnread(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(2, 100_000)
	c := selectDamaged(h, 1, 90_000)()
	c.ok("SELECT INBOX")
	if _, tagged := c.do("FETCH 1:2 BODY[]"); !strings.HasPrefix(tagged, "NO [CORRUPTION] the message with UID 1 ") {
		t.Errorf("got %s", tagged)
	}
	if lines, _ := c.do("SEARCH UNSEEN"); len(lines) != 1 || strings.TrimSpace(lines[0]) != "* SEARCH 1" {
		t.Errorf("unread: %q", lines)
	}
}

// TestDamageIsRecorded: the node's record has a damaged message until a client has read all of it.
func TestDamageIsRecorded(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.options.Suspects = new(suspects.Set)
	h.deliver(2, 100_000)
	c := selectDamaged(h, 1, 90_000)()
	c.do("FETCH 1:2 BODY[]")
	c.ok("FETCH 1 BODY[]<0.1000>")
	got := h.options.Suspects.DamagedSince(time.Time{})
	if len(got) != 1 || got[0].UID != 1 || got[0].User != "alice" || got[0].Mailbox != mailbox.Inbox {
		t.Errorf("the record has %+v", got)
	}
	c.ok("LOGOUT")
	selectDamaged(h, 0, 0)().ok("FETCH 1 BODY[]")
	if got := h.options.Suspects.DamagedSince(time.Time{}); len(got) > 0 {
		t.Errorf("after the repair, the record has %+v", got)
	}
}
