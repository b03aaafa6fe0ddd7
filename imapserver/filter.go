package imapserver

import (
	"slices"
	"strings"
)

// isFilter reports whether the client is a mail filter that has logged in for the user. Such a
// filter delivers by APPEND.
func (c *conn) isFilter() bool {
	if c.user.Agent == nil {
		return false
	}
	name := c.user.Agent.Name
	local, _, _ := strings.Cut(name, "@")
	return slices.ContainsFunc(c.srv.opts.Filters, func(filter string) bool {
		return strings.EqualFold(filter, name) || strings.EqualFold(filter, local)
	})
}
