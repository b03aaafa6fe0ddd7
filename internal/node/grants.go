package node

import (
	"context"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// followGrants ends the clients of users who lose their OAuth grants, and lets watches use new ones.
func (n *Node) followGrants() {
	if n.upstreams == nil {
		return
	}
	if err := grant.Check(n.config.Load()); err != nil { // the other users need not wait for a correction
		n.log.Error().Err(err).Msg("a file for OAuth is not usable: the users of its [[upstream]] cannot log in")
	}
	n.subscribe("OAuth grants", eventbus.Sync, n.grants.OnEvents, n.grants.Rescan)
	n.grants.Start(grant.Hooks{Ended: n.endWithGrant, Restored: n.watches.Retry})
}

func (n *Node) endWithGrant(user string, why *mailbox.Error) {
	n.proxy.RevokeAccount(user, why)
	for _, s := range n.passthrough.Sessions(func(s *passthrough.Session) bool { return s.Login.Bridged() && s.User == user }) {
		s.End(frontend.Changed)
	}
}

// bridgedAccess implements push.Options.Access for a bridged user. With an application's
// credentials, the mail of a removed user could still be read.
func (n *storeStage) bridgedAccess(ctx context.Context, user string) error {
	u, err := n.local.User(ctx, user)
	if err == nil && !u.MayLogIn() {
		return &mailbox.Error{Kind: mailbox.NoPerm, Op: "check user", Text: "user is disabled or locked"}
	}
	return err
}
