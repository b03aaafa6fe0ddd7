package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
)

// A lookup asks the source of a backend about one login.
type lookup struct {
	proxy    *Proxy
	upstream *config.Upstream
	login    Login
	account  *loginroute.Account // gets the answer
	route    *Route              // gets the entry
}

// run finds the user's entry, decides whether the login may go on, and applies the entry.
func (k *lookup) run(ctx context.Context) error {
	l := k.login
	if !l.noCredentials && l.Mechanism == "" && l.Password == "" { // for a source, no password means no login
		return auth.ErrCredentials
	}
	entry, err := k.findEntry(ctx)
	k.route.found = entry
	switch {
	case err == nil:
		return k.apply(entry)
	case k.mayGoWithoutEntry(err):
		return nil
	case errors.Is(err, source.ErrUnknown):
		return auth.ErrCredentials
	case isRefusal(err):
		return err
	}
	return k.failure(err)
}

// failure returns the error for a source that gives no usable answer.
func (k *lookup) failure(err error) error {
	return unavailable(fmt.Errorf("source %s: %w", k.upstream.Lookup, err))
}

// findEntry returns the entry of the user whose mail is wanted.
func (k *lookup) findEntry(ctx context.Context) (source.Location, error) {
	a := k.account
	if a.Acting {
		return k.actFor(ctx, a.Name, k.login.Name)
	}
	entry, err := k.askWithFallback(ctx, a.Name, k.login.Password)
	if err == nil { // the whole name has an entry, even if it looks like bob*admin
		a.Owner, a.MasterSuffix = a.StoreName, ""
		return entry, nil
	}
	if !errors.Is(err, source.ErrUnknown) || a.MasterSuffix == "" {
		return entry, err
	}

	names := k.proxy.o.Names
	user, badUser := names.Normalize(a.Owner)
	agent, badAgent := names.Normalize(strings.TrimPrefix(a.MasterSuffix, k.upstream.MasterSeparator))
	if badUser != nil || badAgent != nil {
		return entry, err
	}
	return k.actFor(ctx, user, agent)
}

// actFor returns the entry of a user for whom an agent logs in. The server decides whether the
// agent may do so. But if the lookup verifies the user's password, the server may accept any
// password. Then the lookup must verify the agent's, and the operator must have allowed such
// logins.
func (k *lookup) actFor(ctx context.Context, user, agent string) (source.Location, error) {
	entry, err := k.askWithFallback(ctx, user, "")
	if err != nil {
		return entry, err
	}
	agentEntry, err := k.askWithFallback(ctx, agent, k.login.Password)
	if err != nil && !errors.Is(err, source.ErrUnknown) {
		return source.Location{}, err
	}
	agentAccepted := k.upstream.Identities && agentEntry.Verified
	if entry.HasPassword && !agentAccepted {
		return source.Location{}, auth.ErrCredentials
	}
	entry.PasswordChecked = agentAccepted
	return entry, nil
}

// askWithFallback is ask, but also tries the name that the server would get. An unknown name goes
// to the backend's address, so without its domain it could open the mailbox of a known user there.
func (k *lookup) askWithFallback(ctx context.Context, name, password string) (source.Location, error) {
	entry, err := k.ask(ctx, name, password)
	if !errors.Is(err, source.ErrUnknown) || k.upstream.Address == "" {
		return entry, err
	}
	onServer := k.proxy.normalize(stripDomain(k.upstream, name))
	hasParts := k.account.MasterSuffix != "" && name == k.account.Name // these are asked for next
	if onServer == name || hasParts {
		return entry, err
	}
	return k.ask(ctx, onServer, password)
}

// ask puts one question to the source.
func (k *lookup) ask(ctx context.Context, name, password string) (source.Location, error) {
	if !k.source().Wants(name) {
		return source.Location{}, source.ErrUnknown
	}
	l := k.login
	question := source.Login{
		User:     name,
		Password: password,
		Remote:   l.Remote,
		Protocol: l.Protocol,
		Port:     l.Port,
		Attempt:  l.Attempt,
		Peer:     l.Peer,
		Delivery: l.noCredentials,
	}
	return k.proxy.o.Sources.Source(k.upstream.Lookup).Locate(ctx, question, l.fresh)
}

func (k *lookup) source() *config.AuthSource { return k.proxy.o.Config().AuthSource(k.upstream.Lookup) }

// mayGoWithoutEntry reports whether a user for whom the source has returned err still has a server.
func (k *lookup) mayGoWithoutEntry(err error) bool {
	// An LMTP server of its own needs no host from the lookup, and may know further recipients.
	lmtp, _ := serviceOf(k.upstream, protocolLMTP)
	hasOwnLMTP := k.login.Protocol == protocolLMTP && lmtp.host != ""
	switch {
	case errors.Is(err, source.ErrUnknown):
		return hasOwnLMTP || k.upstream.Address != "" && !k.mayForbidProtocol()
	case errors.Is(err, source.ErrNoLookup):
		return hasOwnLMTP || len(k.upstream.Servers) > 0
	}
	return false
}

// mayForbidProtocol reports whether the source answers for each protocol. Then it may know a user
// whom it does not find for this one.
func (k *lookup) mayForbidProtocol() bool {
	s := k.source()
	return s.Wants(k.account.Name) && strings.Contains(s.Query+s.Filter, "{protocol}")
}

// apply checks an entry, and adds it to the account.
func (k *lookup) apply(entry source.Location) error {
	mechanism := strings.ToLower(k.login.Mechanism)
	if entry.HasPassword && mechanism != "" && !slices.Contains(k.upstream.Tokens, mechanism) {
		return auth.ErrCredentials // the mechanism is offered for other users, and this server may accept any token
	}
	if strings.ContainsRune(entry.User+entry.Master+entry.Password, 0) {
		return k.failure(errors.New("the name or the password for the server contains NUL"))
	}
	k.account.Verified = entry.Verified
	k.account.ServerUser = entry.User
	k.account.LookupAuth = entryAuth(entry)
	k.route.pinnedName = entry.User
	k.useSpelling(entry)
	if entry.User != "" || len(entry.Names) == 0 {
		return nil
	}
	return k.rename(entry.Names)
}

// useSpelling gives a user whose password the source has verified the source's letter case, or else lower
// case. The server may check no password, and may have another user with the client's capitals.
func (k *lookup) useSpelling(entry source.Location) {
	a := k.account
	if !entry.PasswordChecked || a.Acting || a.MasterSuffix != "" {
		return // an agent who may act for everybody chooses the name
	}
	spelling := entry.Spelling
	i := slices.IndexFunc(entry.Names, func(name string) bool { return k.proxy.normalize(name) == a.Name })
	if i >= 0 {
		spelling = entry.Names[i]
	}
	a.Owner = loginroute.WithCase(a.Name, spelling)
	a.StoreName = a.Owner
}

// entryAuth returns loginroute.Account.LookupAuth for an entry.
func entryAuth(entry source.Location) func(loginName string) imapclient.Auth {
	switch {
	case entry.Password == "":
		return nil
	case entry.Master != "":
		return func(loginName string) imapclient.Auth {
			return imapclient.SASLPlain(loginName, entry.Master, entry.Password)
		}
	}
	return func(loginName string) imapclient.Auth { return imapclient.Password(loginName, entry.Password) }
}

// rename applies the user's own names in the source, of which the first counts.
func (k *lookup) rename(names []string) error {
	p, a := k.proxy, k.account
	isOwner := func(name string) bool { return p.normalize(name) == p.normalize(a.Owner) }
	if len(names) > 1 && slices.ContainsFunc(names, isOwner) {
		return nil // the server may know no other one
	}
	written := names[0]
	name, err := p.o.Names.Normalize(written)
	if err != nil {
		return k.failure(fmt.Errorf("the user's name %q is invalid: %w", written, err))
	}
	a.Owner = written

	// user=%n gives users of different domains the same name, perhaps on different servers.
	losesDomain := !strings.Contains(written, "@") && domainOf(name) != domainOf(a.Name)
	if losesDomain || a.MasterSuffix != "" {
		k.route.pinnedName = written
		return nil
	}
	a.Name = name
	a.StoreName = loginroute.WithCase(name, written)
	return nil
}

func domainOf(name string) string {
	_, domain, _ := strings.Cut(name, "@")
	return domain
}
