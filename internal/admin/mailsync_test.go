package admin

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// TestMailSync changes the flags of one message of an earlier import and removes another one,
// through a Service and through its Client. The third message must stay the same.
func TestMailSync(t *testing.T) {
	s := newService(t)
	for name, c := range map[string]*Service{"service": s, "client": dial(t, NewHandler(s)).Service} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			if _, err := c.Do(ctx, NewUser{Name: name}); err != nil {
				t.Fatal(err)
			}
			store, err := c.Mail(ctx, name)
			if err != nil {
				t.Fatal(err)
			}

			box, err := store.CreateFor(ctx, "Gesendet", []imap.MailboxAttr{imap.MailboxAttrSent})
			if err != nil || len(box.SpecialUse) != 1 || box.SpecialUse[0] != imap.MailboxAttrSent {
				t.Fatalf("%+v %v", box, err)
			}
			_, err = store.CreateFor(ctx, "Sent", []imap.MailboxAttr{imap.MailboxAttrSent})
			wantKind(t, err, mailbox.Cannot)
			uids, err := store.Append(ctx, box.ID, messages("1", "2", "3"))
			if err != nil {
				t.Fatal(err)
			}
			// Until now, all three messages have the flags \Seen and Work.
			err = store.ChangeFlags(ctx, box.ID, imap.UIDSetNum(uids[0], 99), mailbox.NewFlags(imap.FlagFlagged, "Home"), mailbox.NewFlags(imap.FlagSeen, "work"))
			if err != nil {
				t.Error(err)
			}
			if err := store.Remove(ctx, box.ID, imap.UIDSetNum(uids[1], 99)); err != nil {
				t.Error(err)
			}
			var rows []transfer.Row
			for row, err := range store.Rows(ctx, box.ID, 1) {
				if err != nil {
					t.Fatal(err)
				}
				rows = append(rows, row)
			}
			if len(rows) != 2 || rows[0].Flags != mailbox.NewFlags(imap.FlagFlagged, "Home") || rows[1].UID != uids[2] || rows[1].Flags != mailbox.NewFlags(imap.FlagSeen, "Work") {
				t.Errorf("%+v", rows)
			}
			wantKind(t, store.Remove(ctx, mailbox.NewID(), imap.UIDSetNum(1)), mailbox.NonExistent)
		})
	}
}
