package imapimport

import (
	"context"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Sharing has the folders that an account shares with others.
type Sharing struct {
	// Given has the identifiers that have rights on each folder of the account (RFC 4314 §2), including its own.
	Given map[string][]string
	// Foreign has the shared and public folders that the account sees.
	Foreign []string
	// ForeignSpaces has the namespaces of such folders.
	ForeignSpaces []imapclient.Prefix
}

// Sharing reads the rights on the account's folders, as far as the server shows them. It needs no Store and
// no State.
func (a *Account) Sharing(ctx context.Context) (s Sharing, err error) {
	session := a.connect((&accountImport{Account: a}).warn)
	defer session.close(ctx)
	err = session.run(ctx, fewAttempts, func(c *imapclient.Conn) error {
		l, err := list(ctx, c)
		if err != nil {
			return err
		}
		s = Sharing{Given: map[string][]string{}, Foreign: l.foreign}
		s.ForeignSpaces = slices.Concat(c.Namespaces().Other, c.Namespaces().Shared)
		if !c.Caps().Has(imap.CapACL) {
			return nil
		}
		for some := range slices.Chunk(l.folders, atOnce) {
			asked, err := askRights(ctx, c, some)
			if err != nil {
				return err
			}
			for _, acl := range asked {
				s.Given[acl.Mailbox] = grantees(acl.Entries)
			}
		}
		return nil
	})
	return s, err
}

// grantees returns the identifiers that may do more than post, which Cyrus allows anyone.
func grantees(entries []imapclient.ACLEntry) (identifiers []string) {
	for _, e := range entries {
		negative := strings.HasPrefix(e.Identifier, "-")
		if !negative && without(e.Rights, mailbox.RightPost.String()) != "" {
			identifiers = append(identifiers, e.Identifier)
		}
	}
	return identifiers
}

// askRights sends GETACL for each folder. Users may lack the right to see the rights, so commands may have failed.
func askRights(ctx context.Context, c *imapclient.Conn, folders []folder) ([]*imapclient.GetACL, error) {
	asked := make([]*imapclient.GetACL, len(folders))
	cmds := make([]imapclient.Command, len(folders))
	for i, f := range folders {
		asked[i] = &imapclient.GetACL{Mailbox: f.name}
		cmds[i] = asked[i]
	}
	return asked, imapclient.IgnoreRefusal(c.Do(ctx, cmds...))
}
