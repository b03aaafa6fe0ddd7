package console

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// work works on the mail of ada.
func (s *site) work(t *testing.T, w admin.MailWork) {
	t.Helper()
	w.User = ada
	err := s.o.Mail.WorkOnMail(t.Context(), w, func(r admin.MailReport) {
		if r.Error != "" {
			t.Error(r.Error)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// deleteMail delivers messages with these subjects to ada, and empties her INBOX.
func (s *site) deleteMail(t *testing.T, subjects ...string) {
	t.Helper()
	for _, subject := range subjects {
		s.deliver(t, ada, "Subject: "+subject+"\n\nText.\n")
	}
	s.work(t, admin.MailWork{Do: admin.MailExpunge, Mailbox: "INBOX", Keys: "ALL"})
}

// file moves messages of ada as a client without MOVE does, which leaves deleted copies.
func (s *site) file(t *testing.T, from, keys, to string) {
	t.Helper()
	s.work(t, admin.MailWork{Do: admin.MailCopy, Mailbox: from, Keys: keys, To: to, Create: true})
	s.work(t, admin.MailWork{Do: admin.MailExpunge, Mailbox: from, Keys: keys})
}

// hasMail checks the number of messages in all mailboxes of ada.
func (s *site) hasMail(t *testing.T, want map[string]int) {
	t.Helper()
	got := make(map[string]int)
	err := s.o.Mail.WorkOnMail(t.Context(), admin.MailWork{Do: admin.MailSearch, User: ada, Keys: "ALL"}, func(r admin.MailReport) {
		if r.Count > 0 {
			got[r.Mailbox] += r.Count
		}
	})
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("the account has %v (%v), want %v", got, err, want)
	}
}

// TestOnlyLostMailIsListed: a copy in any folder counts, unless it has \Deleted.
func TestOnlyLostMailIsListed(t *testing.T) {
	s, b := newKeepingSite(t)
	for _, folder := range []string{"Work", "Trash", "Marked"} {
		s.deliver(t, ada, "Subject: for "+folder+"\n\nText.\n")
		s.file(t, "INBOX", "ALL", folder)
	}
	s.work(t, admin.MailWork{Do: admin.MailFlag, Mailbox: "Marked", Keys: "ALL", Add: []string{"Deleted"}})
	s.deleteMail(t, "twice", "twice")

	b.get(deletedPath(ada)).sees("INBOX 2", "3 duplicates").misses("for Work", "for Trash").checkForms()
	b.press("Restore all").sees("Restored: 2 messages, to INBOX.", "No mail is lost")
	b.get(deletedPath(ada)+"&copies=yes&search=work").sees("for Work", "still in Work").press("Restore all 1 found")
	s.hasMail(t, map[string]int{"INBOX": 3, "Work": 1, "Trash": 1, "Marked": 1})
}

func TestLostMailReturnsToItsLastPlace(t *testing.T) {
	s, b := newKeepingSite(t)
	s.deliver(t, ada, "Subject: a\n\nText.\n")
	s.file(t, "INBOX", "ALL", "Work")
	s.work(t, admin.MailWork{Do: admin.MailExpunge, Mailbox: "Work", Keys: "ALL"})
	b.get(deletedPath(ada)).misses("INBOX")
	for range 2 {
		s.work(t, admin.MailWork{Do: admin.MailRestore, Keys: "ALL", Lost: true})
		s.hasMail(t, map[string]int{"Work": 1})
	}
}

func TestRestoreNamesTheQuota(t *testing.T) {
	s, b := newKeepingSite(t)
	s.deleteMail(t, "a", "b", "c", "c")
	s.deliver(t, ada, "Subject: d\n\nText.\n")
	limits := &mailbox.QuotaLimits{Storage: -1, Messages: 3}
	const need = "The others could not be restored. They need room for 63 B and 3 messages."
	const room = " is any size and 3 messages, with 21 B and 1 message in use."

	carryOut(t, s, admin.SetQuota{User: ada, Limits: limits})
	b.get(deletedPath(ada)).press("Restore all").sees(need, "The quota"+room)

	carryOut(t, s, admin.SetQuota{User: ada})
	if err := s.store.SetSharedQuota(t.Context(), "@example.org", mailbox.SharedQuotaChange{Limits: limits}); err != nil {
		t.Fatal(err)
	}
	b.press("Restore all").sees(need, "The shared quota @example.org"+room).misses("The quota is")
}

func TestRestoredFolderIsNotShared(t *testing.T) {
	s, b := newKeepingSite(t)
	s.deliver(t, ada, "Subject: a\n\nText.\n")
	s.work(t, admin.MailWork{Do: admin.MailCopy, Mailbox: "INBOX", Keys: "ALL", To: "Team", Create: true})
	u, err := s.store.User(t.Context(), ada)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.store.Delete(t.Context(), u.Account, "Team"); err != nil {
		t.Fatal(err)
	}
	b.get(deletedPath(ada)).sees("without 1 duplicate").misses("Restore the folder")
	b.get(deletedPath(ada)+"&copies=yes").press("Restore the folder").sees("Restored: 1 message, to Team.", "share it again")
}

// TestRestoreIntoSharedNamesake: the mail of a deleted folder does not go to a shared one with its name. That
// of the shared folder itself does.
func TestRestoreIntoSharedNamesake(t *testing.T) {
	s, b := newKeepingSite(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s.deliver(t, ada, "Subject: private\n\nText.\n")
	s.work(t, admin.MailWork{Do: admin.MailMove, Mailbox: "INBOX", Keys: "ALL", To: "Team", Create: true})
	u, err := s.store.User(t.Context(), ada)
	must(err)
	must(s.store.Delete(t.Context(), u.Account, "Team"))
	s.deliver(t, ada, "Subject: public\n\nText.\n")
	s.work(t, admin.MailWork{Do: admin.MailMove, Mailbox: "INBOX", Keys: "ALL", To: "Team", Create: true})
	s.work(t, admin.MailWork{Do: admin.MailExpunge, Mailbox: "Team", Keys: "ALL"})
	team, err := s.store.Lookup(t.Context(), u.Account, "Team")
	must(err)
	anyone := mailbox.Grantee{Group: mailbox.Anyone}
	must(s.store.ChangeRights(t.Context(), mailbox.RightsChange{Mailbox: team.ID, Owner: u.Account, To: anyone, Add: mailbox.RightRead}))

	b.get(deletedPath(ada)).press("Restore the folder").sees("Restored: 0 messages.", "is shared", "--to")
	s.work(t, admin.MailWork{Do: admin.MailRestore, Keys: "SUBJECT public"})
	s.work(t, admin.MailWork{Do: admin.MailRestore, Keys: "SUBJECT private", To: "Team"})
	team, err = s.store.Lookup(t.Context(), u.Account, "Team")
	if err != nil || team.Counts.Messages != 2 {
		t.Errorf("%d messages, %v", team.Counts.Messages, err)
	}
}

// TestRestoreOfEmptiedNamesake: nor does mail that was expunged before its folder was deleted.
func TestRestoreOfEmptiedNamesake(t *testing.T) {
	s, _ := newKeepingSite(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s.deliver(t, ada, "Subject: private\n\nText.\n")
	s.work(t, admin.MailWork{Do: admin.MailMove, Mailbox: "INBOX", Keys: "ALL", To: "Team", Create: true})
	s.work(t, admin.MailWork{Do: admin.MailExpunge, Mailbox: "Team", Keys: "ALL"})
	u, err := s.store.User(t.Context(), ada)
	must(err)
	must(s.store.Delete(t.Context(), u.Account, "Team"))
	s.deliver(t, ada, "Subject: public\n\nText.\n")
	s.work(t, admin.MailWork{Do: admin.MailMove, Mailbox: "INBOX", Keys: "ALL", To: "Team", Create: true})
	team, err := s.store.Lookup(t.Context(), u.Account, "Team")
	must(err)
	anyone := mailbox.Grantee{Group: mailbox.Anyone}
	must(s.store.ChangeRights(t.Context(), mailbox.RightsChange{Mailbox: team.ID, Owner: u.Account, To: anyone, Add: mailbox.RightRead}))

	refused := false
	work := admin.MailWork{Do: admin.MailRestore, User: ada, Keys: "ALL"}
	must(s.o.Mail.WorkOnMail(t.Context(), work, func(x admin.MailReport) { refused = refused || x.NameShared }))
	team, err = s.store.Lookup(t.Context(), u.Account, "Team")
	if err != nil || team.Counts.Messages != 1 || !refused {
		t.Errorf("%d messages, refused: %v, %v", team.Counts.Messages, refused, err)
	}
}

// TestFolderDeletedTwice: each deletion keeps its own subfolders, whichever the client has deleted first.
func TestFolderDeletedTwice(t *testing.T) {
	for name, seconds := range map[string][4]int64{ // of the deletions of Tax, Tax, Tax/2025 and Tax/2026
		"subfolders first":   {100, 110, 99, 109},
		"subfolders last":    {100, 110, 101, 111},
		"in one second":      {100, 100, 100, 100},
		"the last one later": {100, 110, 100, 102},
	} {
		deleted := func(number byte, name string, second int64) mailstore.Info {
			return mailstore.Info{ID: mailbox.ID{number}, Number: int64(number), Name: name, Deleted: time.Unix(second, 0)}
		}
		var got []string
		for _, row := range foldersOf([]mailstore.Info{
			deleted(1, "Tax", seconds[0]),
			deleted(3, "Tax", seconds[1]),
			deleted(2, "Tax/2025", seconds[2]),
			deleted(4, "Tax/2026", seconds[3]),
			deleted(5, "Tax/2026/May", seconds[3]),
			deleted(6, "Taxi", 110),
		}) {
			text := row.Name
			for _, id := range row.IDs {
				text += fmt.Sprint(" ", id[0])
			}
			got = append(got, text)
		}
		if want := []string{"Tax 1 2", "Tax 3 4 5", "Taxi 6"}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// TestSubfolderOfNewFolder: it does not belong to the deleted folder that had the name before.
func TestSubfolderOfNewFolder(t *testing.T) {
	deleted := time.Unix(100, 0)
	rows := foldersOf([]mailstore.Info{
		{Number: 1, Successor: 3, Name: "Tax", Deleted: deleted},
		{Number: 2, Name: "Tax/2025", Deleted: deleted},
		{Number: 4, Name: "Tax/2026", Deleted: deleted},
	})
	if len(rows) != 2 || len(rows[0].IDs) != 2 || rows[1].Name != "Tax/2026" {
		t.Errorf("got %+v", rows)
	}
}

// deletedPath returns the path of the page with a user's deleted mail.
func deletedPath(user string) string { return "/deleted?" + url.Values{"name": {user}}.Encode() }
