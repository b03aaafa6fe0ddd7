package console

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/mailbox"
)

// serversPage is the content of the page about the backends.
type serversPage struct {
	admin.Servers
	Search  string            // name of a user
	Found   *admin.UserServer // the server of this user
	Missing string            // names of the voters that do not answer
	Silent  string            // names of the nodes that do not answer
}

func (v *visit) servers() error {
	page := serversPage{Search: strings.TrimSpace(v.r.FormValue("user"))}
	var err error
	if page.Servers, err = do(v, admin.ListServers{}); err != nil {
		return err
	}
	if err := v.countUsersOnce(page.Servers.Servers); err != nil {
		return err
	}
	page.Silent = strings.Join(page.Unanswered, ", ")
	page.Missing = strings.Join(page.Servers.Missing, ", ")
	if page.Search != "" {
		found, err := do(v, admin.ServerOf{User: page.Search})
		if err != nil {
			return err
		}
		page.Found = &found
	}
	return v.show("servers", "Backends", page)
}

// countUsersOnce replaces the counts of users by those of the overview, in which a user with clients on
// several nodes counts once. A backend that the overview lacks keeps its count.
func (v *visit) countUsersOnce(servers []admin.UpstreamServer) error {
	nodes, unanswered, err := v.o.Nodes(v.r.Context())
	if err != nil {
		return err
	}
	for _, b := range Summarize(nodes, unanswered, v.o.ExpiryWarning).Backends {
		i := slices.IndexFunc(servers, func(s admin.UpstreamServer) bool { return s.Upstream+"/"+s.Address == b.Name })
		if i >= 0 {
			servers[i].Users = b.Users
		}
	}
	return nil
}

// Pools returns the names of the servers to which users can be moved.
func (p serversPage) Pools() (names []string) {
	for _, s := range p.Servers.Servers {
		if s.Pool {
			names = append(names, s.Upstream+"/"+s.Address)
		}
	}
	return names
}

func serverSubject(v *visit) (string, error) {
	if v.field("server") == "" {
		return "", refuse(mailbox.Cannot, "the form names no backend")
	}
	return v.field("server"), nil
}

// setServer changes the state of a server, and returns a notice that begins with done.
func (v *visit) setServer(state, done string) (string, error) {
	d, err := do(v, admin.ChangeServer{Server: v.field("server"), State: &state})
	return done + unreached(d), err
}

// unreached returns a further sentence for the notice about a decision, or "".
func unreached(d admin.Decided) string {
	if len(d.Unanswered) == 0 {
		return ""
	}
	return " These nodes will apply the change when they reconnect: " + strings.Join(d.Unanswered, ", ") + "."
}
