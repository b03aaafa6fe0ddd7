package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/proxy"
)

// This file lets administrators see and end the report that a server has replaced INBOXes.

// addReplacedInboxes adds this node's reports to the problems of the servers (UPSTREAM/ADDRESS).
func (n *Node) addReplacedInboxes(list map[string]admin.UpstreamServer) {
	for _, b := range n.proxy.Backends() {
		if !b.ReplacesInboxes() {
			continue
		}
		name := serverID(b.Upstream(), b.Address())
		server := list[name]
		server.Problems = append(server.Problems, admin.ServerProblem{
			Service: "INBOX",
			State:   admin.ServerReplaced,
			Error:   "the INBOXes of several users have a new UIDVALIDITY",
		})
		list[name] = server
	}
}

// dismissReplacedInboxes ends the reports about some servers, and reports whether there was one.
func (s servers) dismissReplacedInboxes(ctx context.Context, backends []proxy.Backend) (found bool) {
	for _, b := range backends {
		if s.hasReplacedInboxes(ctx, b) {
			b.DismissReplacedInboxes()
			found = true
		}
	}
	return found
}

// hasReplacedInboxes reports whether any node has that report about a server.
func (s servers) hasReplacedInboxes(ctx context.Context, b proxy.Backend) bool {
	name := serverID(b.Upstream(), b.Address())
	if b.Pool {
		return s.director.ReplacesInboxes(name)
	}
	all, _ := s.Servers(ctx) // without an answer, the report stays
	isReplaced := func(p admin.ServerProblem) bool { return p.State == admin.ServerReplaced }
	return slices.ContainsFunc(all.Servers, func(server admin.UpstreamServer) bool {
		return serverID(server.Upstream, server.Address) == name && slices.ContainsFunc(server.Problems, isReplaced)
	})
}

func replacedInboxesWarning(name string) string {
	return fmt.Sprintf(`%s is still reported for replaced INBOXes, so its mail goes to other servers. `+
		`If its storage is mounted, run "imapd upstream up %s" again on this node.`, name, name)
}
