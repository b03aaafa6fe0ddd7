package console

import (
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// A forwardingSection is the part of a page with a user's vacation reply and forwardings.
type forwardingSection struct {
	admin.UserSettings
	forwardingOwner
	Zone string // of the days in the form
}

// A forwardingOwner is the user whom the forms about forwardings concern.
type forwardingOwner struct {
	Name    string
	Account mailbox.AccountID
	IsOwn   bool // the forms are those of "My account"
}

// Action returns the key of actions for a job.
func (o forwardingOwner) Action(job string) string {
	if o.IsOwn {
		return job
	}
	return job + forUser
}

// To returns the entry in the form of the forwarding.
func (s forwardingSection) To() string { return strings.Join(s.Settings.Forwarding.To, ", ") }

func (v *request) forwardingSection(u mailbox.User, isOwn bool) (forwardingSection, error) {
	settings, err := v.do(admin.GetSettings{User: u.Name, ByUser: isOwn})
	section := forwardingSection{
		UserSettings: settings,
		Name:         u.Name,
		Account:      u.Account,
		IsOwn:        isOwn,
		Zone:         time.Now().Format("UTC-07:00"),
	}
	return section, err
}

// A forwardingWarning names the mail that an account sends in spite of a change of its user's access.
type forwardingWarning struct {
	forwardingOwner
	Text string // empty: no warning
}

// warnOfForwardings makes the next page warn if a user has forwardings.
func (v *request) warnOfForwardings(user string) { v.forwarder = user }

// forwardingWarning returns the warning about a user. The name may come from a cookie.
func (v *request) forwardingWarning(user string) forwardingWarning {
	isOwn := user == v.user.Name
	if user == "" || (!isOwn && !v.admin) {
		return forwardingWarning{}
	}
	var forwardings filters.Forwardings
	u, err := v.findUser(v.r, user)
	if err == nil {
		forwardings, err = v.do(admin.GetForwardings{User: u.Name})
	}
	warning := forwardingWarning{Name: user, Account: u.Account, IsOwn: isOwn}
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
	case err != nil:
		warning.Text = "Whether " + user + " forwards mail cannot be checked at the moment."
	case forwardings.IsZero():
	case isOwn:
		warning.Text = "Check that you have set this up yourself: your account still " + admin.DescribeForwardings(forwardings) + "."
	default:
		warning.Text = "The account " + u.Name + " still " + admin.DescribeForwardings(forwardings) + "."
	}
	return warning
}
