package imapserver

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

var errNoPost = no(imap.ResponseCodeNoPerm, "this public mailbox accepts mail only if anyone has the right p")

// checkPost returns an error if a filter delivers mail for an address like shared+Sales@example.org,
// and the mailbox is not open to all senders. LMTP has the same rule.
func (c *conn) checkPost(to *mailstore.Info) error {
	if !c.isFilter() || c.user.Name != sharing.Keeper(c.user.Name) || to.Name == mailbox.Inbox {
		return nil
	}
	table := c.access().shared()
	if table == nil || table.AnyoneMayPost(to.Account, to.ID) {
		return nil
	}
	owner, err := c.srv.opts.Store.User(c.ctx(), c.user.Name)
	if err != nil {
		return err
	}
	if sharing.IsKeeper(owner) {
		return errNoPost
	}
	return nil
}
