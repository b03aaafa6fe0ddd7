package imapserver_test

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// TestFilterNeedsPost: a filter delivers mail for the account of public mailboxes only to those on
// which anyone has the right p. The filter of a user needs only the user's rights.
func TestFilterNeedsPost(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	addUser := func(u mailbox.User) mailbox.User {
		u, err := h.store.AddUser(t.Context(), u, nil)
		check(err)
		return u
	}
	filter := addUser(mailbox.User{Name: "sieve", Admin: true})
	root := addUser(mailbox.User{Name: "root", Admin: true})
	keeper := addUser(mailbox.User{Name: "shared"})
	person := addUser(mailbox.User{Name: "shared@example.org", Password: "$argon2id$"})
	alice := h.user

	addMailbox := func(owner mailbox.User, name string, anyone mailbox.Rights) {
		box, err := h.store.Create(t.Context(), owner.Account, name, nil)
		check(err)
		change := mailbox.RightsChange{
			Mailbox: box.ID,
			Owner:   owner.Account,
			To:      mailbox.Grantee{Group: mailbox.Anyone},
			Add:     anyone,
		}
		check(h.store.ChangeRights(t.Context(), change))
	}
	const insert = mailbox.RightLookup | mailbox.RightInsert
	addMailbox(keeper, "Open", insert|mailbox.RightPost)
	addMailbox(keeper, "Closed", insert)
	addMailbox(person, "Own", insert)
	addMailbox(alice, "Own", insert)

	h.options.Filters = []string{"sieve"}
	h.options.Sharing = sharing.Watch(h.store, zerolog.Nop())
	t.Cleanup(h.options.Sharing.Close)
	check(h.options.Sharing.Refresh(t.Context()))
	login := h.shaped()
	for _, c := range []struct {
		agent, user   mailbox.User
		mailbox, want string
	}{
		{filter, keeper, "Open", "OK"},
		{filter, keeper, "Closed", "NO [NOPERM]"},
		{filter, keeper, "inbox", "OK"},
		{filter, alice, "Shared/Closed", "OK"},
		{filter, alice, "Own", "OK"},
		{filter, person, "Own", "OK"},
		{root, keeper, "Closed", "OK"},
	} {
		client := login(func(l *auth.Login) {
			*l = auth.NewLogin(c.user, auth.ByPassword)
			l.Agent = &auth.Agent{Name: c.agent.Name, Account: c.agent.Account}
		})
		_, tagged := client.do("APPEND " + c.mailbox + " {4+}\r\nText")
		if !strings.Contains(tagged, c.want) {
			t.Errorf("%s for %s, to %s: got %q, want %s", c.agent.Name, c.user.Name, c.mailbox, tagged, c.want)
		}
	}
}
