package console

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"reflect"
	"testing"

	"golang.org/x/net/html"

	"github.com/starling-mail/starling/internal/admin"
)

// places returns the mailboxes of ada's messages by their subjects: of the existing ones, or of the deleted ones.
func (s *site) places(t *testing.T, w admin.MailWork) map[string][]string {
	t.Helper()
	places := make(map[string][]string)
	w.User = ada
	w.Keys = "ALL"
	err := s.o.Mail.WorkOnMail(t.Context(), w, func(r admin.MailReport) {
		for _, m := range r.Messages {
			places[m.Subject] = append(places[m.Subject], r.Mailbox)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return places
}

// playHistory lets ada and an administrator work on some mails. The last one, "phishing", is withdrawn.
func (s *site) playHistory(t *testing.T, random *rand.Rand, mails int) {
	folders := []string{"INBOX", "Work", "Work/Old", "Trash"}
	for i := range mails {
		s.deliver(t, ada, fmt.Sprintf("Subject: mail-%d\n\nText.\n", i))
	}
	for range 3 * mails {
		subject := fmt.Sprint("mail-", random.IntN(mails))
		places := s.places(t, admin.MailWork{Do: admin.MailSearch})[subject]
		to := folders[random.IntN(len(folders))]
		if len(places) == 0 || places[0] == to {
			continue
		}
		from := places[0]
		keys := "SUBJECT " + subject
		switch random.IntN(8) {
		case 0:
			s.work(t, admin.MailWork{Do: admin.MailExpunge, Mailbox: from, Keys: keys})
		case 1:
			s.work(t, admin.MailWork{Do: admin.MailCopy, Mailbox: from, Keys: keys, To: to, Create: true})
		case 2:
			if from != "INBOX" {
				u, _ := s.store.User(t.Context(), ada)
				_ = s.store.Delete(t.Context(), u.Account, from) // a folder with children may stay
			}
		default:
			s.file(t, from, keys, to)
		}
	}
	s.deliver(t, ada, "Subject: phishing\n\nText.\n")
	s.file(t, "INBOX", "SUBJECT phishing", "Last")
	s.work(t, admin.MailWork{Do: admin.MailExpunge, Keys: "SUBJECT phishing", Withdraw: true})
}

// restoreForms returns the requests of the page's buttons. The list has one of its messages ticked.
func (b *browser) restoreForms(random *rand.Rand) (forms []url.Values) {
	for form := range b.page.Descendants() {
		if form.Type != html.ElementNode || attribute(form, "action") != "/restore" {
			continue
		}
		values := url.Values{}
		for n := range form.Descendants() {
			if name := attribute(n, "name"); name != "" {
				values.Add(name, attribute(n, "value"))
			}
		}
		if messages := values["message"]; messages != nil {
			values.Set("message", messages[random.IntN(len(messages))])
		}
		forms = append(forms, values)
	}
	return forms
}

// TestButtonsInAnyOrder: each lost mail returns once, to the folder that the list has named, and no other
// mail changes. That also holds for the buttons of a page that is outdated.
func TestButtonsInAnyOrder(t *testing.T) {
	const mails = 6
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		s, b := newKeepingSite(t)
		s.playHistory(t, random, mails)
		want := s.places(t, admin.MailWork{Do: admin.MailSearch})
		lost := s.places(t, admin.MailWork{Do: admin.MailRestore, Lost: true, DryRun: true})
		if len(want)+len(lost) != mails || lost["phishing"] != nil {
			t.Fatalf("seed %d: the account has %v, and has lost %v", seed, want, lost)
		}
		maps.Copy(want, lost)

		for range 2 * mails {
			search := []string{"", "", "mail", "mail-1"}[random.IntN(4)]
			forms := b.get(deletedPath(ada) + "&search=" + search).restoreForms(random)
			random.Shuffle(len(forms), reflect.Swapper(forms))
			for _, form := range forms[:random.IntN(len(forms)+1)] {
				b.send(http.MethodPost, "/restore", form)
			}
		}
		for _, form := range b.get(deletedPath(ada) + "&search=mail").restoreForms(random) {
			b.send(http.MethodPost, "/restore", form)
		}
		if got := s.places(t, admin.MailWork{Do: admin.MailSearch}); !reflect.DeepEqual(got, want) {
			t.Errorf("seed %d: the account has %v, want %v", seed, got, want)
		}
		b.get(deletedPath(ada) + "&copies=yes").misses("phishing")
	}
}

func TestDeletedMailHasPagesAndIgnoresAccents(t *testing.T) {
	s, b := newKeepingSite(t)
	subjects := []string{"Grüße aus Köln"}
	for i := range maxRows {
		subjects = append(subjects, fmt.Sprint("mail ", i))
	}
	s.deleteMail(t, subjects...)
	b.get(deletedPath(ada)).sees("201 messages", "Page 1 of 2")
	if forms := b.get(deletedPath(ada) + "&page=2").sees("Page 2 of 2").restoreForms(rand.New(rand.NewPCG(0, 0))); len(forms) != 2 {
		t.Errorf("the second page has %d forms", len(forms))
	}
	b.get(deletedPath(ada) + "&search=koln+grusse").sees("Köln").press("Restore all 1 found").sees("No listed message")
	s.hasMail(t, map[string]int{"INBOX": 1})
}

func TestRestoreKeepsSearchAndPage(t *testing.T) {
	s, b := newKeepingSite(t)
	subjects := []string{"other"}
	for i := range maxRows + 2 {
		subjects = append(subjects, fmt.Sprint("mail ", i))
	}
	s.deleteMail(t, subjects...)
	b.get(deletedPath(ada) + "&search=mail&page=2").sees("202 messages")
	b.press("Restore the chosen messages").sees("Restored: 1 message", "201 messages", "Page 2 of 2")
}
