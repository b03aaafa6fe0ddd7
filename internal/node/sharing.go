package node

import (
	"context"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// firstRights is how long a node that starts waits for the rights on shared mailboxes. After that,
// it serves its clients without them, and reads the rights as soon as it can.
const firstRights = 5 * time.Second

// watchRights reads the rights on shared mailboxes and keeps them up to date. It returns nil if
// users cannot share mailboxes.
func (n *storeStage) watchRights(c *config.Config) *sharing.Watcher {
	if !c.Sharing.Enabled || c.Store.Kind == config.StoreNone {
		return nil
	}
	rights := sharing.Watch(n.local, n.log)
	// Inline: guests must know of a revocation before it is acknowledged. The handler only wakes a goroutine.
	n.subscribe("sharing", eventbus.Inline, rights.OnEvents, rights.Lost)
	ctx, cancel := context.WithTimeout(context.Background(), firstRights)
	defer cancel()
	if err := rights.Refresh(ctx); err != nil {
		rights.Lost() // logs the error if it persists
	}
	return rights
}

// isPublic is auth.Options.IsPublic. It asks the store, because the rights also exist while sharing is off.
func (n *Node) isPublic(ctx context.Context, name string) (bool, error) {
	return sharing.IsPublic(ctx, n.local, name)
}

// mayPost reports whether a mailbox accepts mail sent to its own address, such as
// shared+Sales@example.org. For mailboxes under "Shared/", everybody needs the right p (RFC 4314
// §2.1). All other mailboxes accept such mail.
func (n *Node) mayPost(owner mailbox.User, box mailbox.ID) bool {
	if n.sharing == nil || !sharing.IsKeeper(owner) {
		return true
	}
	return n.sharing.Table().AnyoneMayPost(owner.Account, box)
}
