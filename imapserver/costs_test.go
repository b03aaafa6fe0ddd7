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

// A meteredStore counts the lists of whole accounts, and the octets that are read from bodies.
type meteredStore struct {
	*sqlite.Store
	lists, octets atomic.Int64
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
	return meteredBody{body, &s.octets}, err
}

type meteredBody struct {
	mailstore.Body
	octets *atomic.Int64
}

func (b meteredBody) ReadAt(p []byte, offset int64) (int, error) {
	b.octets.Add(int64(len(p)))
	return b.Body.ReadAt(p, offset)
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

// TestListOfOneName compares the answers with those for the same name twice, which come from the list of
// all mailboxes.
func TestListOfOneName(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	store := h.metered()
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	for _, command := range []string{"CREATE a", "CREATE a/x", "CREATE a/y", "CREATE a0", "CREATE b/c/d", "CREATE INBOX/e",
		"SUBSCRIBE a/y", "SUBSCRIBE gone/below", "SUBSCRIBE a0"} {
		c.ok(command)
	}
	for _, name := range strings.Fields("a a/ a/x a/y a0 b b/c inbox inbox/e gone gone/below none") {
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
