package sharded

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestMoveKept: deleted messages move with their account, also if they change during the move.
func TestMoveKept(t *testing.T) {
	list := shards(t, 2)
	for i := range list {
		list[i].Postgres.DeletedRetention = time.Hour
		list[i].Postgres.BodyGrace = time.Nanosecond
	}
	s := open(t, Options{Shards: list})
	accounts, boxes := spread(t, s, "a")
	account, inbox := accounts[0], boxes[0]
	old, err := s.Create(t.Context(), account, "Old", nil)
	if err != nil {
		t.Fatal(err)
	}
	sizes := []int{100, 300_000, 100, 100, 100}
	for n, size := range sizes {
		for _, box := range []mailbox.ID{inbox, old.ID} {
			if _, err := add(t.Context(), s, box, n, size); err != nil {
				t.Fatal(err)
			}
		}
	}
	expunge := func(uids imap.UIDSet) {
		t.Helper()
		if _, err := s.UpdateFlags(t.Context(), inbox, uids, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Expunge(mailstore.WithActor(t.Context(), "ada"), inbox, uids); err != nil {
			t.Fatal(err)
		}
	}
	kept := func() (boxes []mailstore.Info, texts string) {
		t.Helper()
		boxes, err := s.KeptMailboxes(t.Context(), account)
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range boxes {
			var p mailstore.Page
			if err := s.KeptPage(t.Context(), k.ID, imap.UIDSet{{Start: 1, Stop: 1000}}, mailstore.FieldDeletedBy, 1000, &p); err != nil {
				t.Fatal(err)
			}
			for _, r := range p.Rows {
				b, err := s.KeptBody(t.Context(), k.ID, r.UID)
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
				b.Close()
				n := int(r.UID) - 1
				texts += fmt.Sprint(k.Name, " ", r.UID, " ", r.DeletedBy, " ", err == nil && bytes.Equal(got, mail(n, sizes[n])), "\n")
			}
		}
		return boxes, texts
	}
	expunge(imap.UIDSetNum(1, 2))
	s.interrupt = func(step string) error {
		if step != "copied" {
			return nil
		}
		s.interrupt = nil
		boxes, _ := kept()
		if _, err := s.RestoreKept(t.Context(), boxes[0].ID, inbox, imap.UIDSetNum(1)); err != nil {
			t.Error(err)
		}
		expunge(imap.UIDSetNum(3))
		return s.Delete(mailstore.WithActor(t.Context(), "bob"), account, "Old")
	}
	moved(t, s, account, "b")
	after, texts := kept()
	want := "INBOX 2 ada true\nINBOX 3 ada true\nOld 1 bob true\nOld 2 bob true\nOld 3 bob true\nOld 4 bob true\nOld 5 bob true\n"
	if texts != want {
		t.Errorf("after the move:\n%swant:\n%s", texts, want)
	}
	maintain(t, s)
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
	if left := rows(t, list[0].Postgres.URL); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if c, err := s.RestoreKept(t.Context(), after[0].ID, inbox, imap.UIDSetNum(2)); err != nil || len(c.Dest) != 1 {
		t.Errorf("restored: %+v, %v", c, err)
	}
}
