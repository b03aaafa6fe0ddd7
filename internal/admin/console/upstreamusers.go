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
func (v *request) findUpstreamUsers(search string, has func(name string) bool, local []admin.User) (*upstreamUsers, error) {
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
	for _, u := range local {
		delete(byName, u.Name)
	}
	found.Found = len(byName)
	names := slices.Collect(maps.Keys(byName))
	sortByName(names, func(name string) string { return name })
	for _, name := range names[:min(len(names), usersPerPage)] {
		found.Connected = append(found.Connected, byName[name])
	}

	name, err := v.o.Admin.Names.Normalize(search)
	isName := search != "" && err == nil
	if isName && !slices.Contains(names, name) && v.mayBeOnUpstream(name) {
		found.Exact = name
	}
	return &found, nil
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
