package imapserver_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// A meteredStore counts the lists of whole accounts, the pages with headers, the bodies that were opened
// and closed, and the octets that are read from them.
type meteredStore struct {
	*sqlite.Store
	lists, headerPages, opened, closed, octets atomic.Int64

	withoutHeaders atomic.Bool // pages lack headers, as for blobs in older stores
}

func (h *host) metered() *meteredStore {
	s := &meteredStore{Store: h.store.(*sqlite.Store)}
	h.restart(s)
	return s
}

func (s *meteredStore) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	s.lists.Add(1)
	return s.Store.List(ctx, account)
}

func (s *meteredStore) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	body, err := s.Store.Body(ctx, box, uid)
	s.opened.Add(1)
	return meteredBody{body, s}, err
}

func (s *meteredStore) Page(
	ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page,
) error {
	if fields&mailstore.FieldHeader != 0 {
		s.headerPages.Add(1)
	}
	if s.withoutHeaders.Load() {
		fields &^= mailstore.FieldHeader
	}
	return s.Store.Page(ctx, box, uids, fields, limit, p)
}

type meteredBody struct {
	mailstore.Body
	store *meteredStore
}

func (b meteredBody) ReadAt(p []byte, offset int64) (int, error) {
	b.store.octets.Add(int64(len(p)))
	return b.Body.ReadAt(p, offset)
}

func (b meteredBody) Close() error {
	b.store.closed.Add(1)
	return b.Body.Close()
}

// TestSearchOfHeaders: only a key for the body opens messages, if the store has the headers.
func TestSearchOfHeaders(t *testing.T) {
	t.Parallel()
	for _, withoutHeaders := range []bool{false, true} {
		h := newHost(t, imapserver.DefaultSettings())
		store := h.metered()
		store.withoutHeaders.Store(withoutHeaders)
		c := h.login(h.listen(imapserver.ListenerOptions{}))
		for n, lines := range []int{0, 1, 1000, 100_000} {
			h.deliverText(fmt.Sprintf("X-Parity: %d\r\n\r\n", n%2) + strings.Repeat("X-Parity: 0\r\n", lines))
		}
		c.ok("SELECT INBOX")
		for keys, want := range map[string]string{
			"HEADER X-Parity 1":             "* SEARCH 2 4",
			"NOT HEADER X-Parity 1":         "* SEARCH 1 3",
			"HEADER X-Parity 0 BODY Parity": "* SEARCH 3",
			"OR HEADER X-Parity 1 BODY 0":   "* SEARCH 2 3 4",
		} {
			store.opened.Store(0)
			if got := strings.TrimSpace(c.ok("SEARCH " + keys)[0]); got != want {
				t.Errorf("%s: got %q, want %q", keys, got, want)
			}
			if opened := store.opened.Load(); opened > 0 && !withoutHeaders && !strings.Contains(keys, "BODY") {
				t.Errorf("%s: %d messages were opened", keys, opened)
			}
		}
	}
}

// TestListOfHeaders compares each answer with that for a FETCH which needs whole messages. The first list
// opens no message if the store has the headers, and the second reads nothing, but has the latest flags.
func TestListOfHeaders(t *testing.T) {
	t.Parallel()
	for _, withoutHeaders := range []bool{false, true} {
		h := newHost(t, imapserver.DefaultSettings())
		store := h.metered()
		store.withoutHeaders.Store(withoutHeaders)
		c := h.login(h.listen(imapserver.ListenerOptions{}))
		for n, lines := range []int{0, 1, 1000, 100_000} {
			h.deliverText(fmt.Sprintf("Subject: %d\r\nTo: a,\r\n b\r\n\r\n", n) + strings.Repeat("A line.\r\n", lines))
		}
		c.ok("SELECT INBOX")
		for i, items := range []string{
			"BODY.PEEK[HEADER]",
			"ENVELOPE BODY.PEEK[HEADER]<3.9>",
			"INTERNALDATE RFC822.SIZE BODYSTRUCTURE PREVIEW BODY.PEEK[HEADER.FIELDS (to cc)]",
			"EMAILID RFC822.HEADER BODY.PEEK[HEADER.FIELDS.NOT (To)]",
		} {
			for _, again := range []bool{false, true} {
				c.ok(fmt.Sprintf("STORE 2 FLAGS (k%d%t)", i, again))
				want := strings.Join(c.ok("FETCH 1:* (FLAGS "+items+" BODY.PEEK[9])"), "")
				want = strings.ReplaceAll(want, " BODY[9] NIL", "")
				store.headerPages.Store(0)
				store.opened.Store(0)
				if got := strings.Join(c.ok("FETCH 1:* (FLAGS "+items+")"), ""); got != want {
					t.Errorf("%s: got %q, want %q", items, got, want)
				}
				pages, opened := store.headerPages.Load(), store.opened.Load()
				if again && pages+opened > 0 || !withoutHeaders && opened > 0 {
					t.Errorf("%s, again %t: %d pages were read, and %d messages opened", items, again, pages, opened)
				}
			}
		}
		c.ok(`STORE 2 +FLAGS (\Deleted)`)
		c.ok("EXPUNGE")
		if got := strings.Join(c.ok("UID FETCH 1:* (FLAGS BODY.PEEK[HEADER])"), ""); strings.Contains(got, "Subject: 1") {
			t.Errorf("an expunged message is listed: %q", got)
		}
	}
}

// TestPartialDownload: the message is opened once, and closed after its last octets or with the server.
func TestPartialDownload(t *testing.T) {
	t.Parallel()
	const length = 64 << 10
	h := newHost(t, imapserver.DefaultSettings())
	store := h.metered()
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	var text strings.Builder
	for n := range 50_000 {
		fmt.Fprintf(&text, "%d,", n)
	}
	h.deliverText("Subject: s\r\n\r\n" + text.String())
	c.ok("EXAMINE INBOX")
	for at := 0; at < text.Len(); at += length {
		got := strings.Join(c.ok(fmt.Sprintf("FETCH 1 BODY.PEEK[TEXT]<%d.%d>", at, length)), "")
		if !strings.Contains(got, text.String()[at:min(at+length, text.Len())]) {
			t.Fatalf("the octets at %d are wrong", at)
		}
	}
	if opened, closed := store.opened.Load(), store.closed.Load(); opened != 1 || closed != 1 {
		t.Errorf("a whole download: opened %d times, closed %d times", opened, closed)
	}
	c.ok(fmt.Sprintf("FETCH 1 BODY.PEEK[TEXT]<0.%d>", length))
	h.restart(store)
	if opened, closed := store.opened.Load(), store.closed.Load(); opened != 2 || closed != 2 {
		t.Errorf("an abandoned download: opened %d times, closed %d times", opened, closed)
	}
}

// TestBinaryInPieces: the pieces are right for each message, and the body is not read again for each.
func TestBinaryInPieces(t *testing.T) {
	t.Parallel()
	const size, piece = 2 << 20, 64 << 10
	h := newHost(t, imapserver.DefaultSettings())
	store := h.metered()
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	for n := 1; n <= 2; n++ {
		text := make([]byte, size)
		for i := range text {
			text[i] = 'a' + byte(rand.IntN(26))
		}
		encoded := base64.StdEncoding.EncodeToString(text)
		if n == 2 { // the same length, but other offsets
			encoded = "!!!!" + encoded[:len(encoded)-4]
		}
		h.deliverText("Content-Transfer-Encoding: base64\r\n\r\n" + encoded)
		c.ok("EXAMINE INBOX")
		store.octets.Store(0)
		for at := 0; at+piece < size; at += piece {
			got := strings.Join(c.ok(fmt.Sprintf("FETCH %d BINARY.PEEK[1]<%d.%d>", n, at, piece)), "")
			if !strings.Contains(got, string(text[at:at+piece])) {
				t.Fatalf("message %d: the piece at %d is wrong", n, at)
			}
		}
		if read := store.octets.Load(); read < size || read > 5*size {
			t.Errorf("%d octets were read for a part of %d", read, size)
		}
	}
}

// TestListOfSomeNames compares the answers with those for the same pattern twice, which come from the list
// of all mailboxes.
func TestListOfSomeNames(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	store := h.metered()
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	for _, command := range []string{"CREATE a", "CREATE a/x", "CREATE a/y", "CREATE a0", "CREATE a.", "CREATE b/c/e", "CREATE b/c0", "CREATE b/c.", "CREATE b/c/d", "CREATE INBOX/e",
		"SUBSCRIBE a/y", "SUBSCRIBE gone/below", "SUBSCRIBE a0"} {
		c.ok(command)
	}
	const names = "a a/ a/x a/y a0 b b/c inbox inbox/e gone gone/below none"
	const patterns = "% a% i% /% a/% a/* a/x% a0/% b/% b/* b/%/d b/c/% inbox/% gone/% none/*"
	for name := range strings.FieldsSeq(names + " " + patterns) {
		for _, form := range []string{
			`LIST "" (%s)`,
			`LIST (SUBSCRIBED RECURSIVEMATCH) "" (%s)`,
			`LIST "" (%s) RETURN (SUBSCRIBED CHILDREN STATUS (UIDNEXT))`,
		} {
			want := c.ok(fmt.Sprintf(form, name+" "+name))
			store.lists.Store(0)
			command := fmt.Sprintf(form, name)
			if got := c.ok(command); !slices.Equal(got, want) || store.lists.Load() > 0 {
				t.Errorf("%s: got %q after %d whole lists, want %q", command, got, store.lists.Load(), want)
			}
		}
	}
}
