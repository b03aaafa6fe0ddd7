package transfer

import (
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// A Login has the two names of an imported user.
type Login struct {
	Here  string // the login name in the store, normalised
	There string // the login name at the source
}

// Guests finds the users in the store whom the ACLs of one owner's folders mean.
type Guests struct {
	Owner  Login
	Logins []Login // all users of the import
	// FindUser returns the login name of the store's user who has a name or alias in any spelling, or "".
	FindUser func(ctx context.Context, name string) (string, error)
}

// A Guest is the answer of Guests.Find.
type Guest struct {
	// Name is a user or a group of the store. Without a Refusal, it is not empty. With one, it may be a user
	// whom the identifier has meant earlier, such as before a rename. That user can only lose rights.
	Name    string
	Refusal string // the reason why nobody gets the rights
}

// Find returns the user or group for a Grant.Who. That is the imported user with this login at the source,
// or else the store's user of exactly this name. Dovecot compares names byte by byte, and knows no aliases.
func (g Guests) Find(ctx context.Context, who string) (Guest, error) {
	if who == mailbox.Anyone || who == authenticated {
		return Guest{Name: everybody(g.Owner.Here)}, nil
	}
	imported, isImported := g.importedUser(who)
	if isImported {
		return Guest{Name: imported.Here}, nil
	}
	domain := mailbox.DomainQuota(g.Owner.Here)
	if strings.Contains(who, "@") || domain == "" {
		return g.storedUser(ctx, who, who)
	}

	inDomain, err := g.storedUser(ctx, who, who+domain)
	if err != nil {
		return Guest{}, err
	}
	sourceHasDomains := strings.Contains(g.Owner.There, "@")
	if inDomain.Refusal == "" && !sourceHasDomains {
		return inDomain, nil
	}
	bare, err := g.storedUser(ctx, who, who)
	if err != nil || bare.Refusal == "" {
		return bare, err
	}
	if sourceHasDomains {
		inDomain.Refusal = "the name lacks a domain, unlike the owner's"
	}
	return inDomain, nil
}

// importedUser returns the user of the import who has this login at the source. Most servers convert logins
// to lower case.
func (g Guests) importedUser(who string) (Login, bool) {
	if who == g.Owner.There {
		return g.Owner, true
	}
	i := slices.IndexFunc(g.Logins, func(l Login) bool { return l.There == who })
	if i < 0 && who == strings.ToLower(who) {
		i = slices.IndexFunc(g.Logins, func(l Login) bool { return strings.EqualFold(l.There, who) })
	}
	if i < 0 {
		return Login{}, false
	}
	return g.Logins[i], true
}

// storedUser returns the store's user with this login name, as the guest for the identifier who.
func (g Guests) storedUser(ctx context.Context, who, name string) (Guest, error) {
	user, err := g.FindUser(ctx, name)
	if err != nil {
		return Guest{}, err
	}
	guest := Guest{Name: user}
	switch {
	case user == "":
		guest.Refusal = "there is no such user"
	case user != name:
		guest.Refusal = "this is an alias or another spelling of " + user
	case user != g.Owner.Here && g.hasOtherLogin(user, who):
		guest.Refusal = user + " has another name on the old server"
	}
	return guest, nil
}

// hasOtherLogin reports whether the import knows that a user of the store was not called who at the source.
// A server may add a default domain to a login.
func (g Guests) hasOtherLogin(user, who string) bool {
	local, _, _ := strings.Cut(who, "@")
	isListed := false
	for _, l := range g.Logins {
		if l.Here != user {
			continue
		}
		if strings.EqualFold(l.There, local) {
			return false
		}
		isListed = true
	}
	return isListed
}

// everybody returns the group that stands for all users of the owner's former server. Users of other
// domains may be strangers.
func everybody(owner string) string {
	domain := mailbox.DomainQuota(owner)
	if domain == "" {
		return mailbox.Anyone
	}
	return domain
}
