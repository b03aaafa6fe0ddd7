package node

import (
	"context"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/lmtp"
	"github.com/starling-mail/starling/mailstore"
)

func (n *Node) newLMTP(c *config.Config) (*lmtp.Server, error) {
	hostname, err := hostname(c)
	if err != nil {
		return nil, err
	}
	temporary := filepath.Join(c.Server.DataDir, "tmp")
	if err := os.MkdirAll(temporary, 0o700); err != nil {
		return nil, err
	}
	return lmtp.New(lmtp.Options{
		Store:              n.local,
		Find:               n.findRecipient,
		Names:              n.names,
		Hostname:           hostname,
		Grace:              c.Server.ShutdownTimeout,
		IgnoreDetail:       !c.LMTP.DetailToMailbox,
		MayPost:            n.mayPost,
		Full:               n.accountFull,
		Route:              n.routeDelivery,
		OverQuotaPermanent: c.LMTP.OverQuota == "permanent",
		TempDir:            temporary,
		Doors:              &n.doors,
		Log:                n.log,
		MaxMessage:         int64(c.LMTP.MaxMessage),
		MaxRecipients:      c.LMTP.MaxRecipients,
		MaxConnections:     c.LMTP.MaxConnections,
		Timeout:            c.LMTP.Timeout,
		Trusted:            c.LMTP.Trusted,
	}), nil
}

// findRecipient implements lmtp.Options.Find. A source of users may first create the account.
func (n *Node) findRecipient(ctx context.Context, name string) (r mailstore.Recipient, err error) {
	finder, can := n.local.(mailstore.RecipientFinder)
	switch {
	case n.sources != nil:
		if r.User, err = n.sources.Recipient(ctx, name); err == nil && can {
			r, err = finder.Recipient(ctx, r.User.Name)
		}
	case can:
		r, err = finder.Recipient(ctx, name)
	default:
		r.User, err = n.local.User(ctx, name)
	}
	return r, n.proxy.RefuseElsewhere(name, r.User, err)
}
