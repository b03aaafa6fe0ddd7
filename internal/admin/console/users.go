package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// usersPerPage is the number of users on one page of the list.
const usersPerPage = 50

// usersPage is the content of the list of users.
type usersPage struct {
	Search   string
	Sort     string // "", "storage" or "login"
	Users    []userRow
	Found    int
	Page     int // from 1
	Pages    int
	Previous int // number of the previous page; 0: none
	Next     int
	Removed  []admin.RemovedUser // who can be restored
	User     string              // the fields for a new user, after an error
	Aliases  string
	Refusals []auth.Refusal // with the name that was searched, which may be misspelled
	Upstream *upstreamUsers // nil without backends
}

// A userRow is a user with the quota.
type userRow struct {
	admin.User
	Quota mailbox.Quota
}

func (v *visit) users() error {
	var all []admin.User
	var err error
	if v.o.Operator == nil {
		all, err = do(v, admin.ListUsers{})
	}
	if err != nil {
		return err
	}
	page := usersPage{
		Search:  strings.TrimSpace(v.r.FormValue("search")),
		Sort:    v.r.FormValue("sort"),
		User:    v.r.FormValue("user"),
		Aliases: v.r.FormValue("aliases"),
	}
	text := strings.ToLower(page.Search)
	has := func(name string) bool { return strings.Contains(strings.ToLower(name), text) }
	page.Upstream, err = v.findUpstreamUsers(page.Search, has, all)
	if err != nil {
		return err
	}
	found := slices.DeleteFunc(all, func(u admin.User) bool { return !has(u.Name) && !slices.ContainsFunc(u.Aliases, has) })
	switch page.Sort {
	case "storage":
		err = v.sortByStorage(found)
	case "login":
		slices.SortStableFunc(found, func(a, b admin.User) int { return b.LastLogin.At.Compare(a.LastLogin.At) })
	}
	if err != nil {
		return err
	}
	page.Found = len(found)
	page.Pages = max(1, (len(found)+usersPerPage-1)/usersPerPage)
	number, _ := strconv.Atoi(v.r.FormValue("page"))
	page.Page = min(max(number, 1), page.Pages)
	page.Previous = page.Page - 1
	if page.Page < page.Pages {
		page.Next = page.Page + 1
	}
	found = found[(page.Page-1)*usersPerPage:]
	for _, u := range found[:min(len(found), usersPerPage)] {
		q, err := do(v, admin.GetQuota{User: u.Name})
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue // removed meanwhile
		}
		if err != nil {
			return err
		}
		page.Users = append(page.Users, userRow{u, q})
	}
	if page.Search != "" {
		page.Refusals, err = v.refusals(has)
		if err != nil {
			return err
		}
	} else if v.o.Operator == nil {
		page.Removed, err = do(v, admin.ListRemoved{})
		if err != nil && mailbox.KindOf(err) != mailbox.Cannot { // this kind of store keeps none
			return err
		}
		page.Removed = slices.DeleteFunc(page.Removed, func(u admin.RemovedUser) bool { return u.Until.Before(time.Now()) })
	}
	return v.show("users", "Users", page)
}

// sortByStorage sorts users by the size of their mail, the largest first.
func (v *visit) sortByStorage(users []admin.User) error {
	sizes := make(map[mailbox.AccountID]int64, len(users))
	var mu sync.Mutex
	var reads errgroup.Group
	reads.SetLimit(16) // a database on another machine answers them together
	for _, u := range users {
		reads.Go(func() error {
			q, err := v.o.Admin.Store.Quota(v.r.Context(), u.Account)
			if mailbox.KindOf(err) == mailbox.NonExistent {
				return nil // removed meanwhile
			}
			mu.Lock()
			defer mu.Unlock()
			sizes[u.Account] = q.Usage.Storage
			return err
		})
	}
	err := reads.Wait()
	slices.SortStableFunc(users, func(a, b admin.User) int { return cmp.Compare(sizes[b.Account], sizes[a.Account]) })
	return err
}

// mailDays is the age in days of the oldest mail that is shown without a search.
const mailDays = 3

// mailPage is the content of the page about a user's mail.
type mailPage struct {
	User, Search string
	Days         int
	Messages     []foundMessage
	Total        int
}

type foundMessage struct {
	admin.MailMessage
	Mailbox string
	BoxID   string
}

// mail shows the latest messages of a user, or finds messages.
func (v *visit) mail() error {
	page := mailPage{User: v.r.FormValue("name"), Search: strings.TrimSpace(v.r.FormValue("search")), Days: mailDays}
	if page.User == "" {
		return refuse(mailbox.NonExistent, "there is no such user")
	}
	keys := "SINCE " + time.Now().AddDate(0, 0, -mailDays).Format("02-Jan-2006")
	if page.Search != "" {
		keys = searchKeys(page.Search)
	}
	var err error
	page.Messages, page.Total, err = v.find(admin.MailWork{Do: admin.MailSearch, User: page.User, Keys: keys})
	if err != nil {
		return err
	}
	return v.show("mail", "Mail of "+page.User, page)
}

// find returns the latest of the messages that w selects, and the number of all. Deleted messages
// are sorted by the time of their deletion.
func (v *visit) find(w admin.MailWork) (list []foundMessage, total int, err error) {
	date := func(m foundMessage) time.Time {
		if !m.Deleted.IsZero() {
			return m.Deleted
		}
		return m.Received
	}
	var failed string
	err = v.o.Mail.WorkOnMail(v.r.Context(), w, func(r admin.MailReport) {
		if r.Error != "" {
			failed = r.Error
		}
		total += len(r.Messages)
		for _, m := range r.Messages {
			if !v.admin && !strings.HasPrefix(m.DeletedBy, v.user.Name+" from ") {
				m.DeletedBy, _, _ = strings.Cut(m.DeletedBy, " from ") // hide the address and the program of others
			}
			list = append(list, foundMessage{m, r.Mailbox, r.BoxID})
		}
		slices.SortStableFunc(list, func(a, b foundMessage) int { return date(b).Compare(date(a)) })
		list = list[:min(len(list), maxRows)]
	})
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
	return list, total, err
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

// audit logs a command of an administrator, or a change that users make to their own accounts.
func (v *visit) audit(command, user string, err error) {
	line := v.o.Log.Info().Str("remote", v.client.address.String()).Str("by", v.user.Name).Str("command", command).Str("user", user)
	if err != nil {
		line = line.Bool("failed", true)
	}
	line.Msg("administration")
}
