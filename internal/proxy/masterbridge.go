package proxy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/sync/singleflight"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/passwordprobe"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the logins to backends with app_passwords. Their master user must not get in for a user
// whom they have locked or removed (docs/internals/design/logins.md#app-passwords-for-backends).

// BridgeOf implements auth.Options.Bridge.
func (p *Proxy) BridgeOf(name string) auth.Bridge {
	u := p.UpstreamOf(name)
	switch {
	case u == nil:
		return auth.NoBridge
	case u.Login == config.LoginOAuth:
		return auth.OAuthBridge
	case u.AppPasswords == config.AppPasswordsAllow:
		return auth.MasterAllow
	case u.AppPasswords == config.AppPasswordsRequire:
		return auth.MasterRequire
	}
	return auth.NoBridge
}

// usesMasterBridge reports whether the master user logs in for a client with an app password.
func usesMasterBridge(u *config.Upstream, l Login) bool {
	return l.AppPasswordVerified() && u.MasterAppPasswords()
}

// isLockedUser reports whether a backend with app passwords has rejected its master user because of the user,
// whose devices keep trying.
func isLockedUser(u *config.Upstream, err error) bool {
	code := imapclient.CodeOf(err)
	return u.MasterAppPasswords() && (code == imap.ResponseCodeAuthorizationFailed || code == imap.ResponseCodeContactAdmin)
}

// ErrMasterUnchecked means that a server has not rejected its master user for a made-up user as Dovecot does.
var ErrMasterUnchecked = errors.New("the backend may admit its master user for locked and removed users: " +
	"add result_success = continue to Dovecot's master passdb")

// MasterProbe returns a login of a backend's master user for a made-up user, in the domain of a login name.
func MasterProbe(u *config.Upstream, loginName string) WrongLogin {
	name := passwordprobe.Name(domainOf(loginName))
	return WrongLogin{User: name, master: new(masterAuth(u, name, u.MasterPassword))}
}

// MasterProbeError returns nil if the result of a MasterProbe shows that the server checks the user too.
// Otherwise the error wraps ErrMasterUnchecked, unless the server has given no answer on the login.
func MasterProbeError(result error) error {
	_, noSession := errors.AsType[sessionError](result) // only its userdb has missed the user
	switch {
	case result == nil, noSession:
		return ErrMasterUnchecked
	case imapclient.CodeOf(result) == imap.ResponseCodeAuthorizationFailed:
		return nil
	case imapclient.LoginRefused(result):
		return fmt.Errorf("%w, and give the master user no allow_nets; other servers are not supported (a made-up user gets: %v)", ErrMasterUnchecked, result)
	}
	return fmt.Errorf("no clear answer to the master user's login for a made-up user: %v", result)
}

const (
	// masterProbeRetry is the pause after a probe without an answer, and so bounds the time to recover.
	masterProbeRetry = 5 * time.Second
	// masterProbePause follows a wrong answer. Servers may count it as a failed login, or create a mailbox.
	masterProbePause = passwordprobe.Interval / 4
)

// masterProbes has the latest probe of each server. The zero value is empty. The configuration names all
// addresses, since these backends have no lookup.
type masterProbes struct {
	running singleflight.Group
	results sync.Map // a masterProbeResult by "upstream/address"
}

type masterProbeResult struct {
	upstream string
	err      error // of MasterProbeError
	at       time.Time
}

func (r masterProbeResult) isValid() bool {
	life := masterProbeRetry
	if r.err == nil {
		life = passwordprobe.Interval
	} else if errors.Is(r.err, ErrMasterUnchecked) {
		life = masterProbePause
	}
	return time.Since(r.at) < life
}

// latest returns the zero value if the server has had no probe.
func (m *masterProbes) latest(server string) masterProbeResult {
	value, _ := m.results.Load(server)
	result, _ := value.(masterProbeResult)
	return result
}

// forgetFailures makes the next login repeat the probes of a backend that have failed.
func (m *masterProbes) forgetFailures(upstream string) {
	for server, value := range m.results.Range {
		result := value.(masterProbeResult)
		if result.upstream == upstream && result.err != nil {
			m.results.Delete(server)
		}
	}
}

// confirmMaster is confirmLogin for a client with an app password. The error is temporary.
func (p *Proxy) confirmMaster(ctx context.Context, r *Route) error {
	server := r.Upstream.Name + "/" + r.Address
	probe := func() (any, error) {
		result := p.masters.latest(server)
		if result.isValid() { // another login has just been faster
			return nil, result.err
		}
		login := MasterProbe(r.Upstream, r.LoginName)
		login.master = new(p.rotatingMaster(r.Upstream, login.User))
		// Other clients wait for the answer too.
		answer := p.tryWrong(context.WithoutCancel(ctx), r, auth.ProtocolIMAP, login)
		result = masterProbeResult{upstream: r.Upstream.Name, err: MasterProbeError(answer), at: time.Now()}
		p.masters.results.Store(server, result)
		return nil, result.err
	}
	latest := p.masters.latest(server)
	err := latest.err
	if !latest.isValid() {
		if r.loginAnswered != nil {
			r.loginAnswered()
		}
		admission.Release(ctx) // servers delay their refusals
		_, err, _ = p.masters.running.Do(server, probe)
	}
	if err != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "accept an app password for " + r.Address, Err: err}
	}
	return nil
}

// UncheckedMasters returns the servers that have lately failed a probe of their master user, as
// "upstream/address".
func (p *Proxy) UncheckedMasters() (servers []string) {
	c := p.o.Config()
	for server, value := range p.masters.results.Range {
		result := value.(masterProbeResult)
		u := upstreamNamed(c, result.upstream)
		hasFailed := errors.Is(result.err, ErrMasterUnchecked) && time.Since(result.at) < passwordprobe.Interval
		if hasFailed && u != nil && u.MasterAppPasswords() {
			servers = append(servers, server.(string))
		}
	}
	return servers
}
