package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// userPage is the content of the page about one user.
type userPage struct {
	Report      admin.UserReport
	Connections connectionList
	Problems    []string // sentences

	// Local says that the store has the user. Only then the remaining fields are set.
	Local      bool
	User       mailbox.User
	Self       bool
	Quota      userQuota
	Mailboxes  []mailstore.Info
	Forwarding forwardingSection
}

// Since returns the age of a time in the report.
func (p userPage) Since(t time.Time) time.Duration { return p.Connections.Now.Sub(t) }

// userPath returns the path of the page about a user.
func userPath(name string) string { return "/user?" + url.Values{"name": {name}}.Encode() }

func (v *request) oneUser() error { return v.showUser(v.query("name")) }

// userOfForm shows the page of the user whom an action concerns.
func (v *request) userOfForm() error { return v.showUser(v.field("user")) }

// searchUsers sends the browser to the users whose names contain a text.
func (v *request) searchUsers(text string) error {
	http.Redirect(v.w, v.r, "/users?"+url.Values{"search": {text}}.Encode(), http.StatusSeeOther)
	return nil
}

// Unconfirmed reports whether nothing shows that the backend has this user. Starling routes any name that
// matches a pattern.
func (p userPage) Unconfirmed() bool {
	r := &p.Report
	return !p.Local && r.Backend.Upstream != "" && !r.Served && len(r.Connections) == 0 && len(r.ServerConnections) == 0
}

// LocalPart returns the user's name without the domain.
func (p userPage) LocalPart() string {
	local, _, _ := strings.Cut(p.Report.User, "@")
	return local
}

func (v *request) showUser(name string) error {
	if _, err := v.o.Admin.Names.Normalize(name); err != nil {
		return v.searchUsers(name)
	}
	var page userPage
	if err := v.addLocalUser(&page, name); err != nil {
		return err
	}
	var lockouts []string
	var asks errgroup.Group // together, because each waits for nodes that do not answer
	asks.Go(func() (err error) {
		page.Report, err = v.do(admin.ReportUser{User: name})
		return err
	})
	asks.Go(func() (err error) {
		lockouts, err = v.lockouts(name)
		return err
	})
	if err := asks.Wait(); err != nil {
		return err
	}
	page.Report.Unanswered = v.withMissing(page.Report.Unanswered) // a node that hangs soon is no member
	report := page.Report
	if !page.Local && report.Backend.Upstream == "" && len(report.Refusals) == 0 {
		return v.searchUsers(name)
	}

	page.Problems = slices.Concat(page.loginProblems(), lockouts)
	for _, problem := range report.Problems {
		page.Problems = append(page.Problems, sentence(problem))
	}
	latest := slices.SortedFunc(slices.Values(report.Connections), func(a, b admin.Connection) int { return b.Since.Compare(a.Since) })
	page.Connections = connectionList{
		Latest:     latest[:min(len(latest), maxRows)],
		Total:      len(latest),
		Unanswered: strings.Join(report.Unanswered, ", "),
		Now:        time.Now(),
	}
	return v.show("user", report.User, page)
}

// addLocalUser adds the user with this name to the page, if the store has one.
func (v *request) addLocalUser(page *userPage, name string) error {
	if v.o.Operator != nil {
		return nil
	}
	u, err := v.findUser(v.r, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil
	}
	if err != nil {
		return err
	}
	page.Local = true
	page.User = u
	page.Self = u.Account == v.user.Account
	page.Quota, err = v.quotaOf(u.Name)
	if err != nil {
		return err
	}
	page.Forwarding, err = v.forwardingSection(u, false)
	if err != nil {
		return err
	}
	page.Mailboxes, err = v.o.Admin.Store.List(v.r.Context(), u.Account)
	page.Mailboxes = slices.DeleteFunc(page.Mailboxes, func(i mailstore.Info) bool { return i.ID.IsZero() })
	return err
}

// loginProblems returns the reason for which the user cannot log in at all, if there is one.
func (p userPage) loginProblems() []string {
	u := p.User
	switch {
	case p.Report.Backend.Upstream != "":
	case !p.Local:
		return []string{"This server has no such user, and no [[upstream]] serves this name."}
	case u.Disabled:
		return []string{"The user is disabled."}
	case u.Locked():
		return []string{"The user is locked: mail arrives, but the user cannot log in."}
	case u.Password == "" && len(u.AppPasswords) == 0:
		return []string{"The user has no password here. Only another source of logins can accept the user."}
	}
	return nil
}
