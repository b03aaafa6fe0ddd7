package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// An Account is a user's mail on an upstream.
type Account struct {
	Upstream *config.Upstream
	Name     string // normalised, after the lookup has renamed the user; for the log and administrators
	// LoginName is the name with which the proxy logs in to the server.
	LoginName string
	// PoolKey is the mailbox that the server opens for LoginName, as a normalised name. All logins with
	// the same key get the same server. It is empty unless a pool has the user.
	PoolKey string

	// storeName identifies the account in package upstream, so clients download their mail again if it
	// changes. It has the letter case that the client has written, since the server may distinguish Ada
	// and ada.
	storeName string
	// pinnedName is LoginName if the lookup may give the same Name another mailbox later.
	pinnedName string
	acting     bool // another user logs in for this one, by an authorization identity
}

// Find returns the account of the user with this normalised name, without a login. Upstream is nil for
// a local user. address is that of the IMAP server; it is empty in a pool.
func (p *Proxy) Find(ctx context.Context, name string) (a Account, address string, err error) {
	if !p.Serves(name) {
		return Account{Name: name}, "", nil
	}
	r, err := p.account(ctx, Login{Name: name, Credentials: auth.Credentials{Protocol: auth.ProtocolIMAP}, nobody: true})
	if err != nil {
		return a, "", noRecipient(err)
	}
	if r.PoolKey == "" {
		if r.Server, err = (service{upstream: r.Upstream}).at(r.found); err != nil {
			return a, "", unavailable(err)
		}
	}
	return r.Account, r.Address, nil
}

// account returns a route that has no server yet.
func (p *Proxy) account(ctx context.Context, l Login) (*Route, error) {
	u := p.UpstreamOf(l.Name)
	if u == nil { // a reload has just changed the patterns
		return nil, unavailable(errors.New("no upstream has this user"))
	}
	r, err := p.accountAt(ctx, u, l)
	if err != nil {
		return nil, err
	}
	// Administrators move accounts, which may have other names than the login.
	if to := p.movedTo(p.o.Config(), cmp.Or(r.PoolKey, r.Name)); to != nil && to.Name != u.Name {
		return p.accountAt(ctx, to, l)
	}
	return r, nil
}

// accountAt returns the account of a login on an upstream, and the credentials for it.
func (p *Proxy) accountAt(ctx context.Context, u *config.Upstream, l Login) (*Route, error) {
	self := withCase(l.Name, l.User)
	r := &Route{Account: Account{Upstream: u, Name: l.Name, storeName: self}}
	if r.acting = l.Identity != "" && l.Identity != l.User && l.Identity != l.Name; r.acting {
		if !u.Identities {
			return nil, &mailbox.Error{Kind: mailbox.NoPerm, Op: "login", Text: "acting for another user is not allowed"}
		}
		r.Name, r.storeName = l.Identity, l.Identity
	}
	if l.Mechanism != "" && (r.acting || l.Mechanism != auth.OAuthBearer && l.Mechanism != auth.XOAuth2) {
		return nil, auth.ErrCredentials
	}
	owner, master := r.storeName, ""
	if l.Protocol != protocolLMTP {
		owner, master = cutMaster(u, r.storeName)
	}
	if u.Lookup != "" && !l.noLookup {
		var err error
		if owner, master, err = p.lookUp(ctx, r, l, owner, master); err != nil {
			return nil, err
		}
	}
	// An empty authorization identity means the user who logs in (RFC 4616 §2). So with a master
	// user, a name that is empty without its domain would open the master's own mailboxes.
	if stripDomain(u, owner) == "" || stripDomain(u, self) == "" {
		return nil, auth.ErrCredentials
	}
	r.LoginName = cmp.Or(r.found.User, stripDomain(u, owner)) + stripDomain(u, master)
	if !manyServers(u) { // on different servers, users without their domains could have the same name
		r.storeName = r.LoginName
	}
	if inPool(u, r.found.Host) {
		r.PoolKey = p.poolKey(r)
	}
	r.setCredentials(l, stripDomain(u, self))
	return r, nil
}

// lookUp asks the upstream's lookup about a login, and notes the answer in r. owner and master are the
// parts of a name such as bob*admin. It returns them as the lookup has changed them.
func (p *Proxy) lookUp(ctx context.Context, r *Route, l Login, owner, master string) (_, _ string, err error) {
	u := r.Upstream
	if !l.nobody && l.Mechanism == "" && l.Password == "" { // for a source, no password means no login
		return "", "", auth.ErrCredentials
	}
	ask := func(name, password string) (source.Location, error) {
		found, err := p.ask(ctx, u, l, name, password)
		// An unknown name would go to the upstream's address, and open the mailbox of this user there.
		if same := p.normalize(stripDomain(u, name)); errors.Is(err, source.ErrUnknown) && u.Address != "" && same != name && (master == "" || name != r.Name) {
			return p.ask(ctx, u, l, same, password)
		}
		return found, err
	}
	if r.acting {
		r.found, err = actFor(u, ask, r.Name, l.Name, l.Password)
	} else if r.found, err = ask(r.Name, l.Password); err == nil { // the whole name has an entry
		owner, master = r.storeName, ""
	} else if errors.Is(err, source.ErrUnknown) && master != "" {
		user, badUser := p.o.Names.Normalize(owner)
		agent, badAgent := p.o.Names.Normalize(master[len(u.MasterSeparator):])
		if badUser == nil && badAgent == nil {
			r.found, err = actFor(u, ask, user, agent, l.Password)
		}
	}
	// An LMTP server of its own needs no host from the lookup, and may know further recipients.
	lmtp, _ := serviceOf(u, protocolLMTP)
	hostKnown := l.Protocol == protocolLMTP && lmtp.host != ""
	// A source that answers for each protocol may know the user, and forbid this protocol.
	s := p.o.Config().AuthSource(u.Lookup)
	mayForbid := s.Wants(r.Name) && strings.Contains(s.Query+s.Filter, "{protocol}")
	switch {
	case errors.Is(err, source.ErrUnknown) && (u.Address != "" && !mayForbid || hostKnown),
		errors.Is(err, source.ErrNoLookup) && (len(u.Servers) > 0 || hostKnown):
		return owner, master, nil
	case errors.Is(err, source.ErrUnknown):
		return "", "", auth.ErrCredentials
	case isRefusal(err):
		return "", "", err
	case err == nil && r.found.HasPassword && l.Mechanism != "" && !slices.Contains(u.Tokens, strings.ToLower(l.Mechanism)):
		return "", "", auth.ErrCredentials // the mechanism is offered for other users, and this server may accept any token
	case err == nil && strings.ContainsRune(r.found.User+r.found.Master+r.found.Password, 0):
		err = errors.New("the name or the password for the server contains NUL")
	case err == nil:
		r.Verified, r.pinnedName = r.found.Verified, r.found.User
		owner, err = p.rename(r, owner, master)
	}
	if err != nil {
		return "", "", unavailable(fmt.Errorf("source %s: %w", u.Lookup, err))
	}
	return owner, master, nil
}

// ask puts one question to the upstream's lookup.
func (p *Proxy) ask(ctx context.Context, u *config.Upstream, l Login, name, password string) (source.Location, error) {
	if !p.o.Config().AuthSource(u.Lookup).Wants(name) {
		return source.Location{}, source.ErrUnknown
	}
	q := source.Login{User: name, Password: password, Remote: l.Remote, Protocol: l.Protocol, Port: l.Port, Attempt: l.Attempt, Delivery: l.nobody}
	return p.o.Sources.Source(u.Lookup).Locate(ctx, q, l.fresh)
}

// actFor returns the entry of a user for whom an agent logs in. The server decides whether the agent may
// do so. But if the lookup verifies the user's password, the server may accept any password. Then the
// lookup must verify the agent's, and the operator must have allowed such logins.
func actFor(u *config.Upstream, ask func(name, password string) (source.Location, error), user, agent, password string) (source.Location, error) {
	found, err := ask(user, "")
	if err != nil {
		return found, err
	}
	own, err := ask(agent, password)
	if err != nil && !errors.Is(err, source.ErrUnknown) {
		return source.Location{}, err
	}
	if found.HasPassword && !(u.Identities && own.Verified) {
		return source.Location{}, auth.ErrCredentials
	}
	return found, nil
}

// rename applies the user's own name in the lookup, and returns it in place of owner.
func (p *Proxy) rename(r *Route, owner, master string) (string, error) {
	names := r.found.Names
	if len(names) == 0 || r.found.User != "" {
		return owner, nil
	}
	if len(names) > 1 && slices.ContainsFunc(names, func(n string) bool { return p.normalize(n) == p.normalize(owner) }) {
		return owner, nil // the server may know no other one
	}
	name, err := p.o.Names.Normalize(names[0])
	if err != nil {
		return "", fmt.Errorf("the user's name %q is invalid: %w", names[0], err)
	}
	// user=%n gives users of different domains the same name, perhaps on different servers.
	if master != "" || !strings.Contains(names[0], "@") && domainOf(name) != domainOf(r.Name) {
		r.pinnedName = names[0]
	} else {
		r.Name, r.storeName = name, withCase(name, names[0])
	}
	return names[0], nil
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

// setCredentials sets Own and Master. self is the server's name for the user who logs in.
func (r *Route) setCredentials(l Login, self string) {
	switch {
	case l.Mechanism != "":
		r.Own = token(r.LoginName, l.Credentials)
	case r.acting:
		r.Own = conn.SASLPlain(r.LoginName, self, l.Password)
	default:
		r.Own = conn.Password(r.LoginName, l.Password)
	}
	switch u := r.Upstream; {
	case r.found.Password != "" && r.found.Master != "":
		r.Master = new(conn.SASLPlain(r.LoginName, r.found.Master, r.found.Password))
	case r.found.Password != "":
		r.Master = new(conn.Password(r.LoginName, r.found.Password))
	case u.Login == config.LoginMaster:
		m := upstream.Master{User: u.MasterUser, Password: u.MasterPassword}
		if u.MasterStyle == config.MasterSeparator {
			m.Separator = u.MasterSeparator
		}
		r.Master = new(m.Auth(r.LoginName))
	}
}

// token returns the credentials for a login with the client's token.
func token(name string, c auth.Credentials) conn.Auth {
	if c.Mechanism == auth.XOAuth2 {
		return conn.XOAuth2(name, c.Token)
	}
	return conn.OAuthBearer(name, "", 0, c.Token)
}

// manyServers reports whether the users of an upstream can have different servers.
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
	if i := strings.Index(name, u.MasterSeparator); i > 0 {
		return name[:i], name[i:]
	}
	return name, ""
}

func stripDomain(u *config.Upstream, name string) string {
	if u.StripDomain {
		name, _, _ = strings.Cut(name, "@")
	}
	return name
}

func domainOf(name string) string {
	_, domain, _ := strings.Cut(name, "@")
	return domain
}

// withCase returns a normalised name with the letter case that it was written in before the @. If the
// two names differ in more than that, it returns the normalised name.
func withCase(name, written string) string {
	end := strings.LastIndexByte(name, '@')
	if end < 0 {
		end = len(name)
	}
	if i := strings.LastIndexByte(written, '@'); i >= 0 {
		written = written[:i]
	}
	if strings.EqualFold(written, name[:end]) {
		return written + name[end:]
	}
	return name
}
