package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// TestRestore: users restore their deleted messages, and administrators those of others.
func TestRestore(t *testing.T) {
	store, err := emptystore.Open(t, sqlite.Options{DeletedRetention: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	s := newSiteOn(t, store, nil)
	for _, subject := range []string{"one", "two", "three"} {
		s.deliver(t, ada, "Subject: "+subject+"\n\nText.\n")
	}
	guest := mailstore.WithActor(t.Context(), "guest@example.org from 192.0.2.99 (Mail 3)")
	if err := s.o.Mail.WorkOnMail(guest, admin.MailWork{Do: admin.MailExpunge, User: ada, Keys: "ALL"}, func(admin.MailReport) {}); err != nil {
		t.Fatal(err)
	}

	b := newBrowser(t, s).logIn(ada, adaPassword).get("/deleted").sees("3 messages", "one", "two", "three", "guest@example.org").misses("192.0.2.99")
	b.checkForms()
	b.press("Restore the chosen messages", "message", "nonsense").has(http.StatusBadRequest)
	b.get("/deleted?search=two").sees("1 message", "two").misses("three")
	b.press("Restore the chosen messages").sees("Restored: 1 message, to INBOX.").get("/deleted").sees("2 messages", "one").misses("two")
	newBrowser(t, s).logIn(ada, adaPassword).get("/deleted?name=" + root).sees("2 messages") // her own

	other := newBrowser(t, s).logIn(root, rootPassword).get("/deleted").sees("There is no deleted mail")
	other.get("/user?name=" + ada).sees("Deleted mail")
	other.get("/deleted?name=" + ada + "&search=one").sees("guest@example.org from 192.0.2.99 (Mail 3)").press("Restore the chosen messages").sees("Restored: 1 message, to INBOX.")
	other.get(deletedPath(ada)).sees("three").misses("one ")
	s.logs(t, root, "mail restore", ada)

	u, err := s.store.User(t.Context(), ada)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"Projects", "Projects/<b>2026</b>", "Projects2"} {
		if _, err := s.store.Create(t.Context(), u.Account, name, nil); err != nil {
			t.Fatal(err)
		}
		work := admin.MailWork{Do: admin.MailCopy, User: ada, Keys: "ALL", To: name, Mailbox: "INBOX"}
		if err := s.o.Mail.WorkOnMail(t.Context(), work, func(admin.MailReport) {}); err != nil {
			t.Fatal(err)
		}
		if err := s.store.Delete(t.Context(), u.Account, name); err != nil {
			t.Fatal(err)
		}
	}
	b.get("/deleted?copies=yes").sees("Projects with the folders below it", "Projects2", "7 messages").checkForms()
	b.press("Restore the folder").sees("Restored: 4 messages, to Projects, Projects/<b>2026</b>.", "all deleted copies")
	b.get("/deleted").sees("Projects2", "2 duplicates").misses("with the folders below it")

	full := admin.SetQuota{User: ada, Limits: &mailbox.QuotaLimits{Storage: 1, Messages: -1}}
	if _, err := s.o.Admin.Do(t.Context(), full); err != nil {
		t.Fatal(err)
	}
	b.get("/deleted").press("Restore the chosen messages").sees("Restored: 0 messages. The others could not be restored.", "1 message", "three")
}
