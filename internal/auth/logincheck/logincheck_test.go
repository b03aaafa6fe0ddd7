package logincheck

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// oneUser answers all questions in the same way.
type oneUser struct {
	user mailbox.User
	err  error
}

func (o oneUser) User(context.Context, string) (mailbox.User, error) { return o.user, o.err }

// TestCompare applies each change to the user of an own login, and to both users of an agent's login.
func TestCompare(t *testing.T) {
	used := func(hash string) bool { return hash == "hash" }
	ada := mailbox.User{Name: "ada", Account: mailbox.AccountID{1}, Password: "hash", Aliases: []string{"used", "other"}}
	root := mailbox.User{Name: "root", Account: mailbox.AccountID{2}, Password: "hash", Aliases: ada.Aliases, Admin: true}
	own := Login{Name: "root", Account: root.Account, Aliases: []string{"used"}, Admin: true, Used: used}
	forAda := Login{Name: "ada", Account: ada.Account, Agent: &root, Used: used}
	for name, c := range map[string]struct {
		change           func(*oneUser)
		own, user, agent Verdict
	}{
		"nothing":      {func(*oneUser) {}, Valid, Valid, Valid},
		"outage":       {func(o *oneUser) { o.err = errors.New("down") }, Unknown, Unknown, Unknown},
		"removed":      {func(o *oneUser) { o.err = &mailbox.Error{Kind: mailbox.NonExistent} }, Removed, Removed, AgentBarred},
		"new owner":    {func(o *oneUser) { o.user.Account[1] = 1 }, Removed, Removed, AgentBarred},
		"disabled":     {func(o *oneUser) { o.user.Disabled = true }, Disabled, Disabled, AgentBarred},
		"locked":       {func(o *oneUser) { o.user.Password = "!hash" }, Disabled, Valid, AgentBarred},
		"renamed":      {func(o *oneUser) { o.user.Name = "new" }, Renamed, Renamed, AgentBarred},
		"new password": {func(o *oneUser) { o.user.Password = "new" }, NewPassword, Valid, AgentBarred},
		"used alias":   {func(o *oneUser) { o.user.Aliases = []string{"other"} }, AliasRemoved, Valid, Valid},
		"other alias":  {func(o *oneUser) { o.user.Aliases = []string{"used", "new"} }, Valid, Valid, Valid},
		"demoted":      {func(o *oneUser) { o.user.Admin = false }, Demoted, Valid, AgentBarred},
		"promoted":     {func(o *oneUser) { o.user.Admin = true }, Valid, AgentBarred, Valid},
	} {
		newRoot, newAda := oneUser{user: root}, oneUser{user: ada}
		c.change(&newRoot)
		c.change(&newAda)
		got := []Verdict{
			own.Compare(t.Context(), nil, newRoot.user, newRoot.err),
			forAda.Compare(t.Context(), oneUser{user: root}, newAda.user, newAda.err),
			forAda.Compare(t.Context(), newRoot, ada, nil),
		}
		if want := []Verdict{c.own, c.user, c.agent}; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestUsedAliases(t *testing.T) {
	lower := func(name string) (string, error) { return strings.ToLower(name), nil }
	for _, c := range []struct {
		user, identity string
		agent          *mailbox.User
		want           string
	}{
		{"ada", "", nil, ""},
		{"Info", "", nil, "info"},
		{"ada", "info", nil, "info"},
		{"info*root", "", new(mailbox.User), "info"},
		{"root", "info", new(mailbox.User), "info"},
	} {
		u := mailbox.User{Name: "ada", Aliases: []string{"info", "sales"}, Agent: c.agent}
		if got := UsedAliases(&u, lower, c.user, c.identity); strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
