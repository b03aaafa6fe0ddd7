package admin

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// TestRestoreAcrossMailboxes: a message returns once, to its best place, unless its user can still find it.
// Bin has the use \Trash, and Spam the use \Junk.
func TestRestoreAcrossMailboxes(t *testing.T) {
	for _, c := range []struct {
		expunged, present, marked string // mailboxes with a copy; a marked one has \Deleted
		only                      string // MailWork.Mailbox
		apart                     bool   // without MailWork.AcrossMailboxes
		restored, foundIn         string
	}{
		{expunged: "Work", restored: "Work"},
		{expunged: "Bin Spam Work", restored: "Work"},
		{expunged: "Archive Junk Trash", restored: "Archive"},
		{expunged: "Bin Spam Trash", restored: "Spam"},
		{expunged: "Bin Junk Trash", restored: "Junk"},
		{expunged: "Work", present: "Bin Bin/Old Junk Spam Trash Trash/Old", restored: "Work"},
		{expunged: "Work", present: "Archive", foundIn: "Archive"},
		{expunged: "Work", present: "Binders", foundIn: "Binders"},
		{expunged: "Bin Work", only: "Bin", restored: "Bin"},
		{expunged: "Bin Work", present: "Archive", apart: true, restored: "Bin Work"},
		{expunged: "Work", marked: "Archive", restored: "Work"},
	} {
		ctx := t.Context()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		store, err := emptystore.Open(t, sqlite.Options{DeletedRetention: time.Hour})
		must(err)
		defer store.Close()
		u, err := store.AddUser(ctx, mailbox.User{Name: "ann"}, nil)
		must(err)
		first := imap.UIDSetNum(1)
		s := &Service{Store: store, ParseKeys: func(string, mailstore.Mail) (MailQuery, error) {
			return func(context.Context, mailstore.Info) (imap.UIDSet, error) { return uidsFrom(1), nil }, nil
		}}
		s.deliver(t, "one")
		inbox, err := store.Lookup(ctx, u.Account, mailbox.Inbox)
		must(err)
		uses := map[string][]imap.MailboxAttr{"Bin": {imap.MailboxAttrTrash}, "Spam": {imap.MailboxAttrJunk}}
		copyTo := func(name string) mailbox.ID {
			box, err := store.Create(ctx, u.Account, name, uses[name])
			must(err)
			must(errorOf(store.Copy(ctx, inbox.ID, box.ID, first)))
			return box.ID
		}
		mark := func(box mailbox.ID) {
			must(mailIn(store).ChangeFlags(ctx, box, first, mailbox.Flags{System: mailbox.Deleted}, mailbox.Flags{}))
		}
		for name := range strings.FieldsSeq(c.expunged) {
			must(errorOf(expunge(ctx, store, copyTo(name), first)))
		}
		for name := range strings.FieldsSeq(c.present) {
			copyTo(name)
		}
		for name := range strings.FieldsSeq(c.marked) {
			mark(copyTo(name))
		}
		mark(inbox.ID) // so that the original does not count

		var restored, foundIn []string
		work := MailWork{Do: MailRestore, Mailbox: c.only, SkipDuplicates: true, AcrossMailboxes: !c.apart}
		must(s.WorkOnMail(ctx, work, func(r MailReport) {
			if r.Error != "" || (len(r.Elsewhere) > 0) != (len(r.FoundIn) > 0) {
				t.Errorf("%+v: got %+v", c, r)
			}
			restored = append(restored, slices.Repeat([]string{r.Mailbox}, r.Count)...)
			foundIn = append(foundIn, r.FoundIn...)
		}))
		slices.Sort(restored)
		if strings.Join(restored, " ") != c.restored || strings.Join(foundIn, " ") != c.foundIn {
			t.Errorf("%+v: restored to %q, found in %q", c, restored, foundIn)
		}
	}
}

// TestLastPlacePrecedes: the time of deletion decides only among mailboxes with the same role.
func TestLastPlacePrecedes(t *testing.T) {
	best := []deletedCopy{
		{role: roleOrdinary, deleted: time.Unix(2, 0)},
		{role: roleOrdinary, deleted: time.Unix(1, 0)},
		{role: roleJunk, deleted: time.Unix(3, 0)},
		{role: roleTrash, deleted: time.Unix(4, 0)},
	}
	for i, a := range best {
		for j, b := range best {
			if a.precedes(b) != (i < j) {
				t.Errorf("copy %d precedes copy %d: %t", i, j, a.precedes(b))
			}
		}
	}
}
