package admin

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// TestOffers answers the offers of a stranger, and takes away rights that a user has given to a name
// without a user.
func TestOffers(t *testing.T) {
	s, ctx := newService(t), t.Context()
	store := s.Store.(*sqlite.Store)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var accounts []mailbox.AccountID
	for _, name := range []string{"alice@a.example", "bob@b.example"} {
		u, err := store.AddUser(ctx, mailbox.User{Name: name}, nil)
		must(err)
		accounts = append(accounts, u.Account)
	}
	inbox, err := store.Lookup(ctx, accounts[0], mailbox.Inbox)
	must(err)
	offer := func(to mailbox.Grantee) {
		t.Helper()
		must(store.ChangeRights(ctx, mailbox.RightsChange{Mailbox: inbox.ID, Owner: accounts[0], To: to, Add: mailbox.RightRead | mailbox.Offered}))
	}
	check := func(want string) {
		t.Helper()
		offers, err := s.Do(ctx, ListOffers{"bob@b.example"})
		must(err)
		rights, err := s.Do(ctx, ListRights{"alice@a.example"})
		must(err)
		if got := fmt.Sprint(offers, rights); got != want {
			t.Errorf("offers and rights are %s, want %s", got, want)
		}
	}
	answer := func(accept bool) {
		t.Helper()
		must(change(ctx, s, AnswerOffer{"bob@b.example", OfferAnswer{Owner: "alice@a.example", Accept: accept}}))
	}
	offer(mailbox.Grantee{User: accounts[1]})
	offer(mailbox.Grantee{Group: "zoe@b.example"})
	check("[{alice@a.example waiting}] [{INBOX bob@b.example r} {INBOX zoe@b.example r}]")
	answer(true)
	check("[{alice@a.example shown}] [{INBOX bob@b.example r} {INBOX zoe@b.example r}]")
	answer(false)
	must(change(ctx, s, ChangeRights{"alice@a.example", RightsChange{Mailbox: "INBOX", Who: "zoe@b.example", Remove: mailbox.AllRights.String()}}))
	check("[{alice@a.example declined}] [{INBOX bob@b.example r}]")

	// After a share by an administrator, Bob need not answer.
	must(change(ctx, s, ChangeRights{"alice@a.example", RightsChange{Mailbox: "INBOX", Who: "bob@b.example", Remove: mailbox.AllRights.String()}}))
	check("[] []")
	must(store.ChangeRights(ctx, mailbox.RightsChange{Mailbox: mailbox.ID(accounts[0]), Owner: accounts[0], To: mailbox.Grantee{User: accounts[1]}, Remove: mailbox.Declined}))
	offer(mailbox.Grantee{User: accounts[1]})
	check("[{alice@a.example waiting}] [{INBOX bob@b.example r}]")
	must(change(ctx, s, ChangeRights{"alice@a.example", RightsChange{Mailbox: "INBOX", Who: "bob@b.example", Add: "w"}}))
	check("[{alice@a.example shown}] [{INBOX bob@b.example rw}]")

	for _, err := range []error{
		change(ctx, s, AnswerOffer{"bob@b.example", OfferAnswer{Owner: "nobody@a.example"}}),
		change(ctx, s, ChangeRights{"alice@a.example", RightsChange{Mailbox: "INBOX", Who: "nobody@b.example", Remove: "r"}}),
	} {
		if mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("the error for a wrong name is %v", err)
		}
	}
}

// otherConnections lets a struct embed Connections, which has a method of its own name.
type otherConnections = Connections

// disconnected records the users of Disconnect.
type disconnected struct {
	otherConnections
	users []string
}

func (d *disconnected) Disconnect(_ context.Context, which Selection) (Ended, error) {
	d.users = append(d.users, which.User)
	return Ended{}, nil
}

// TestPublicAccountLosesItsSessions: a login source may have opened the account before.
func TestPublicAccountLosesItsSessions(t *testing.T) {
	share := func(owner string) write {
		return writeOf("", ChangeRights{User: owner, Mailbox: mailbox.Inbox, Who: "anyone", Add: "lr"})
	}
	for _, first := range []write{writeOf("", CreateShared{Name: "Team"}), share("shared")} {
		s := newService(t)
		clients := new(disconnected)
		s.Clients = clients
		for _, w := range []write{
			writeOf("", NewUser{Name: "shared"}), writeOf("", NewUser{Name: "ada"}),
			first, writeOf("", CreateShared{Name: "Sales"}), share("shared"), share("ada"),
		} {
			if err := w.run(t.Context(), s); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(clients.users, []string{"shared"}) {
			t.Errorf("%T: disconnected %v", first.operation, clients.users)
		}
	}
}
