package proxy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/mailbox"
)

// An Account is a user's mail on a backend.
type Account struct {
	Upstream *config.Upstream
	Name     string // normalised, after the lookup has renamed the user; for the log and administrators
	// LoginName is the name with which the proxy logs in to the server.
	LoginName string
	// PoolKey is the mailbox that the server opens for LoginName, as a normalised name. All logins with
	// the same key get the same server. It is empty unless a pool has the user.
	PoolKey string

	storeName string // see loginroute.Account
	poolLogin connpool.Login
	// pinnedName is LoginName if the lookup may give the same Name another mailbox later.
	pinnedName string
}

// ID returns the ID that the events of the account have.
func (a *Account) ID() mailbox.AccountID { return a.user().Account }

// Find returns the account of the user with this normalised name, without a login. Upstream is nil for
// a local user. address is that of the IMAP server; it is empty in a pool.
func (p *Proxy) Find(ctx context.Context, name string) (a Account, address string, err error) {
	if !p.Serves(name) {
		return Account{Name: name}, "", nil
	}
	r, err := p.account(ctx, withoutClient(name, auth.ProtocolIMAP))
	if err != nil {
		return a, "", noRecipient(err)
	}
	if r.PoolKey == "" {
		r.Server, err = service{upstream: r.Upstream}.at(r.found)
		if err != nil {
			return a, "", unavailable(err)
		}
	}
	return r.Account, r.Address, nil
}

// account returns a route that has no server yet.
func (p *Proxy) account(ctx context.Context, l Login) (*Route, error) {
	u := p.UpstreamOf(l.Name)
	if u == nil { // a reload has just changed the patterns
		return nil, unavailable(errors.New("no [[upstream]] has this user"))
	}
	known := p.placementOf(l.Name)
	if known.Place != "" { // the backend may not know an alias
		l.Name = known.User
	}
	r, err := p.accountAt(ctx, u, l)
	if err != nil && known.Place != "" {
		return nil, deferUnknown(err, l, known.User)
	}
	if err != nil {
		return nil, err
	}
	record, err := p.enter(ctx, r, l.Protocol)
	if err != nil {
		return nil, err
	}
	if record.Place != "" {
		return p.followPlacement(ctx, r, l, record)
	}
	// Administrators move accounts, which may have other names than the login.
	c := p.o.Config()
	owner := p.ownerOf(r, l.Protocol)
	to := cmp.Or(p.movedTo(c, owner), p.movedTo(c, r.PoolKey))
	if to == nil {
		err = cmp.Or(p.CheckMove(u, owner), p.CheckMove(u, r.PoolKey))
	}
	if err != nil {
		return nil, err
	}
	if to == nil || to.Name == u.Name {
		return r, nil
	}
	r, err = p.accountAt(ctx, to, l)
	if err != nil {
		return nil, err
	}
	record, err = p.enter(ctx, r, l.Protocol)
	if err != nil || record.Place == "" {
		return r, err
	}
	return p.followPlacement(ctx, r, l, record)
}

// accountAt returns the account of a login on a backend, and the credentials for it.
func (p *Proxy) accountAt(ctx context.Context, u *config.Upstream, l Login) (*Route, error) {
	withGrant, err := usesGrant(u, l)
	if err != nil {
		return nil, err
	}
	withMaster := usesMasterBridge(u, l)
	loginRules := rules(u, l.Protocol)
	if u.Login == config.LoginMaster {
		loginRules.Master = func(loginName string) imapclient.Auth { return p.rotatingMaster(u, loginName) }
	}
	if withGrant || withMaster { // an app password belongs to the whole normalised name
		l.User = l.Name
		loginRules.Identities = false
		loginRules.MasterSeparator = ""
	}
	client := loginroute.Client{
		Name:      l.Name,
		Written:   l.User,
		Identity:  l.Identity,
		Password:  l.Password,
		Token:     l.Token,
		Mechanism: l.Mechanism,
		Remote:    l.Remote,
	}
	a, err := loginRules.Begin(client)
	if err != nil {
		return nil, authError(err)
	}
	r := &Route{Upstream: u}
	if u.Lookup != "" && !l.noLookup {
		k := lookup{proxy: p, upstream: u, login: l, account: a, route: r}
		if err := k.run(ctx); err != nil {
			return nil, err
		}
	}
	if err := a.Complete(); err != nil {
		return nil, authError(err)
	}
	if withMaster { // not Verified: the backend must see a login, even of a client that only sends mail
		a.Own = *a.Master
	}

	r.Name = a.Name
	r.LoginName = a.LoginName
	r.storeName = a.StoreName
	r.poolLogin = a.Login()
	r.Own = a.Own
	r.Master = a.Master
	r.Verified = a.Verified
	if withGrant {
		p.useGrant(r, cmp.Or(l.Protocol, auth.ProtocolIMAP))
	}
	if inPool(u, r.found.Host) {
		r.PoolKey = p.poolKey(r)
	}
	return r, nil
}

// rules returns the rules of a backend for the logins or deliveries of a protocol, without Master.
func rules(u *config.Upstream, protocol string) loginroute.Rules {
	r := loginroute.Rules{Identities: u.Identities, StripDomain: u.StripDomain, ManyServers: manyServers(u)}
	// An address may contain the separator, and so may the name for which an app password was issued.
	if protocol != protocolLMTP && u.Login != config.LoginOAuth {
		r.MasterSeparator = u.MasterSeparator
	}
	return r
}

// poolKey returns Account.PoolKey.
func (p *Proxy) poolKey(r *Route) string {
	name := r.LoginName
	if len(r.found.Names) > 1 && r.found.User == "" { // in any order, and the login may have either
		name = stripDomain(r.Upstream, slices.Min(r.found.Names))
	}
	owner, _ := cutMaster(r.Upstream, name)
	return p.normalize(owner)
}

// normalize returns the normalised form of a name on a server, even if Starling would not accept it.
func (p *Proxy) normalize(name string) string {
	if normal, err := p.o.Names.Normalize(name); err == nil {
		return normal
	}
	return strings.ToLower(name)
}

// token returns the credentials for a login with the client's token.
func token(name string, c auth.Credentials) imapclient.Auth {
	return loginroute.Token(name, c.Mechanism, c.Token)
}

// manyServers reports whether the users of a backend can have different servers.
func manyServers(u *config.Upstream) bool { return u.Lookup != "" || len(u.Servers) > 0 }

// inPool reports whether the director chooses the server of a user for whom the lookup names this host,
// or none. A host outside of the pool has storage of its own.
func inPool(u *config.Upstream, host string) bool {
	return slices.ContainsFunc(u.ServerAddresses(), func(address string) bool {
		member, _, _ := net.SplitHostPort(address)
		return host == "" || strings.EqualFold(member, strings.Trim(host, "[]"))
	})
}

// cutMaster splits a name such as bob*admin, with which a master user logs in, into bob and *admin.
func cutMaster(u *config.Upstream, name string) (owner, master string) {
	return loginroute.CutMaster(name, u.MasterSeparator)
}

func stripDomain(u *config.Upstream, name string) string {
	return loginroute.Rules{StripDomain: u.StripDomain}.ServerName(name)
}

// IgnoresDomain reports whether a normalised name opens the same account with each domain of its backend.
func (p *Proxy) IgnoresDomain(name string) bool {
	u := p.UpstreamOf(name)
	return u != nil && u.StripDomain && u.Lookup == "" // a lookup may give each domain another server
}

// DiffersOnlyInDomain reports whether two normalised names have the same local part and the same backend.
func (p *Proxy) DiffersOnlyInDomain(name, other string) bool {
	local, _, _ := strings.Cut(name, "@")
	otherLocal, _, _ := strings.Cut(other, "@")
	return local == otherLocal && p.UpstreamOf(name) == p.UpstreamOf(other)
}

// MayBeSameAccount reports whether a backend may open one account for two different normalised names,
// such as ann@example.org, ann and ann*master. Names with different domains count as different users.
func (p *Proxy) MayBeSameAccount(name, other string) bool {
	local, domain, onBackend := p.splitOwner(name)
	otherLocal, otherDomain, otherOnBackend := p.splitOwner(other)
	domainsAgree := domain == otherDomain || domain == "" || otherDomain == ""
	return name != other && onBackend && otherOnBackend && local == otherLocal && domainsAgree
}

// splitOwner returns the parts of a name without its master user, and whether a backend serves the name.
func (p *Proxy) splitOwner(name string) (local, domain string, onBackend bool) {
	u := p.UpstreamOf(name)
	if u == nil {
		return "", "", false
	}
	owner, _ := cutMaster(u, name)
	local, domain, _ = strings.Cut(owner, "@")
	return local, domain, true
}
