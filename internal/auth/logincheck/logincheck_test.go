package logincheck

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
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
	own := Login{Name: "root", Account: root.Account, UsedAliases: []string{"used"}, Admin: true}
	forAda := Login{Name: "ada", Account: ada.Account, Agent: &auth.Agent{Name: root.Name, Account: root.Account}}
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
			Compare(t.Context(), nil, own, used, newRoot.user, newRoot.err),
			Compare(t.Context(), oneUser{user: root}, forAda, used, newAda.user, newAda.err),
			Compare(t.Context(), newRoot, forAda, used, ada, nil),
		}
		if want := []Verdict{c.own, c.user, c.agent}; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
