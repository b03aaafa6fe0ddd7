package console

import (
	"net/http"
	"net/url"
	"strconv"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// usersPerPage is the number of users on one page of the list.
const usersPerPage = 50

// usersPage is the content of the list of users.
type usersPage struct {
	Search string
	Sort   string // "", "storage" or "login"
	Users  []userRow
	Found  int
	pager
	Removed    []admin.RemovedUser // who can be restored
	New        url.Values          // the fields for a new user, after an error or a cancelled question
	Unanswered []string            // nodes whose Refusals are missing
	Refusals   []auth.Refusal      // with the name that was searched, which may be misspelled
	Upstream   *upstreamUsers      // nil without backends
}

// A userRow is a user with the quota.
type userRow struct {
	admin.User
	Quota userQuota
}

func (v *request) users() error {
	page := usersPage{
		Search: v.query("search"),
		Sort:   v.query("sort"),
		New:    v.r.URL.Query(),
	}
	if v.r.Method == http.MethodPost {
		page.New = v.r.PostForm
	}
	has := nameSearch(page.Search)
	var err error
	page.Upstream, err = v.findUpstreamUsers(addressIn(page.Search), has)
	if err == nil && v.o.Operator == nil {
		err = v.findLocalUsers(&page)
	}
	if err != nil {
		return err
	}
	if page.Search != "" {
		page.Refusals, page.Unanswered, err = v.refusals(has)
		if err != nil {
			return err
		}
	}
	page.Removed, err = v.removedUsers(has)
	if err != nil {
		return err
	}
	return v.show("users", "Users", page)
}

// findLocalUsers fills in the requested page of the users who match the search.
func (v *request) findLocalUsers(page *usersPage) error {
	const lastPage = 1 << 20 // keeps the limit from overflowing
	requested := v.r.FormValue("page")
	number, _ := strconv.Atoi(requested) // 0 is the first page
	search := mailstore.UserSearch{Words: searchWords(addressIn(page.Search)), Limit: min(max(number, 1), lastPage) * usersPerPage}
	switch page.Sort {
	case "storage":
		search.Order = mailstore.ByStorage
	case "login":
		search.Order = mailstore.ByLastLogin
	}
	found, err := v.o.Admin.Store.SearchUsers(v.r.Context(), search)
	if err != nil {
		return err
	}
	page.Found = found.Total
	page.pager = newPager(found.Total, usersPerPage, requested, "/users", url.Values{"search": {page.Search}, "sort": {page.Sort}})
	earlier := min((page.Page-1)*usersPerPage, len(found.First))
	for _, m := range found.First[earlier:] {
		users, err := v.do(admin.ListUsers{Named: m.Name})
		if err != nil {
			return err
		}
		q, err := v.quotaOf(m.Name)
		if len(users) == 0 || mailbox.KindOf(err) == mailbox.NonExistent {
			continue // removed meanwhile
		}
		if err != nil {
			return err
		}
		page.Users = append(page.Users, userRow{users[0], q})
	}
	return nil
}

// audit logs a command of an administrator, or a change that users make to their own accounts.
func (v *request) audit(command, user string, err error) {
	line := v.o.Log.Info().Str("remote", v.client.address.String()).Str("by", v.user.Name).Str("command", command).Str("user", user)
	for _, name := range []string{"server", "node", "group", "id"} { // the row of the button
		if value := v.r.PostFormValue(name); value != "" {
			line = line.Str(name, value)
		}
	}
	if err != nil {
		line = line.Bool("failed", true)
	}
	line.Msg("administration")
}
