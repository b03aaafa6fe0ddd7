package console

import (
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// upstreamUsers are the users of backends that a search has found. Starling has no list of them,
// so it finds those with a client, and any user by the whole name.
type upstreamUsers struct {
	Connected  []connectedUser // the first ones by name
	Found      int
	Exact      string // the searched name, if a backend would serve it and it is not in Connected
	Unanswered string // names of nodes
}

type connectedUser struct {
	Name    string
	Clients int
	Trouble string // of one of the clients
}

// findUpstreamUsers returns nil if there are no backends. has reports whether a name matches the
// search.
func (v *request) findUpstreamUsers(search string, has func(name string) bool) (*upstreamUsers, error) {
	if v.o.Admin.Director == nil {
		return nil, nil
	}
	var found upstreamUsers
	byName := make(map[string]connectedUser)
	var unanswered []string
	err := v.o.Admin.Each(v.r.Context(), admin.ListConnections{}, func(i admin.ConnectionItem) {
		unanswered = i.Unanswered // only in the last item
		c := i.Connection
		if c == nil || !has(c.User) {
			return
		}
		u := byName[c.User]
		u.Name = c.User
		u.Clients++
		if trouble := c.Trouble(); trouble != "" {
			u.Trouble = trouble
		}
		byName[c.User] = u
	})
	if err != nil {
		return nil, err
	}
	found.Unanswered = strings.Join(v.withMissing(unanswered), ", ")
	maps.DeleteFunc(byName, func(name string, _ connectedUser) bool { return v.hasNoBackend(name) })
	found.Found = len(byName)
	names := slices.Collect(maps.Keys(byName))
	sortNames(names)
	for _, name := range names {
		if len(found.Connected) == usersPerPage {
			break
		}
		listed, err := v.isLocalUser(name) // for example for app passwords
		if err != nil {
			return nil, err
		}
		if listed {
			found.Found--
			delete(byName, name)
		} else {
			found.Connected = append(found.Connected, byName[name])
		}
	}

	name, err := v.o.Admin.Names.Normalize(search)
	isName := search != "" && err == nil
	if isName && byName[name].Clients == 0 && v.mayBeOnUpstream(name) {
		found.Exact = name
	}
	return &found, nil
}

// hasNoBackend reports whether the routes leave a user to the built-in store. It asks no database.
func (v *request) hasNoBackend(name string) bool {
	route := v.o.Admin.LoginRoute
	return v.o.Operator == nil && route != nil && route(name).Upstream == ""
}

// isLocalUser reports whether the list of local users has a name.
func (v *request) isLocalUser(name string) (bool, error) {
	if v.o.Operator != nil {
		return false, nil
	}
	users, err := v.do(admin.ListUsers{Named: name})
	return len(users) > 0 && users[0].Name == name, err
}

// mayBeOnUpstream reports whether a backend serves a name. If its lookup or pool fails, the user's
// page says so.
func (v *request) mayBeOnUpstream(name string) bool {
	server, err := v.do(admin.ServerOf{User: name})
	if err != nil {
		return mailbox.KindOf(err) != mailbox.NonExistent
	}
	return server.Upstream != ""
}
