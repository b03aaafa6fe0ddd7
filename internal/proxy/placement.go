package proxy

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// placementOf returns the record of the migrated user with a name. It is zero if there is none.
func (p *Proxy) placementOf(name string) placement.Record {
	if p.director == nil {
		return placement.Record{}
	}
	return p.director.PlacementOf(name)
}

// accountName returns the placement.AccountName of a route. All logins that open the same mail on one
// backend have the same one.
func (p *Proxy) accountName(r *Route) string {
	host := ""
	if r.PoolKey == "" {
		host = strings.ToLower(r.found.Host)
	}
	if host != "" && r.found.Port != "" && !r.found.PortForProtocol {
		host = net.JoinHostPort(host, r.found.Port)
	}
	return placement.AccountName(r.Upstream.Name, host, p.poolKey(r))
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

// enter waits while the account of a route is being migrated, and returns its record, which may be zero.
func (p *Proxy) enter(ctx context.Context, r *Route, protocol string) (placement.Record, error) {
	owner := p.ownerOf(r, protocol)
	account := p.accountName(r)
	for _, name := range []string{owner, account} {
		if err := gate.Enter(ctx, name); err != nil {
			return placement.Record{}, err
		}
	}
	record := p.placementOf(owner)
	if record.Place == "" {
		record = p.placementOf(account)
	}
	if record.Place == "" || record.User == owner {
		return record, nil
	}
	if err := gate.Enter(ctx, record.User); err != nil {
		return placement.Record{}, err
	}
	return p.placementOf(record.User), nil
}

// followPlacement returns the route to a migrated user's mail. r is the route that the login has found so far.
func (p *Proxy) followPlacement(ctx context.Context, r *Route, l Login, record placement.Record) (*Route, error) {
	owner := p.ownerOf(r, l.Protocol)
	byMaster := owner != r.Name
	acting := l.Identity != "" && l.Identity != l.Name && l.Identity != l.User
	if !byMaster && !acting {
		p.aliases.add(record.User, l.Name)
	}
	to := upstreamNamed(p.o.Config(), record.Place.Upstream())
	switch {
	case record.Place == placement.Local && (byMaster || acting):
		return nil, unavailable(fmt.Errorf("%s was migrated to the built-in store, which does not know this login", record.User))
	case record.Place == placement.Local:
		return nil, gate.ErrInStore(record.User)
	case to == nil: // any other server has only old mail
		return nil, unavailable(fmt.Errorf("the mail of %s is at %s, which the configuration lacks", record.User, record.Place))
	case to.Name == r.Upstream.Name && owner == record.User:
	case byMaster && owner != record.User:
		return nil, unavailable(fmt.Errorf("the account was migrated as %s: log in for that name", record.User))
	default:
		if acting {
			l.Identity = record.User
		} else if !byMaster {
			l.Name = record.User
			l.Identity = ""
		}
		var err error
		r, err = p.accountAt(ctx, to, l)
		if err != nil {
			return nil, deferUnknown(err, l, record.User)
		}
	}
	if to.Lookup != "" && !r.leadsTo(record.Place.Host(), l.Protocol) {
		r.setHost(record.Place.Host())
	}
	r.migratedUser = record.User
	return r, gate.Enter(ctx, p.accountName(r)) // a later migration finds the session under this name
}

// leadsTo reports whether the lookup has chosen the IMAP server with this address itself.
func (r *Route) leadsTo(address, protocol string) bool {
	if r.PoolKey != "" {
		return false
	}
	if r.found.PortForProtocol && protocol != auth.ProtocolIMAP {
		return strings.EqualFold(r.found.Host, hostport.Host(address))
	}
	server, err := service{upstream: r.Upstream}.at(r.found)
	return err == nil && server.Address == address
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
	first, _, _ := strings.Cut(address, " ") // the backend's own address can be a list
	r.found.SetHost(first)
	r.PoolKey = ""
}

// explainMigration returns a step for Explain if a migration has decided on a user.
func (p *Proxy) explainMigration(user string) []string {
	record := p.placementOf(user)
	m := record.Migration
	when := record.At.Format(time.DateTime) + " UTC"
	switch m.State {
	case placement.Refused:
		return []string{fmt.Sprintf("the user stays at %s: a migration to %s was refused at %s", record.Place, m.To, when)}
	case placement.Abandoned:
		return []string{fmt.Sprintf("the user stays at %s: a migration to %s was given up at %s", record.Place, m.To, when)}
	case placement.Copying:
		return []string{fmt.Sprintf("a migration from %s to %s is unfinished since %s", m.From, m.To, when)}
	case placement.Switching:
		return []string{fmt.Sprintf("logins and deliveries wait since %s: the node %s is switching the user from %s to %s",
			when, record.By, m.From, m.To)}
	case placement.Done:
		return []string{fmt.Sprintf("the user was migrated from %s to %s at %s", m.From, m.To, when)}
	}
	return nil
}
