package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/userlist"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/mailbox"
)

func (a *app) userList() *cobra.Command {
	var asCSV bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the users",
		Long: `List the users with their state, date of creation and aliases.

The state is "enabled", "disabled" (cannot log in; new mail is deferred),
"locked" (cannot log in, but receives mail) or "no-password" (receives mail, but can log in only
with app passwords, or if an [[auth.source]] knows the password). "admin" marks administrators. Their
rights cover all domains: they manage all users in the console, set quotas over IMAP, and log in for
other users if auth.admin_login is set.

--json and --csv also show the users' own limits. "imapd user import" reads both. They have no
passwords: see "imapd user export". A locked user has "locked": true in JSON, and the hash "!" in CSV.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.json || asCSV {
				return a.listForPrograms(asCSV)
			}
			return a.showAll(admin.ListUsers{}, "NAME\tSTATE\tCREATED\tALIASES", func(u admin.User) []any {
				return []any{u.Name, userState(u), u.Created.Format("2006-01-02"), strings.Join(u.Aliases, " ")}
			})
		},
	}
	cmd.Flags().BoolVar(&a.json, "json", false, "print a JSON array")
	cmd.Flags().BoolVar(&asCSV, "csv", false, "print CSV with a header")
	cmd.MarkFlagsMutuallyExclusive("json", "csv")
	return cmd
}

func userState(u admin.User) string {
	state := "enabled"
	switch {
	case u.Disabled:
		state = "disabled"
	case u.Locked:
		state = "locked"
	case !u.HasPassword:
		state = "no-password"
	}
	if u.Admin {
		state += ",admin"
	}
	return state
}

// A userRecord is a user in the output of "user list --json". The limits are empty unless the user
// has limits of their own. "user import" reads the fields by their names.
type userRecord struct {
	Name           string    `json:"name"`
	Aliases        []string  `json:"aliases"`
	Quota          string    `json:"quota,omitempty"`
	QuotaMessages  string    `json:"quota_messages,omitempty"`
	QuotaMailboxes string    `json:"quota_mailboxes,omitempty"`
	Admin          bool      `json:"admin"`
	Disabled       bool      `json:"disabled"`
	Locked         bool      `json:"locked"`
	HasPassword    bool      `json:"has_password"`
	Created        time.Time `json:"created"`
}

// listForPrograms prints the users as CSV or JSON.
func (a *app) listForPrograms(asCSV bool) error {
	listed, err := a.all(admin.ExportUsers{})
	if err != nil {
		return err
	}
	users, err := a.do(admin.ListUsers{})
	if err != nil {
		return err
	}
	if asCSV {
		hidePasswords(listed, users)
		return userlist.WriteCSV(a.stdout, listed)
	}
	limits := make(map[string]auth.ListedUser, len(listed))
	for _, u := range listed {
		limits[u.Name] = u
	}
	return printJSON(a.stdout, mapped(users, func(u admin.User) userRecord {
		r := userRecord{
			Name:        u.Name,
			Aliases:     append([]string{}, u.Aliases...),
			Admin:       u.Admin,
			Disabled:    u.Disabled,
			Locked:      u.Locked,
			HasPassword: u.HasPassword,
			Created:     u.Created,
		}
		r.Quota, r.QuotaMessages, r.QuotaMailboxes = userlist.FormatLimits(limits[u.Name].Quota)
		return r
	}))
}

// hidePasswords leaves only the locks of the users' secrets.
func hidePasswords(listed []auth.ListedUser, users []admin.User) {
	isLocked := make(map[string]bool, len(users))
	for _, u := range users {
		isLocked[u.Name] = u.Locked
	}
	for i := range listed {
		listed[i].Secret = auth.Secret{}
		if isLocked[listed[i].Name] {
			listed[i].Secret = auth.Secret{}.Lock()
		}
	}
}

// A userLogin is a user in the output of "user logins --json".
type userLogin struct {
	Name      string            `json:"name"`
	LastLogin mailbox.LastLogin `json:"last_login,omitzero"` // missing if none is recorded
}

func (a *app) userLogins() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "logins [USER...]",
		Short: "Show when users last logged in, and from where",
		Long: `Show the last login of the given users, or of all users, the latest first:

  PROTOCOL  imap; smtp for a login at the mail server; or console
  ADDRESS   of the client; "-" on a Unix socket

Logins by administrators for a user do not count, and the users of backends are not listed.
"imapd who" shows the clients that are logged in now. The log has all logins.`,
		Example: `  imapd user logins alice@example.org`,
		RunE: func(cmd *cobra.Command, args []string) error {
			names, err := a.splitNames(args)
			if err != nil {
				return err
			}
			users, err := a.usersNamed(names)
			if err != nil {
				return err
			}
			slices.SortStableFunc(users, func(a, b admin.User) int { return b.LastLogin.At.Compare(a.LastLogin.At) })
			list := mapped(users, func(u admin.User) userLogin { return userLogin{u.Name, u.LastLogin} })
			return a.show(list, "NAME\tLAST LOGIN\tPROTOCOL\tADDRESS", func(u userLogin) []any {
				l := u.LastLogin
				return []any{u.Name, cmp.Or(minuteOf(l.At), "-"), cmp.Or(l.Protocol, "-"), addressOf(l.Address)}
			})
		},
	})
}

// usersNamed returns the users with these names or aliases. Without any name, it returns all users.
func (a *app) usersNamed(names []string) (list []admin.User, err error) {
	if len(names) == 0 {
		return a.do(admin.ListUsers{})
	}
	c, n, err := a.names()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		normal, err := n.Normalize(name)
		if err != nil {
			return nil, err
		}
		u, err := a.userNamed(normal)
		if err != nil {
			return nil, err
		}
		if u == nil && c.Upstream(normal) >= 0 {
			return nil, fmt.Errorf(`%s is on a backend, so only the log has the logins; "imapd who" shows the current clients`, name)
		}
		if u == nil && c.Store.Kind == config.StoreNone {
			return nil, fmt.Errorf("%s: %s", name, node.NoUpstream)
		}
		if u == nil {
			return nil, fmt.Errorf("no such user: %s", name)
		}
		list = append(list, *u)
	}
	return list, nil
}
