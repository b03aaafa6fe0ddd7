package console

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// mailDays is the age in days of the oldest mail that is shown without a search.
const mailDays = 3

// mailPage is the content of the page about a user's mail.
type mailPage struct {
	User, Search string
	Days         int
	foundMail
}

// foundMail is the result of a search.
type foundMail struct {
	Messages []foundMessage // the latest ones
	Total    int
}

type foundMessage struct {
	admin.MailMessage
	Mailbox string
	BoxID   string
}

// mail shows the latest messages of a user, or finds messages.
func (v *request) mail() error {
	page := mailPage{User: v.query("name"), Search: v.query("search"), Days: mailDays}
	if page.User == "" {
		return refuse(mailbox.NonExistent, "there is no such user")
	}
	keys := "SINCE " + time.Now().AddDate(0, 0, -mailDays).Format("02-Jan-2006")
	if page.Search != "" {
		keys = searchKeys(page.Search)
	}
	var err error
	page.foundMail, err = v.find(admin.MailWork{Do: admin.MailSearch, User: page.User, Keys: keys}, maxRows)
	if err != nil {
		return err
	}
	return v.show("mail", "Mail of "+page.User, page)
}

// find returns the latest messages that w selects, up to limit. Deleted messages are sorted by the time of their deletion.
// If the text of a search is unusable, the page says so at its field.
func (v *request) find(w admin.MailWork, limit int) (found foundMail, err error) {
	var list []foundMessage
	date := func(m foundMessage) time.Time {
		if !m.Deleted.IsZero() {
			return m.Deleted
		}
		return m.Received
	}
	keepLatest := func() {
		slices.SortStableFunc(list, func(a, b foundMessage) int { return date(b).Compare(date(a)) })
		list = list[:min(len(list), limit)]
	}
	var failed string
	err = v.o.Mail.WorkOnMail(v.r.Context(), w, func(r admin.MailReport) {
		if r.Error != "" {
			failed = r.Error
		}
		found.Total += len(r.Messages)
		for _, m := range r.Messages {
			if !v.admin && !strings.HasPrefix(m.DeletedBy, v.user.Name+" from ") {
				m.DeletedBy, _, _ = strings.Cut(m.DeletedBy, " from ") // hide the address and the program of others
			}
			list = append(list, foundMessage{m, r.Mailbox, r.BoxID})
		}
		if len(list) > limit {
			keepLatest()
		}
	})
	keepLatest()
	if err == nil && failed != "" {
		err = &mailbox.Error{Kind: mailbox.Unavailable, Op: "find mail: " + failed}
	}
	if w.User != v.user.Name {
		command := "mail " + w.Do + " "
		if w.DryRun {
			command += "--dry-run "
		}
		v.audit(command+w.Keys, w.User, err)
	}
	found.Messages = list
	if mailbox.KindOf(err) == mailbox.Cannot && v.query("search") != "" {
		v.refuseForm("search", inField("search", err))
		return found, nil
	}
	return found, err
}

// searchKeys returns the keys of SEARCH for messages with a text in an important header field.
func searchKeys(text string) string {
	text = quoted(text)
	return fmt.Sprintf("OR FROM %s OR SUBJECT %s HEADER Message-ID %s", text, text, text)
}

// quoted returns a text as a quoted string of IMAP.
func quoted(text string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
}
