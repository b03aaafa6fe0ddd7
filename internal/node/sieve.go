package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// ScriptsLink is the link in the data directory by which earlier releases found Dovecot's Sieve scripts.
const ScriptsLink = "sieve-scripts"

func checkSieve(c *config.Config) error {
	link := filepath.Join(c.Server.DataDir, ScriptsLink)
	if dir, err := os.Readlink(link); err == nil {
		return fmt.Errorf("%s leads to Sieve scripts that Dovecot no longer runs: stop Dovecot, then run \"imapd sieve import %s\" (docs/guides/sieve.md)", link, dir)
	}
	_, err := filters.Site(c.Sieve.Before)
	return atKey("sieve.before", err)
}

// sharedMailbox implements lmtp.Sieve.Shared.
func (n *Node) sharedMailbox(ctx context.Context, user, name string) (box mailstore.Info, _ mailbox.Rights, _ error) {
	u, err := n.local.User(ctx, user)
	if err != nil {
		return box, 0, err
	}
	guest := sharing.User{Account: u.Account, Name: u.Name, Aliases: u.Aliases, Admin: u.Admin, TrustsDomain: n.config.Load().Sharing.TrustDomain}
	if n.sharing != nil {
		for _, owner := range n.sharing.Table().Owners(guest) {
			if rest, ok := strings.CutPrefix(name, sharing.Prefix(guest, owner)); ok {
				if box, err = n.local.Lookup(ctx, owner.Account, mailbox.CanonicalName(rest)); err == nil {
					err = n.sharing.ConfirmRights(ctx, guest, map[mailbox.ID]mailbox.AccountID{box.ID: owner.Account})
				}
				return box, n.sharing.Table().Rights(guest, owner.Account, box.ID), err
			}
		}
	}
	return box, 0, &mailbox.Error{Kind: mailbox.NonExistent, Op: "filter"}
}
