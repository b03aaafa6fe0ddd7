package sharing

import (
	"context"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A oneAccount implements Accounts.
type oneAccount struct {
	user   mailbox.User
	boxes  []mailstore.Info
	grants []mailbox.Grant
}

func (a oneAccount) User(context.Context, string) (mailbox.User, error) { return a.user, nil }

func (a oneAccount) List(context.Context, mailbox.AccountID) ([]mailstore.Info, error) {
	return a.boxes, nil
}

func (a oneAccount) ACLOf(context.Context, []mailbox.AccountID) (mailbox.ACL, error) {
	return mailbox.ACL{Grants: a.grants}, nil
}

func TestIsPublic(t *testing.T) {
	keeper := mailbox.User{Name: "shared@example.org", Account: mailbox.NewAccountID()}
	withPassword := keeper
	withPassword.Password = "hash"
	other := keeper
	other.Name = "ann@example.org"
	public := []mailstore.Info{{Name: mailbox.Inbox}, {Name: "Payroll"}}
	personal := []mailstore.Info{public[0], public[1], {Name: "Sent", SpecialUse: []imap.MailboxAttr{imap.MailboxAttrSent}}}
	grants := []mailbox.Grant{{
		Owner: keeper.Account, OwnerName: keeper.Name,
		To: mailbox.Grantee{Group: mailbox.Anyone}, ToName: mailbox.Anyone, Rights: mailbox.RightPost,
	}}
	toItself := []mailbox.Grant{grants[0]}
	toItself[0].To = mailbox.Grantee{User: keeper.Account}
	for name, c := range map[string]struct {
		account oneAccount
		want    bool
	}{
		"shared":                {oneAccount{keeper, public, grants}, true},
		"not yet shared":        {oneAccount{keeper, public, nil}, true},
		"only INBOX":            {oneAccount{keeper, public[:1], nil}, false},
		"a person":              {oneAccount{keeper, personal, nil}, false},
		"a person who shares":   {oneAccount{keeper, personal, grants}, true},
		"a person's own rights": {oneAccount{keeper, personal, toItself}, false},
		"with a password":       {oneAccount{withPassword, public, grants}, false},
		"another name":          {oneAccount{other, public, grants}, false},
	} {
		got, err := IsPublic(t.Context(), c.account, c.account.user.Name)
		if got != c.want || err != nil {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}
