package imapserver_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// A rowCounter counts the rows that the server reads, other than through the tracker.
type rowCounter struct {
	mailstore.Store
	rows, sifted atomic.Int64
}

func (s *rowCounter) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	err := s.Store.Page(ctx, box, uids, fields, limit, p)
	s.rows.Add(int64(len(p.Rows)))
	if p.Only != (mailstore.Filter{}) {
		s.sifted.Add(1)
	}
	return err
}

// TestSift: in a large mailbox, searches with few matches read few messages, and all searches find
// the same messages as with keys that give no filter.
func TestSift(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	inbox, err := h.store.Lookup(t.Context(), h.user.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	draft, err := h.store.Receive(t.Context(), strings.NewReader("Date: 1 Jan 2001 10:00 +0000\r\n\r\nx\r\n"), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer draft.Discard()
	list := make([]mailstore.Incoming, 6000)
	for i := range list { // hourly from 2020 on, in the most distant time zones
		at := time.Date(2020, 1, 1, i, 0, 0, 0, time.UTC).In(time.FixedZone("", (i%3-1)*24*3600))
		list[i] = mailstore.Incoming{Draft: draft, Received: at, Flags: mailbox.NewFlags(imap.FlagSeen)}
	}
	list[3000].Received = time.Now().Add(-time.Hour)
	if list[5000].Draft, err = h.store.Receive(t.Context(), strings.NewReader("Date: 2 Feb 2002 23:59 -2300\r\n\r\n"), 1<<20); err != nil {
		t.Fatal(err)
	}
	defer list[5000].Draft.Discard()
	if _, err := h.store.Append(t.Context(), inbox.ID, list); err != nil {
		t.Fatal(err)
	}
	if err := h.store.(*sqlite.Store).Maintain(t.Context()); err != nil { // the store applies filters to bundles
		t.Fatal(err)
	}
	store := &rowCounter{Store: h.store}
	counted := &host{t: t, log: h.log, store: h.store, user: h.user, options: h.options}
	bob, err := h.store.AddUser(t.Context(), mailbox.User{Name: "bob"}, nil)
	if err == nil {
		err = h.store.ChangeRights(t.Context(), mailbox.RightsChange{Mailbox: inbox.ID, Owner: h.user.Account, To: mailbox.Grantee{User: bob.Account}, Add: mailbox.AllRights})
	}
	counted.options.Store, counted.options.Sharing = store, sharing.Watch(h.store, zerolog.Nop())
	defer counted.options.Sharing.Close()
	if err := errors.Join(err, counted.options.Sharing.Refresh(t.Context())); err != nil {
		t.Fatal(err)
	}
	if counted.server, err = imapserver.New(counted.options); err != nil {
		t.Fatal(err)
	}
	defer counted.shutdown()
	addr := counted.listen(imapserver.ListenerOptions{})
	c := counted.login(addr)
	c.ok("SELECT INBOX (CONDSTORE)")
	if c.ok("EXPUNGE"); store.sifted.Load() > 0 {
		t.Error("EXPUNGE has asked the store, although no message is deleted")
	}
	c.ok(`STORE 7,4000,6000 FLAGS.SILENT (\Deleted Work)`)
	for keys, few := range map[string]bool{
		"UNSEEN": true, "DELETED 8:*": true, "NEW": true, "MODSEQ 3": true, "YOUNGER 7200": true, "OLDER 7200 UNSEEN": true,
		"SINCE 5-Sep-2020": true, "ON 1-Mar-2020": true, "BEFORE 3-Jan-2020": true, "SENTBEFORE 1-Jan-2002 UNSEEN": true, "SENTON 2-Feb-2002": true,
		"SEEN": false, "UNDELETED": false, "SINCE 3-Jan-2020": false, "NOT SINCE 3-Jan-2020": false, "UNKEYWORD Work": false, "SENTON 1-Jan-2001": false,
	} {
		want := c.ok(fmt.Sprintf("SEARCH OR (%s) (%[1]s)", keys))
		rows, sifted := store.rows.Load(), store.sifted.Load()
		if got := c.ok("SEARCH " + keys); !slices.Equal(got, want) || got[0] == "* SEARCH" {
			t.Errorf("%s: %.80q, want %.80q", keys, got, want)
		}
		if rows = store.rows.Load() - rows; few && (rows > 600 || store.sifted.Load() == sifted) {
			t.Errorf("%s: %d rows were read", keys, rows)
		}
	}
	if got, want := c.ok("EXPUNGE"), []string{"* 6000 EXPUNGE", "* 4000 EXPUNGE", "* 7 EXPUNGE"}; len(got) < 3 || !slices.Equal(got[:3], want) {
		t.Errorf("got %q, want %q", got, want)
	}

	// A guest with a private \Seen has read none of the messages that the owner has read.
	if err := h.store.SetPrivateSeen(t.Context(), inbox.ID, true); err != nil {
		t.Fatal(err)
	}
	guest := counted.greeted(addr)
	guest.ok("LOGIN bob secret")
	guest.ok(`SELECT "Other Users/alice/INBOX"`)
	if got := guest.ok("SEARCH RETURN (COUNT) UNSEEN"); len(got) != 1 || !strings.HasSuffix(got[0], " COUNT 5997") {
		t.Errorf("the guest has got %q", got)
	}
}
