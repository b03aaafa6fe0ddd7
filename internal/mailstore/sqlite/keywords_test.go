package sqlite

import (
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestLongKeywordStays stores a keyword that exceeds the limit, as earlier versions did. Clients
// must see the keyword, and be able to remove it. They must also be able to change other flags of
// its message, and to move the message. Only copies of the message must be refused.
func TestLongKeywordStays(t *testing.T) {
	t.Parallel()
	o := Options{Dir: dirWithSchema(t), KeywordLength: 100_000, KeywordSize: 100_000}
	s, a, inbox := populated(t, o)
	long := strings.Repeat("k", 60_000)
	uid := add(t, s, inbox, mail(1, 300), imap.Flag(long))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, Options{Dir: o.Dir})
	to, err := s.Create(t.Context(), a, "to", nil)
	if err != nil {
		t.Fatal(err)
	}
	flags := func(box mailbox.ID, uid imap.UID) mailbox.Flags {
		t.Helper()
		var p mailstore.Page
		if err := s.Page(t.Context(), box, imap.UIDSetNum(uid), mailstore.FieldFlags, 1, &p); err != nil || len(p.Rows) != 1 {
			t.Fatalf("%d rows, %v", len(p.Rows), err)
		}
		return p.Rows[0].Flags
	}
	update := func(box mailbox.ID, uid imap.UID, op imap.StoreFlagsOp, f ...imap.Flag) {
		t.Helper()
		if _, err := s.UpdateFlags(t.Context(), box, imap.UIDSetNum(uid), mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags(f...)}); err != nil {
			t.Fatal(err)
		}
	}
	update(inbox, uid, imap.StoreFlagsAdd, imap.FlagSeen)
	if got := flags(inbox, uid); got != mailbox.NewFlags(imap.FlagSeen, imap.Flag(long)) {
		t.Errorf("flags of %d bytes", len(got.Keywords))
	}
	if _, err := s.Copy(t.Context(), inbox, to.ID, imap.UIDSetNum(uid)); mailbox.KindOf(err) != mailbox.Limit {
		t.Errorf("copy: %v", err)
	}
	if _, err := s.Move(t.Context(), inbox, to.ID, imap.UIDSetNum(uid)); err != nil {
		t.Fatal(err)
	}
	if got := flags(to.ID, 1); got.Keywords != long {
		t.Errorf("moved: flags of %d bytes", len(got.Keywords))
	}
	update(to.ID, 1, imap.StoreFlagsDel, imap.Flag(long))
	if got := flags(to.ID, 1); got != mailbox.NewFlags(imap.FlagSeen) {
		t.Errorf("removed: %d bytes", len(got.Keywords))
	}
}
