package proxy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rs/zerolog"
	"golang.org/x/sync/singleflight"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// Options configure a Proxy.
type Options struct {
	Config  func() *config.Config // the configuration in effect
	Names   *auth.Normalizer
	Sources *source.Set // nil if there are none
	// Entries has the grants of backends with login = "oauth". It is nil without a store.
	Entries mailstore.Entries
	// Stages tells guessers from users. If it is nil, all failed logins count against their servers.
	Stages *clientstage.Recorder
	// AtConnectionLimit is called if a backend refuses a relayed login because the account has too
	// many connections. It must not block, and may be nil.
	AtConnectionLimit func(mailbox.AccountID)
	// LocalService returns POP3 or ManageSieve of the built-in store. It may be nil.
	LocalService func(passthrough.Service) *passthrough.LocalService
	Log          zerolog.Logger
}

// A Director chooses the servers of pools; see [director.Director].
type Director interface {
	callout.Store
	Hold(ctx context.Context, pool, account string) (*director.Hold, error)
	HoldForMigration(ctx context.Context, pool, account string) (*director.Hold, error)
	Check(ctx context.Context, h *director.Hold, service health.Service)
	CountRelocation(pool string) (done func())
	Usable(pool, address string) bool
	IsDown(pool, address string) bool
	LikelyServer(pool, account string) (address string)
	CheckFailover(pool, account string) error
	AdmitRecipient(*director.Hold) error
	AdmitMessage(*director.Hold) error
	MovedTo(account string) (upstream string)
	Decided(key string) string
	PlacementOf(name string) placement.Record
	PlacedUpstreams() map[string]int
}

// A Proxy finds the routes of logins and deliveries. Any number of goroutines may use it.
type Proxy struct {
	o        Options
	store    *upstream.Store  // nil until Attach
	relays   *upstream.Relays // nil until Attach
	director Director         // nil until Attach

	callouts *callout.Tracker
	grants   *grant.Service
	shared   dialState
	named    namedServers
	aliases  seenAliases
	poolKeys poolKeys
	probed   probedServices
	masters  masterProbes
	kicks    recentKicks
	health   health.Monitor
	checks   singleflight.Group // see probing

	inspections     runningInspections
	masterPasswords masterPasswords
}

// New returns a Proxy. Until Attach it only answers questions, and its routes into pools have no server.
func New(o Options) *Proxy {
	p := &Proxy{o: o, callouts: new(callout.Tracker)}
	if o.Stages != nil {
		p.callouts = &o.Stages.Callouts
	}
	p.health.Callouts = p.calloutStatus
	p.shared.addresses.InPool = p.isPoolHost
	p.grants = grant.New(grant.Options{
		Entries:    o.Entries,
		Config:     o.Config,
		UpstreamOf: p.UpstreamOf,
		TryToken:   p.tryToken,
		Log:        o.Log,
	})
	return p
}

// Attach gives the Proxy the store for the backends' mail, and the director. It must be called before
// other goroutines use the Proxy.
func (p *Proxy) Attach(store *upstream.Store, d Director) {
	p.store = store
	p.relays = upstream.NewRelays(store)
	p.director = d
	p.callouts.SetStore(d)
}

// Relays returns the IMAP sessions of the backends with mode = "relay". It is nil until Attach.
func (p *Proxy) Relays() *upstream.Relays { return p.relays }

// UpstreamOf returns the backend of the user with this normalised name, or nil for a local user.
func (p *Proxy) UpstreamOf(name string) *config.Upstream {
	c := p.o.Config()
	place := p.placementOf(name).Place
	if place == placement.Local {
		return nil
	}
	if u := cmp.Or(upstreamNamed(c, place.Upstream()), p.movedTo(c, name)); u != nil {
		return u
	}
	if u := p.upstreamOfMasterLogin(c, name); u != nil {
		return u
	}
	if i := c.Upstream(name); i >= 0 {
		return &c.Upstreams[i]
	}
	return nil
}

// upstreamOfMasterLogin returns the backend of bob@example.org for a name such as bob@example.org*admin,
// if that backend has identities. Otherwise it returns nil.
func (p *Proxy) upstreamOfMasterLogin(c *config.Config, name string) *config.Upstream {
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		if !u.Identities {
			continue
		}
		owner, master := cutMaster(u, name)
		inAddress := strings.Contains(master, "@") && !strings.Contains(owner, "@") // as in a*b@example.org
		if master == "" || inAddress {
			continue
		}
		ownersUpstream := p.UpstreamOf(owner)
		if ownersUpstream != nil && ownersUpstream.Name == u.Name {
			return ownersUpstream
		}
	}
	return nil
}

// movedTo returns the backend to which an administrator has moved an account, or nil.
func (p *Proxy) movedTo(c *config.Config, account string) *config.Upstream {
	if p.director == nil {
		return nil
	}
	return upstreamNamed(c, p.director.MovedTo(account))
}

// CheckMove returns an error if an account was moved to a backend that is not configured, because any other one lacks
// its mail. A move to a server of the account's present backend u counts, since only that pool's name has changed.
func (p *Proxy) CheckMove(u *config.Upstream, account string) error {
	if p.director == nil {
		return nil
	}
	name, address, _ := strings.Cut(p.director.Decided(director.Moved+account), "/")
	if name == "" || upstreamNamed(p.o.Config(), name) != nil || u != nil && slices.Contains(u.ServerAddresses(), address) {
		return nil
	}
	return unavailable(fmt.Errorf("%s was moved to %s, which the configuration lacks", account, name))
}

// upstreamNamed returns the backend with a name, or nil.
func upstreamNamed(c *config.Config, name string) *config.Upstream {
	for i := range c.Upstreams {
		if c.Upstreams[i].Name == name {
			return &c.Upstreams[i]
		}
	}
	return nil
}

// Serves implements auth.Upstreams.
func (p *Proxy) Serves(name string) bool { return p.UpstreamOf(name) != nil }

// Mechanisms implements auth.Upstreams.
func (p *Proxy) Mechanisms() (list []string) {
	c := p.o.Config()
	for i := range c.Upstreams {
		for _, name := range c.Upstreams[i].Tokens {
			mechanism := strings.ToUpper(name)
			if !slices.Contains(list, mechanism) {
				list = append(list, mechanism)
			}
		}
	}
	return list
}
