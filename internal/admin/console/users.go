package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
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
	var all []admin.User
	var err error
	if v.o.Operator == nil {
		all, err = v.do(admin.ListUsers{})
	}
	if err != nil {
		return err
	}
	page := usersPage{
		Search: v.query("search"),
		Sort:   v.query("sort"),
		New:    v.r.URL.Query(),
	}
	if v.r.Method == http.MethodPost {
		page.New = v.r.PostForm
	}
	has := nameSearch(page.Search)
	page.Upstream, err = v.findUpstreamUsers(addressIn(page.Search), has, all)
	if err != nil {
		return err
	}
	found := slices.DeleteFunc(all, func(u admin.User) bool { return !has(u.Name) && !slices.ContainsFunc(u.Aliases, has) })
	sortByName(found, func(u admin.User) string { return u.Name })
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
	query := url.Values{"search": {page.Search}, "sort": {page.Sort}}
	found, page.pager = paginate(found, usersPerPage, v.r.FormValue("page"), "/users", query)
	for _, u := range found {
		q, err := v.quotaOf(u.Name)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue // removed meanwhile
		}
		if err != nil {
			return err
		}
		page.Users = append(page.Users, userRow{u, q})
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

// sortByStorage sorts users by the size of their mail, the largest first.
func (v *request) sortByStorage(users []admin.User) error {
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
