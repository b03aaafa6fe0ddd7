package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/base/hostport"
	"github.com/starling-mail/starling/internal/migration/plan"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// decisionOn returns the decision of administrators on a user. It is zero if there is none.
func (p *Proxy) decisionOn(user string) director.Decision {
	d, ok := p.director.(interface {
		DecisionOn(user string) director.Decision
	})
	if !ok {
		return director.Decision{}
	}
	return d.DecisionOn(user)
}

func (p *Proxy) migratedToStore(user string) bool { return p.decisionOn(user).Value == director.Local }

// migratedToHost returns the address that replaces the answer of a backend's lookup for a user, or "".
func (p *Proxy) migratedToHost(user string, u *config.Upstream) string {
	address, found := strings.CutPrefix(p.decisionOn(user).Value, u.Name+director.OnHost)
	if !found || u.Lookup == "" {
		return ""
	}
	return address
}

// setHost puts a route without a server on a host outside of any pool, unless address is empty.
func (r *Route) setHost(address string) {
	if address == "" {
		return
	}
	if r.found.PortForProtocol {
		r.found.TLS = ""
		r.found.PortForProtocol = false
	}
	r.found.SetHost(address)
	r.PoolKey = ""
}

// ownerOf returns the user whose mail a route opens: bob for the login bob*admin.
func (p *Proxy) ownerOf(r *Route, protocol string) string {
	owner, master := cutMaster(r.Upstream, r.Name)
	if master == "" || protocol == protocolLMTP {
		return r.Name
	}
	if _, domain, ok := strings.Cut(master, "@"); ok && !strings.Contains(owner, "@") {
		owner += "@" + domain
	}
	return p.normalize(owner)
}

// explainMigration returns a step for Explain if a migration has decided on a user.
func (p *Proxy) explainMigration(user string) []string {
	d := p.decisionOn(user)
	m := d.Migration
	when := d.At.Format(time.DateTime) + " UTC"
	switch m.State {
	case director.Copying:
		return []string{fmt.Sprintf("a migration from %s to %s is unfinished since %s", m.From, m.To, when)}
	case director.Switching:
		return []string{fmt.Sprintf("logins and deliveries wait since %s: the node %s is switching the user from %s to %s",
			when, d.By, m.From, m.To)}
	case director.Done:
		return []string{fmt.Sprintf("the user was migrated from %s to %s at %s", m.From, m.To, when)}
	}
	return nil
}

// A Storage is a place for a user's mail, as the source or the target of a migration.
type Storage struct {
	plan.Side
	// Decision is the value of director.Moved that leads there.
	Decision string
	// Account is zero for the own store.
	Account mailbox.AccountID

	route *Route // nil for the own store
}

var ownStore = &Storage{Side: plan.Side{Name: plan.Local}, Decision: director.Local}

// StorageOf returns the place that serves a user now. In a pool, the user keeps the server until
// Release.
func (p *Proxy) StorageOf(ctx context.Context, user string) (*Storage, error) {
	if !p.Serves(user) {
		return ownStore, nil
	}
	r, err := p.Route(ctx, withoutClient(user, auth.ProtocolIMAP))
	if err != nil {
		return nil, noRecipient(err)
	}
	if owner := p.ownerOf(r, auth.ProtocolIMAP); owner != user {
		r.Release()
		return nil, fmt.Errorf("this is another name of %s: migrate that user", owner)
	}
	return storageAt(r), nil
}

func storageAt(r *Route) *Storage {
	s := &Storage{Decision: r.Upstream.Name, Account: r.user().Account, route: r}
	s.Side = plan.Side{
		Name:           r.Upstream.Name,
		Upstream:       r.Upstream.Name,
		Address:        r.Address,
		TLS:            config.UpstreamImplicit,
		AnyCertificate: r.AnyCertificate,
	}
	s.LoginName, _ = cutMaster(r.Upstream, r.LoginName) // a lookup may name bob*admin
	switch r.Security {
	case conn.StartTLS:
		s.TLS = config.UpstreamStartTLS
	case conn.Plain:
		s.TLS = config.UpstreamNone
	}
	if r.Upstream.Lookup != "" && r.PoolKey == "" {
		s.Name += "/" + r.Address
	}
	return s
}

// StorageNamed returns the place that a user would have with plan.Request.To.
func (p *Proxy) StorageNamed(ctx context.Context, user, name string) (*Storage, error) {
	upstream, address, _ := strings.Cut(name, "/")
	c := p.o.Config()
	i := slices.IndexFunc(c.Upstreams, func(u config.Upstream) bool { return u.Name == upstream })
	if i < 0 && name == plan.Local || name == director.Local {
		return ownStore, nil
	}
	if i < 0 {
		return nil, fmt.Errorf("there is no [[upstream]] %q; the own store is %q", upstream, plan.Local)
	}
	u := &c.Upstreams[i]
	r, err := p.accountAt(ctx, u, withoutClient(user, auth.ProtocolIMAP))
	if err != nil {
		return nil, fmt.Errorf("[[upstream]] %s: %w", u.Name, noRecipient(err))
	}
	decision, err := p.chooseServer(r, address)
	if err != nil {
		return nil, err
	}
	r.Server, err = service{upstream: u}.at(r.found)
	if err != nil {
		return nil, err
	}
	s := storageAt(r)
	s.Decision = decision
	return s, nil
}

// chooseServer sets the host of a route to address, or to a server of its pool if address is empty. It
// returns Storage.Decision.
func (p *Proxy) chooseServer(r *Route, address string) (string, error) {
	u := r.Upstream
	servers := u.ServerAddresses()
	host, _, err := net.SplitHostPort(address)
	switch {
	case address == "" && r.PoolKey == "":
		return u.Name, nil
	case address == "":
		i := slices.IndexFunc(servers, func(server string) bool { return p.director.Usable(u.Name, server) })
		if i < 0 {
			return "", fmt.Errorf("no server of the pool %s is usable", u.Name)
		}
		r.found = poolServer(servers[i])
		return u.Name, nil
	case err != nil || host == "":
		return "", fmt.Errorf("write the server as %s/HOST:PORT", u.Name)
	case slices.Contains(servers, address) && r.PoolKey != "":
		r.found = poolServer(address)
		return u.Name + "/" + address, nil
	case u.Lookup == "" || inPool(u, host):
		return "", fmt.Errorf("the [[upstream]] %s cannot give this user the server %s (imapd upstream list)", u.Name, address)
	}
	r.setHost(address)
	return u.Name + director.OnHost + address, nil
}

// Release ends the hold on a pool's server.
func (s *Storage) Release() {
	if s.route != nil {
		s.route.Release()
	}
}

// Leave returns the channels of director.Hold in a pool, and otherwise nil.
func (s *Storage) Leave() (leave, lost <-chan struct{}) {
	if s.route == nil || s.route.hold == nil {
		return nil, nil
	}
	return s.route.hold.Leave(), s.route.hold.Lost()
}

// servers returns the addresses of all IMAP servers that have this storage.
func (s *Storage) servers() []string {
	if s.route != nil && s.route.PoolKey != "" {
		return s.route.Upstream.ServerAddresses()
	}
	return strings.Fields(s.Address)
}

// CheckTarget returns the reason why mail cannot be migrated from s to another place, or nil.
func (s *Storage) CheckTarget(target *Storage) error {
	shared := slices.ContainsFunc(s.servers(), func(address string) bool { return slices.Contains(target.servers(), address) })
	if shared {
		return errors.New(`the target has the same storage as the source: use "imapd upstream move"`)
	}
	if lmtp := s.lmtpAddress(); lmtp != "" && lmtp == target.lmtpAddress() && s.Upstream != target.Upstream {
		return fmt.Errorf("the key lmtp of the target leads to the source (%s)", lmtp)
	}
	if s.IsLocal() || s.Upstream != target.Upstream {
		return nil
	}
	if lmtp, _ := serviceOf(s.route.Upstream, protocolLMTP); lmtp.host != "" {
		return fmt.Errorf("the [[upstream]] %s has one LMTP server for all hosts, which would go on delivering to the source", s.Upstream)
	}
	return nil
}

// lmtpAddress returns the address to which Starling delivers for this place, or "".
func (s *Storage) lmtpAddress() string {
	if s.IsLocal() {
		return ""
	}
	lmtp, err := serviceOf(s.route.Upstream, protocolLMTP)
	if err != nil {
		return ""
	}
	return net.JoinHostPort(cmp.Or(lmtp.host, hostport.Host(s.Address)), lmtp.port)
}

// MissingServices returns the protocols that the source has, but not the target.
func (p *Proxy) MissingServices(source, target *Storage) (missing []string) {
	has := func(s *Storage, protocol string) bool {
		if s.IsLocal() {
			return p.o.Config().Proxy.Service(protocol) != ""
		}
		return s.route.Upstream.Service(protocol) != ""
	}
	for _, protocol := range []string{config.ProtocolPOP3, config.ProtocolManageSieve, config.ProtocolSubmission} {
		if has(source, protocol) && !has(target, protocol) {
			missing = append(missing, protocol)
		}
	}
	return missing
}

// HasOtherDomains reports whether names in other domains may open the same account.
func (s *Storage) HasOtherDomains() bool {
	_, domain, _ := strings.Cut(s.route.Name, "@")
	isElsewhere := func(pattern string) bool { return !strings.HasSuffix(strings.ToLower(pattern), "@"+domain) }
	return s.route.Upstream.StripDomain && slices.ContainsFunc(s.route.Upstream.Users, isElsewhere)
}

// GetsDeliveries reports whether Starling's LMTP delivers to this place.
func (s *Storage) GetsDeliveries() bool { return s.IsLocal() || s.route.Upstream.LMTP != "" }

// CheckConfigured returns an error unless a user would stay in place without the decision of a migration.
func (p *Proxy) CheckConfigured(ctx context.Context, user string) error {
	c := p.o.Config()
	name := director.Local
	if i := c.Upstream(user); i >= 0 {
		name = c.Upstreams[i].Name
	}
	configured, err := p.StorageNamed(ctx, user, name)
	if err != nil {
		return err
	}
	present, err := p.StorageOf(ctx, user)
	if err != nil {
		return err
	}
	defer present.Release()
	if configured.Name != present.Name {
		return fmt.Errorf("the configuration leads to %s, but the mail is at %s", configured.Name, present.Name)
	}
	return nil
}

// DialerFor returns the Dialer for one side of a migration, which is on the backend u.
func DialerFor(u *config.Upstream, side plan.Side) (*conn.Dialer, error) {
	there := *u
	there.TLS = side.TLS
	d, err := Dialer(&there)
	if err != nil {
		return nil, err
	}
	d.Addr = side.Address
	d.TLS.InsecureSkipVerify = side.AnyCertificate
	return d, nil
}
