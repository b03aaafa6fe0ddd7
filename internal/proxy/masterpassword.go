package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// masterPasswords has the password of each backend's master user. The zero value is empty.
type masterPasswords struct {
	mu         sync.Mutex
	byUpstream map[string]*masterPassword
}

// A masterPassword rotates the password for each server of a backend by itself, because the servers
// of a pool change one after the other.
type masterPassword struct {
	recipient string // see masterRecipient

	mu sync.Mutex
	// table has the latest settings of the backend.
	table *config.Upstream
	// configured is the password of the last reload, and previous the one that servers have had before.
	// A server without a login so far may still have that.
	configured, previous string
	servers              map[string]*masterServer // by address
}

type masterServer struct {
	password *secret.Value[string]
	user     string // the normalised name of the last IMAP login; may be empty
	removed  bool   // the server has left its pool, and gets no new password
}

// masterRecipient is equal for two tables whose master passwords are for the same user and servers.
func masterRecipient(u *config.Upstream) string {
	return fmt.Sprintf("%s %q %q %q", revision(*u), u.MasterUser, u.MasterStyle, u.MasterSeparator)
}

func newMasterPassword(u *config.Upstream) *masterPassword {
	return &masterPassword{
		recipient:  masterRecipient(u),
		table:      u,
		configured: u.MasterPassword,
		previous:   u.MasterPassword,
		servers:    make(map[string]*masterServer),
	}
}

// SetMasters must be called with each configuration before it takes effect. The accounts of a
// backend whose host or master user changes never get another password.
func (p *Proxy) SetMasters(c *config.Config) {
	all := &p.masterPasswords
	all.mu.Lock()
	defer all.mu.Unlock()
	kept := make(map[string]*masterPassword)
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		if u.Login != config.LoginMaster {
			continue
		}
		m := all.byUpstream[u.Name]
		if m == nil || m.recipient != masterRecipient(u) {
			m = newMasterPassword(u)
		}
		m.setTable(u)
		kept[u.Name] = m
	}
	all.byUpstream = kept
}

func (m *masterPassword) setTable(u *config.Upstream) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, address := range m.table.ServerAddresses() {
		m.server(address).removed = true
	}
	for _, address := range u.ServerAddresses() {
		m.server(address).removed = false
	}
	m.table = u
}

// of returns the password of a backend with a master user. If u is outdated, it stays that of u.
func (all *masterPasswords) of(u *config.Upstream) *masterPassword {
	all.mu.Lock()
	m := all.byUpstream[u.Name]
	all.mu.Unlock()
	if m == nil || !m.isFor(u) {
		return newMasterPassword(u)
	}
	return m
}

func (m *masterPassword) isFor(u *config.Upstream) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table == u || m.recipient == masterRecipient(u)
}

// server creates the entry if necessary. mu is held.
func (m *masterPassword) server(address string) *masterServer {
	s := m.servers[address]
	if s == nil {
		s = &masterServer{password: secret.New(m.previous)}
		s.password.Propose(m.configured)
		m.servers[address] = s
	}
	return s
}

func (m *masterPassword) at(address string) *secret.Value[string] {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.server(address).password
}

// masterAuth returns the credentials of a backend's master user for an account, with a fixed password.
func masterAuth(u *config.Upstream, loginName, password string) imapclient.Auth {
	master := upstream.Master{User: u.MasterUser, Password: password}
	if u.MasterStyle == config.MasterSeparator {
		master.Separator = u.MasterSeparator
	}
	return master.Auth(loginName)
}

// rotatingMaster is masterAuth with the password that each server accepts, also after a reload.
func (p *Proxy) rotatingMaster(u *config.Upstream, loginName string) imapclient.Auth {
	return masterAuth(u, loginName, u.MasterPassword).Rotating(imapclient.Rotation{
		At:   p.masterPasswords.of(u).at,
		With: func(password string) imapclient.Auth { return masterAuth(u, loginName, password) },
	})
}

// rememberUser follows a login, so that there is an account for the trial of a new password.
func (p *Proxy) rememberUser(r *Route, l Login) {
	if r.Upstream.Login != config.LoginMaster || l.Protocol != auth.ProtocolIMAP && l.Protocol != "" {
		return
	}
	m := p.masterPasswords.of(r.Upstream)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.server(r.Address).user = r.Name
}

// ChangeMasterPassword gives further logins the master password of u, which is in effect; see package
// secret. It tries the password at each server for the last user there. At other servers, the next
// login is the trial.
func (p *Proxy) ChangeMasterPassword(ctx context.Context, u *config.Upstream) secret.Outcome {
	m := p.masterPasswords.of(u)
	users, isNew := m.propose(u.MasterPassword)
	var trials sync.WaitGroup
	for _, user := range users {
		trials.Go(func() { p.tryMaster(ctx, m, user) })
	}
	trials.Wait()
	if isNew {
		p.masters.forgetFailures(u.Name) // the old password may have caused them
	}
	return m.failure
}

// propose returns a user for each server that has another password, and whether the configured one
// has changed.
func (m *masterPassword) propose(password string) (users []string, isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isNew = password != m.configured
	if isNew && m.isTaken() {
		m.previous = m.configured
	}
	m.configured = password
	for _, s := range m.servers {
		current := s.password.Current()
		if s.removed {
			s.password.Propose(current)
			continue
		}
		s.password.Propose(password)
		if s.user != "" && current != password {
			users = append(users, s.user)
		}
	}
	return users, isNew
}

// isTaken reports whether any server has the configured password. mu is held.
func (m *masterPassword) isTaken() bool {
	for _, s := range m.servers {
		if s.password.Current() == m.configured {
			return true
		}
	}
	return false
}

// tryMaster takes the user's present route, because a pool must not open an account on two servers.
func (p *Proxy) tryMaster(ctx context.Context, m *masterPassword, user string) {
	r, err := p.Route(ctx, withoutClient(user, auth.ProtocolIMAP))
	if err != nil {
		return // the next login is the trial
	}
	defer r.Release()
	if !m.isFor(r.Upstream) || r.found.Password != "" { // the user has moved, or needs no master user
		return
	}
	m.at(r.Address).Try(func(password string) (secret.Verdict, error) {
		login := WrongLogin{User: r.LoginName, master: new(masterAuth(r.Upstream, r.LoginName, password))}
		err := p.tryWrong(ctx, r, auth.ProtocolIMAP, login)
		return imapclient.JudgeLogin(err), err
	})
}

// failure is the secret.Outcome for all servers.
func (m *masterPassword) failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var failures []error
	for _, address := range slices.Sorted(maps.Keys(m.servers)) {
		if err := m.servers[address].password.Failure(); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", address, err))
		}
	}
	return errors.Join(failures...)
}
