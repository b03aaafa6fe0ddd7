package node

import (
	"context"
	"errors"
	"net/netip"

	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// consoleLoginRevoked implements console.Options.Revoked.
func (s *Server) consoleLoginRevoked(
	ctx context.Context,
	login mailbox.SourceLogin,
	u mailbox.User,
	remote netip.Addr,
	samePassword func(digest string) bool,
) (revoked bool) {
	switch {
	case s.onUpstream(u.Name): // for example after a migration
		return true
	case u.HasPassword(): // the console compares it
		return false
	case s.sources == nil:
		return true
	case login.Source == "": // an earlier version has written the login
		err := s.sources.Access(ctx, u.Name)
		revoked = mailbox.KindOf(err) == mailbox.NonExistent || errors.Is(err, auth.ErrDisabled)
	default:
		revoked = s.sources.Revoked(ctx, login, u.Name, remote, samePassword)
	}
	if revoked {
		s.forgetLogins(u.Name) // the next login must not come from the cache
	}
	return revoked
}

// onUpstream reports whether a backend has the user with this normalised name.
func (s *Server) onUpstream(name string) bool {
	return s.upstreams != nil && s.upstreams.Serves(name)
}

// EndConsoleLogins ends the console logins of a user on all nodes, for admin.Disconnect.
func (c adminClients) EndConsoleLogins(ctx context.Context, user string) error {
	c.server.askToForgetConsoleLogins(ctx, user)
	err := errors.Join(c.server.forgetConsoleLogins(ctx, user), c.server.removeConsoleLogins(ctx, user))
	if err == nil || c.server.onUpstream(user) { // a user of a backend cannot use the console
		return nil
	}
	const text = "the user's connections have ended, but not the logins to the console"
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "kick", Text: text, Err: err}
}

// removeConsoleLogins removes the console logins of a user from the store.
func (s *Server) removeConsoleLogins(ctx context.Context, user string) error {
	u, err := s.local.User(ctx, user)
	if err == nil && len(u.ConsoleLogins) > 0 {
		none := func([]mailbox.ConsoleLogin) []mailbox.ConsoleLogin { return nil }
		err = s.local.UpdateUser(ctx, u.Account, mailbox.UserChange{ConsoleLogins: &none})
	}
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil
	}
	return err
}

// askToForgetConsoleLogins lets the other nodes call forgetConsoleLogins. It ignores errors, because
// Disconnect reports the nodes that do not answer.
func (s *Server) askToForgetConsoleLogins(ctx context.Context, user string) {
	if s.member == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, connections.NodeWait)
	defer cancel()
	request := append([]byte{nodemsg.ConsoleLogout}, user...)
	nodemsg.AskAll(s.otherNodes(), func(node string) error {
		_, err := s.member.Ask(ctx, node, request)
		return err
	})
}

// forgetConsoleLogins ends the console logins of a user that only this node knows.
func (s *Server) forgetConsoleLogins(ctx context.Context, user string) error {
	pages := s.console.Load()
	if pages == nil {
		return nil
	}
	return pages.ForgetLogins(ctx, user)
}
