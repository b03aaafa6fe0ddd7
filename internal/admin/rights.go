package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// MailboxRights are the rights of one user or group on a mailbox.
type MailboxRights struct {
	Mailbox string `json:"mailbox"`
	Who     string `json:"who"`    // user or group
	Rights  string `json:"rights"` // letters of RFC 4314
}

// A RightsChange is a mailbox.RightsChange with names and letters.
type RightsChange struct {
	Mailbox string `json:"mailbox" log:"name"`
	Who     string `json:"who" log:"grantee"` // user or group
	Remove  string `json:"remove,omitempty" log:"removed"`
	Add     string `json:"add,omitempty" log:"added"`
}

// A UserGroup is a group with its members.
type UserGroup struct {
	Name    string   `json:"name"`
	Members []string `json:"members"`
}

// A MembersChange lists users to be added to a group, and to be removed from it.
type MembersChange struct {
	Add    []string `json:"add,omitempty"`
	Remove []string `json:"remove,omitempty"`
}

// ListRights returns the rights of others on the mailboxes of a user, sorted by mailbox.
type ListRights struct {
	User string `json:"-"`
}

func (o ListRights) do(ctx context.Context, s *Service) ([]MailboxRights, error) {
	u, err := s.user(ctx, o.User)
	if err != nil {
		return nil, err
	}
	acl, err := s.Store.ACLOf(ctx, []mailbox.AccountID{u.Account})
	if err != nil {
		return nil, err
	}
	boxes, err := s.Store.List(ctx, u.Account)
	if err != nil {
		return nil, err
	}
	table := sharing.NewTable(acl)
	list := []MailboxRights{} // [] in JSON
	for _, b := range boxes {
		for _, g := range table.Grants(b.ID) {
			list = append(list, MailboxRights{b.Name, g.ToName, g.Rights.String()})
		}
	}
	return list, nil
}

// EffectiveRights returns the letters of all rights that the user Who has on a mailbox of the user User: by
// name, through groups, and as an administrator.
type EffectiveRights struct {
	User    string `json:"-"`
	Mailbox string `json:"mailbox"`
	Who     string `json:"who"`
}

func (o EffectiveRights) do(ctx context.Context, s *Service) (string, error) {
	owner, err := s.user(ctx, o.User)
	if err != nil {
		return "", err
	}
	who, err := s.user(ctx, o.Who)
	if err != nil || who.Account == owner.Account {
		return "", err
	}
	box, err := s.Store.Lookup(ctx, owner.Account, mailbox.CanonicalName(o.Mailbox))
	if err != nil {
		return "", err
	}
	acl, err := s.Store.RightsOf(ctx, who.Account, []mailbox.ID{box.ID})
	if err != nil {
		return "", err
	}
	return sharing.NewTable(acl).Rights(s.sharer(who), owner.Account, box.ID).String(), nil
}

// ChangeRights changes the rights of a user or a group on a mailbox of the user User.
type ChangeRights struct {
	User string `json:"-"`
	RightsChange
}

func (o ChangeRights) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.mayMakePublic(ctx, o.User, func() error { return s.changeRights(ctx, o.User, o.RightsChange) })
}

func (s *Service) changeRights(ctx context.Context, user string, c RightsChange) error {
	owner, err := s.userByName(ctx, user)
	if err != nil {
		return err
	}
	box, err := s.Store.Lookup(ctx, owner.Account, mailbox.CanonicalName(c.Mailbox))
	if err != nil {
		return err
	}
	change := mailbox.RightsChange{Mailbox: box.ID, Owner: owner.Account}
	if change.Add, err = mailbox.ParseRights(c.Add); err != nil {
		return err
	}
	if change.Remove, err = mailbox.ParseRights(c.Remove); err != nil {
		return err
	}
	if change.Add != 0 || change.Remove == mailbox.AllRights {
		change.Remove |= mailbox.Offered // what an administrator shares needs no answer
	}
	if mailbox.IsGroup(c.Who) {
		if change.To.Group, err = s.group(c.Who); err != nil {
			return err
		}
		if change.Add != 0 && strings.HasPrefix(change.To.Group, "@") {
			if err := s.checkNewNames(ctx, "postmaster"+change.To.Group); err != nil {
				return err
			}
		}
		return s.Store.ChangeRights(ctx, change)
	}
	changes, err := s.forAllNames(ctx, c.Who, change)
	if err != nil {
		return err
	}
	for _, change := range changes {
		if err := s.Store.ChangeRights(ctx, change); err != nil {
			return err
		}
	}
	return nil
}

// forAllNames returns the changes that carry out c for a user: the account gets the added rights,
// and all names lose the removed ones. A name without a user can only lose rights.
func (s *Service) forAllNames(ctx context.Context, who string, c mailbox.RightsChange) ([]mailbox.RightsChange, error) {
	acl, err := s.Store.ACLOf(ctx, []mailbox.AccountID{c.Owner})
	if err != nil {
		return nil, err
	}
	table := sharing.NewTable(acl)
	u, err := s.user(ctx, who)
	if kind := mailbox.KindOf(err); c.Add == 0 && (kind == mailbox.NonExistent || kind == mailbox.Cannot) {
		name, _ := s.Names.Normalize(who)
		for _, g := range table.Grants(c.Mailbox) {
			if g.ToName == who || g.ToName == name {
				c.To = g.To
				return []mailbox.RightsChange{c}, nil
			}
		}
	}
	if err != nil {
		return nil, err
	}
	c.To.User = u.Account
	others := table.Revocations(s.sharer(u), c)
	switch {
	case u.Account != c.Owner:
		return append([]mailbox.RightsChange{c}, others...), nil
	case c.Add == 0 && len(others) > 0: // the owner has given rights to an own alias
		return others, nil
	}
	return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "change rights", Text: "the owner of a mailbox always has all rights"}
}

// group returns the normalised name of a group. The rules for a domain are the same as in a user
// name.
func (s *Service) group(name string) (string, error) {
	if err := mailbox.CheckGroup(name); err != nil || name[0] != '@' {
		return name, err
	}
	return s.sharedName(name)
}

// ListGroups returns the groups with names like "$team", sorted by name.
type ListGroups struct{}

func (ListGroups) do(ctx context.Context, s *Service) ([]UserGroup, error) {
	acl, err := s.Store.ACL(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(acl.Members, func(a, b mailbox.Member) int {
		return strings.Compare(a.Group+" "+a.Name, b.Group+" "+b.Name)
	})
	list := []UserGroup{} // [] in JSON
	for _, m := range acl.Members {
		if len(list) == 0 || list[len(list)-1].Name != m.Group {
			list = append(list, UserGroup{Name: m.Group})
		}
		g := &list[len(list)-1]
		g.Members = append(g.Members, m.Name)
	}
	return list, nil
}

// ChangeMembers adds and removes members of a group. A group exists while it has members.
type ChangeMembers struct {
	Name string `json:"-"`
	MembersChange
}

func (o ChangeMembers) do(ctx context.Context, s *Service) (None, error) {
	if err := mailbox.CheckGroup(o.Name); err != nil {
		return None{}, err
	}
	if !strings.HasPrefix(o.Name, "$") {
		const text = `only groups with names like "$team" have chosen members`
		return None{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "change group", Text: text}
	}
	add, err := s.accounts(ctx, o.Add)
	if err != nil {
		return None{}, err
	}
	remove, err := s.accounts(ctx, o.Remove)
	if err != nil {
		return None{}, err
	}
	return None{}, s.Store.ChangeMembers(ctx, o.Name, add, remove)
}

// CreateShared creates a mailbox that all users see below "Shared/" if they have rights on it.
// These mailboxes are in the account of a user without a password. The first one adds this user.
type CreateShared struct {
	Domain string `json:"domain,omitempty"` // of the users who see the mailbox; may be empty
	Name   string `json:"name" log:"name"`
}

func (o CreateShared) do(ctx context.Context, s *Service) (None, error) {
	name := mailbox.CanonicalName(strings.TrimPrefix(o.Name, sharing.Shared))
	if err := mailbox.CheckName(name); err != nil {
		return None{}, err
	}
	keeper := sharing.Keeper("")
	if o.Domain != "" {
		keeper = sharing.Keeper("x@" + strings.TrimPrefix(o.Domain, "@"))
	}
	keeper, err := s.Names.Normalize(keeper)
	if err != nil {
		return None{}, err
	}
	if err := s.checkNewNames(ctx, keeper); err != nil {
		return None{}, err
	}
	u, err := s.directory().User(ctx, keeper)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		u, err = s.Store.AddUser(ctx, mailbox.User{Name: keeper}, nil)
	}
	if err != nil {
		return None{}, err
	}
	var created mailstore.Info
	err = s.mayMakePublic(ctx, keeper, func() (err error) {
		created, err = s.Store.Create(ctx, u.Account, name, nil)
		return err
	})
	if err != nil {
		return None{}, err
	}
	_, err = mailstore.InheritRights(ctx, s.Store, s.Store, &created, func(parent *mailstore.Info) ([]mailbox.Grant, error) {
		grants, err := s.Store.GrantsOn(ctx, parent.ID)
		return sharing.NewTable(mailbox.ACL{Grants: grants}).Grants(parent.ID), err
	})
	return None{}, err
}

// mayMakePublic calls change. If that makes a user's account public, it ends the user's connections, because
// their logins would be refused now (sharing.IsPublic).
func (s *Service) mayMakePublic(ctx context.Context, user string, change func() error) error {
	name, _ := s.Names.Normalize(user) // change reports an invalid or unknown name
	wasPublic, _ := sharing.IsPublic(ctx, s.Store, name)
	if err := change(); err != nil || wasPublic || s.Clients == nil {
		return err
	}
	isPublic, err := sharing.IsPublic(ctx, s.Store, name)
	if isPublic {
		_, err = s.Clients.Disconnect(ctx, Selection{User: name})
	}
	return err
}

// An Offer tells whether a user sees the mailboxes that an owner shares.
type Offer struct {
	Owner string `json:"owner"`
	// State is "shown", "declined", or "waiting" for the user's answer.
	State string `json:"state"`
}

// An OfferAnswer accepts or declines all mailboxes of an owner.
type OfferAnswer struct {
	Owner  string `json:"owner" log:"name"`
	Accept bool   `json:"accept"`
}

// sharer returns a user for questions about rights.
func (s *Service) sharer(u mailbox.User) sharing.User {
	return sharing.User{
		Account:      u.Account,
		Name:         u.Name,
		Aliases:      u.Aliases,
		Admin:        u.Admin,
		TrustsDomain: s.TrustDomain == nil || s.TrustDomain(),
	}
}

// ListOffers returns the users who share mailboxes with a user, sorted by name.
type ListOffers struct {
	User string `json:"-"`
}

func (o ListOffers) do(ctx context.Context, s *Service) ([]Offer, error) {
	u, err := s.user(ctx, o.User)
	if err != nil {
		return nil, err
	}
	acl, err := s.Store.ACLFor(ctx, u.Account)
	if err != nil {
		return nil, err
	}
	public, err := s.publicGrants(ctx, u)
	acl.Grants = append(acl.Grants, public...)
	return publicOffers(sharing.NewTable(acl).Offers(s.sharer(u))), err
}

// publicGrants returns the rights on the public mailboxes that an administrator manages. Other users manage none.
func (s *Service) publicGrants(ctx context.Context, u mailbox.User) ([]mailbox.Grant, error) {
	if !u.Admin {
		return nil, nil
	}
	keeper, err := s.directory().User(ctx, sharing.Keeper(u.Name))
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	acl, err := s.Store.ACLOf(ctx, []mailbox.AccountID{keeper.Account})
	return acl.Grants, err
}

// CurrentOffers returns the same as ListOffers, without a query of the store. The list is empty if
// users cannot share mailboxes.
func (s *Service) CurrentOffers(u mailbox.User) []Offer {
	if s.Sharing == nil {
		return nil
	}
	return publicOffers(s.Sharing.Table().Offers(s.sharer(u)))
}

func publicOffers(offers []sharing.Offer) []Offer {
	list := []Offer{} // [] in JSON
	for _, o := range offers {
		state := "waiting"
		switch {
		case o.Shown:
			state = "shown"
		case o.Declined:
			state = "declined"
		}
		list = append(list, Offer{o.Name, state})
	}
	return list
}

// AnswerOffer accepts or declines all mailboxes that an owner shares with the user User. The error
// is the same for owners who share nothing with the user and for names without a user.
type AnswerOffer struct {
	User string `json:"-"`
	OfferAnswer
}

func (a AnswerOffer) do(ctx context.Context, s *Service) (None, error) {
	u, err := s.userByName(ctx, a.User)
	if err != nil {
		return None{}, err
	}
	missing := &mailbox.Error{Kind: mailbox.NonExistent, Op: "answer offer", Text: a.Owner + " shares no mailbox with this user"}
	owner, err := s.user(ctx, a.Owner)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return None{}, missing
	}
	if err != nil {
		return None{}, err
	}
	acl, err := s.Store.ACLOf(ctx, []mailbox.AccountID{owner.Account, u.Account})
	if err != nil {
		return None{}, err
	}
	for _, o := range sharing.NewTable(acl).Offers(s.sharer(u)) {
		if o.Account != owner.Account {
			continue
		}
		err := s.Store.ChangeRights(ctx, sharing.Answer(s.sharer(u), o.Owner, a.Accept))
		if err == nil && s.Sharing != nil {
			err = s.Sharing.Update(ctx, owner.Account)
		}
		return None{}, err
	}
	return None{}, missing
}

// PrivateSeen reports whether \Seen is private in a mailbox of a user (see mailstore.PrivateSeen),
// after changing this if Private is not nil.
type PrivateSeen struct {
	User    string `json:"-"`
	Mailbox string `json:"mailbox" log:"name"`
	Private *bool  `json:"private,omitempty"`
}

// IsPrivate is the answer of PrivateSeen.
type IsPrivate struct {
	Private bool `json:"private"`
}

func (o PrivateSeen) command() string {
	if o.Private == nil {
		return ""
	}
	return "mailbox seen"
}

func (o PrivateSeen) do(ctx context.Context, s *Service) (IsPrivate, error) {
	find := s.userByName
	if o.Private == nil {
		find = s.user
	}
	owner, err := find(ctx, o.User)
	if err != nil {
		return IsPrivate{}, err
	}
	box, err := s.Store.Lookup(ctx, owner.Account, mailbox.CanonicalName(o.Mailbox))
	if err != nil || o.Private == nil {
		return IsPrivate{box.PrivateSeen}, err
	}
	return IsPrivate{*o.Private}, s.Store.SetPrivateSeen(ctx, box.ID, *o.Private)
}
