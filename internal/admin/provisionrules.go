package admin

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

func invalid(text string) error {
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "check request", Text: text}
}

func hasCode(err error, code Code) bool {
	coded, ok := errors.AsType[*CodedError](err)
	return ok && coded.Code == code
}

// checkUnprotected returns an error for the users whom no program may see or change.
func checkUnprotected(u mailbox.User) error {
	if u.Admin || u.Name == sharing.Keeper(u.Name) {
		return &CodedError{CodeProtected, u.Name + " is an administrator, or reserved for shared mailboxes"}
	}
	return nil
}

// check runs before a change, and again in its transaction.
func (t Target) check(u mailbox.User) error {
	if u.Account != t.Account {
		return &CodedError{CodeOtherAccount, u.Name + " belongs to another account"}
	}
	return checkUnprotected(u)
}

// find returns the user with a login name, if a program may see it.
func (p Provisioner) find(ctx context.Context, typed string) (mailbox.User, error) {
	name, err := p.s.Names.Normalize(typed)
	if err != nil {
		return mailbox.User{}, err
	}
	if err := checkUnprotected(mailbox.User{Name: name}); err != nil {
		return mailbox.User{}, err
	}
	u, err := p.s.directory().User(ctx, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		route := p.s.loginRoute(name)
		if route.Upstream != "" && route.Bridge == auth.NoBridge { // the user may well exist
			return u, onBackendError(name, route)
		}
		return u, &CodedError{CodeNoSuchUser, "there is no user " + name}
	case err != nil:
		return u, err
	case u.Name != name:
		return u, &CodedError{CodeOtherAccount, name + " is an alias"}
	}
	return u, checkUnprotected(u)
}

// normalizeDomain returns the normalised form of a domain, with "@" before it.
func (p Provisioner) normalizeDomain(domain string) (string, error) {
	name, err := p.s.Names.Normalize("x@" + domain)
	if err != nil || strings.ContainsAny(domain, "@*?") || !strings.Contains(name, "@") {
		return "", invalid("the domain is invalid: write it as example.org")
	}
	return mailbox.DomainQuota(name), nil
}

// A placeRule says which users of backends checkPlace accepts.
type placeRule int

const (
	onlyLocal   placeRule = iota // none
	allowRecord                  // those whose app passwords the store keeps
)

// checkPlace returns an error if a name is being migrated, or is on a backend.
func (p Provisioner) checkPlace(ctx context.Context, name string, rule placeRule) error {
	effect, err := ExplainMigration{User: name}.do(ctx, p.s)
	if err != nil {
		return err
	}
	if effect.Unfinished {
		return &CodedError{CodeMigrating, "the migration of " + name + " is unfinished"}
	}
	route := p.s.loginRoute(name)
	if route.Upstream == "" || rule == allowRecord && route.Bridge != auth.NoBridge {
		return nil
	}
	return onBackendError(name, route)
}

func onBackendError(name string, route LoginRoute) error {
	return &CodedError{CodeManagedElsewhere, name + " is a name of the backend " + route.Upstream}
}

// checkSpelling returns an error unless a normalised name is possible as a new name or alias.
func (p Provisioner) checkSpelling(ctx context.Context, name string) error {
	if strings.ContainsAny(name, "/?*") || strings.HasPrefix(name, ".") { // Dovecot makes paths and patterns of names
		return invalid(name + " is not possible: a name must not contain /, ? or *, nor begin with a dot")
	}
	const maxLocalPart, maxAddress = 64, 254 // RFC 5321 §4.5.3.1
	if local, _, _ := strings.CutLast(name, "@"); len(local) > maxLocalPart || len(name) > maxAddress {
		return invalid("a name can have 64 bytes before the @, and 254 in all")
	}
	return p.s.checkNewNames(ctx, name)
}

// checkAvailable returns an error unless a program may give a normalised name to a user. The address
// ann+bank@example.org also counts as ann@example.org, because it would take a part of that mail.
// Without a default domain, both also count as ann.
func (p Provisioner) checkAvailable(ctx context.Context, u mailbox.User, name string) error {
	forms, err := p.s.Names.Recipients(name)
	if err != nil {
		return err
	}
	for _, form := range forms {
		isOwn := form.Name != name && slices.Contains(namesOf(u), form.Name)
		if isOwn {
			continue
		}
		if err := p.checkUntaken(ctx, u, form.Name); err != nil {
			return err
		}
		if mailbox.DomainQuota(form.Name) != mailbox.DomainQuota(name) {
			// A backend with users = ["*"] has all names without a domain, but does not get this mail.
			if err := p.checkNotListed(ctx, form.Name); err != nil {
				return err
			}
			continue
		}
		if err := p.checkPlace(ctx, form.Name, onlyLocal); err != nil {
			return err
		}
		if err := p.checkNoSource(ctx, form.Name); err != nil {
			return err
		}
		if err := p.checkOtherSpelling(ctx, u, form.Name); err != nil {
			return err
		}
	}
	return nil
}

// checkOtherSpelling is checkUntaken for the other spelling of an international domain, whose user gets
// the mail for both.
func (p Provisioner) checkOtherSpelling(ctx context.Context, u mailbox.User, name string) error {
	local, domain, _ := strings.CutLast(name, "@")
	for _, spelling := range lmtp.DomainSpellings(domain) {
		other := local + "@" + spelling
		if other == name || slices.Contains(namesOf(u), other) {
			continue
		}
		if err := p.checkUntaken(ctx, u, other); err != nil {
			return err
		}
	}
	return nil
}

// checkUntaken returns an error if a name is protected, or has a user.
func (p Provisioner) checkUntaken(ctx context.Context, u mailbox.User, name string) error {
	if err := checkUnprotected(mailbox.User{Name: name}); err != nil {
		return err
	}
	holder, err := p.s.directory().User(ctx, name)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return nil
	case err != nil:
		return err
	case holder.Account == u.Account: // by the same request, sent twice
		return errConflict
	case holder.Name == name && holder.Admin:
		return checkUnprotected(holder)
	}
	return &CodedError{CodeNameTaken, "the name " + name + " is taken"}
}

// checkNoSource returns an error unless all login sources are sure that they do not have a name.
func (p Provisioner) checkNoSource(ctx context.Context, name string) error {
	if p.s.Sources == nil || p.s.Sources.Serving(name) == "" {
		return nil
	}
	_, err := p.s.Sources.AccountName(ctx, name)
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent:
		return nil
	case mailbox.Unavailable:
		return err
	}
	return &CodedError{CodeManagedElsewhere, "a login source may have the user " + name}
}

// checkNotListed is like checkNoSource, but ignores sources that cannot look up users. Such a source may
// have all names without a domain, but its users get mail only once they have an account.
func (p Provisioner) checkNotListed(ctx context.Context, name string) error {
	refusal := p.checkNoSource(ctx, name)
	if !hasCode(refusal, CodeManagedElsewhere) {
		return refusal
	}
	password, err := p.s.Sources.PasswordOf(ctx, name, true)
	if err == nil && password.Source != "" && !password.Confirmed {
		return nil
	}
	return refusal
}

// checkRemoval returns an error if a login source would give a removed user a new account, without any lock.
func (p Provisioner) checkRemoval(ctx context.Context, u mailbox.User) error {
	if err := p.checkPlace(ctx, u.Name, allowRecord); err != nil {
		return err
	}
	if !u.MayLogIn() {
		for _, name := range namesOf(u) { // an alias may be a former name
			if err := p.checkNoSource(ctx, name); err != nil {
				return err
			}
		}
		return nil
	}
	if p.s.Sources == nil || p.s.loginRoute(u.Name).Upstream != "" {
		return nil
	}
	password, err := p.s.Sources.PasswordOf(ctx, u.Name, true)
	if err == nil && password.Confirmed {
		return &CodedError{CodeManagedElsewhere, "the login source " + password.Source + " has the user " + u.Name}
	}
	return err
}
