package proxy

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// revision changes with all settings of a backend for which its connections must be made again. The users,
// the servers of a pool and the addresses of other services than IMAP are looked up when they are needed.
func revision(u config.Upstream) string {
	isPool := len(u.Servers) > 0
	u.Users = nil
	u.Servers = nil
	u.KeepTogether = ""
	u.POP3 = ""
	u.ManageSieve = ""
	u.Submission = ""
	u.LMTP = ""
	u.ProbePasswords = false
	u.MasterPassword = ""            // see rotatingMaster
	u.OAuth = config.UpstreamOAuth{} // each request to the provider has the present settings

	// A reload applies these through renewed.
	u.DialTimeout = 0
	u.TLSTimeout = 0
	u.LoginTimeout = 0
	u.ResponseTimeout = 0
	u.BackgroundTimeout = 0
	u.WriteTimeout = 0
	u.KeepaliveTimeout = 0
	u.CheckTimeout = 0
	u.MaxResponse = 0
	u.MaxValue = 0
	u.MaxMemory = 0
	u.MaxSkip = 0
	u.MaxDepth = 0
	u.MaxItems = 0

	// A reload applies these through upstream.Store.SetServers.
	u.Connections = 0
	u.Watchers = 0
	u.MaxServers = 0
	u.LoginBurst = 0
	u.MaxIdle = 0
	u.CheckAfter = 0
	u.Trust = 0
	u.LoginInterval = 0
	u.LoginWait = 0
	u.BackoffMin = 0
	u.BackoffMax = 0

	if u.Mode == config.ModeRelay {
		u = relayedSettings(u)
	}
	settings := fmt.Appendf(nil, "%#v %t", u, isPool)
	return fmt.Sprintf("%x", sha256.Sum256(settings))
}

// relayedSettings removes the settings that decide neither the backend nor the access of a relayed
// client. Such a client has its own connection, which a new revision would end.
func relayedSettings(u config.Upstream) config.Upstream {
	u.Plaintext = false // it only permits the value of TLS
	u.ShareAddresses = false
	u.EmulateUTF8 = false
	u.SendProxy = slices.DeleteFunc(slices.Clone(u.SendProxy), func(service string) bool { return service != config.ProtocolIMAP })
	if len(u.SendProxy) == 0 {
		u.SendProxy = nil
	}

	// Each login has the present master user. It logs in for a client only after a lookup, or
	// for an app password.
	if u.Lookup == "" && u.Login != config.LoginOAuth && !u.MasterAppPasswords() {
		u.Login = ""
		u.MasterUser = ""
		u.MasterStyle = ""
		u.MasterSeparator = ""
	}
	return u
}

// StoreOptions returns the options of package upstream for a configuration, which need not be in effect
// yet.
func (p *Proxy) StoreOptions(c *config.Config) (upstream.StoreOptions, error) {
	out := upstream.StoreOptions{
		Takeover:  c.Proxy.Takeover,
		CacheSize: int(c.Proxy.CacheSize),
		Spool: upstream.SpoolOptions{
			Dir:    filepath.Join(c.Server.DataDir, "tmp"),
			Memory: int64(c.Proxy.SpoolMemory),
			Total:  int64(c.Proxy.SpoolSize),
		},
		Grace: func() time.Duration { return p.o.Config().Server.GracePeriod },
	}
	if out.CacheSize == 0 {
		out.CacheSize = -1 // no cache; 0 would mean the default
	}
	var faults []error
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		dialer, err := Dialer(u)
		if err != nil {
			faults = append(faults, fmt.Errorf("upstream[%d].ca_file: %w", i, err))
			continue
		}
		dialer.Check = notOwn(c)
		dialer.CheckServer = noLoop(u.Name)
		dialer.Addresses = &p.shared.addresses
		dialer.RenewedTimeouts = func() imapclient.Timeouts { return timeouts(p.renewed(u)) }
		dialer.RenewedLimits = func() imapclient.Limits { return limits(p.renewed(u)) }
		dialer.Observe = p.observeIMAP(u)
		out.Servers = append(out.Servers, p.serverOptions(u, &c.Proxy, dialer))
	}
	return out, errors.Join(faults...)
}

// serverOptions returns the options of package upstream for one backend.
func (p *Proxy) serverOptions(u *config.Upstream, common *config.Proxy, dialer *imapclient.Dialer) upstream.ServerOptions {
	o := upstream.ServerOptions{
		ManyServers: manyServers(u),
		Name:        u.Name,
		Revision:    revision(*u),
		MaxServers:  u.MaxServers,
		Options:     connpool.DefaultOptions(dialer),
		Serves: func(name string) bool {
			own := p.UpstreamOf(name)
			return own != nil && own.Name == u.Name
		},
		Compress:      u.Compress,
		KeepDelimiter: u.KeepSeparator,
		EmulateUTF8:   u.EmulateUTF8,
		Relayed:       u.Mode == config.ModeRelay,
	}
	o.Forward = u.ForwardAddress
	o.ShareAddresses = u.ShareAddresses
	o.MaxConnections = u.Connections
	o.MaxIdle = u.MaxIdle
	o.CheckAfter = u.CheckAfter
	o.CheckTimeout = u.CheckTimeout
	o.RenewedCheckTimeout = func() time.Duration { return p.renewed(u).CheckTimeout }

	o.LoginInterval = u.LoginInterval
	o.LoginBurst = u.LoginBurst
	o.LoginWait = u.LoginWait
	o.Trust = u.Trust
	o.BackoffMin = u.BackoffMin
	o.BackoffMax = u.BackoffMax

	o.NoIdle = !u.Idle
	o.PreferNotify = u.PreferNotify
	o.MaxWatchers = u.Watchers
	o.IdleTime = common.IdleRenew
	o.PollMin = common.PollMin
	o.PollMax = common.PollMax
	o.CompareInterval = common.CompareInterval
	return o
}

// deflateLevel is the level of compression that clients get too.
const deflateLevel = 5

// Dialer returns the Dialer for a backend. It fails if the file with the CAs cannot be read.
func Dialer(u *config.Upstream) (*imapclient.Dialer, error) {
	roots, err := cafile.Watch(u.CAFile)
	if err != nil {
		return nil, err
	}
	d := &imapclient.Dialer{
		Addr:      u.HostPort(),
		Security:  security(u),
		TLS:       &tls.Config{ServerName: u.ServerName},
		Roots:     roots,
		SendProxy: slices.Contains(u.SendProxy, config.ProtocolIMAP),
		Limits:    limits(u),
		Timeouts:  timeouts(u),
	}
	if u.Compress {
		d.Deflate, err = clientconn.NewDeflate(deflateLevel)
		if err != nil {
			return nil, err
		}
	}
	return d, nil
}

func limits(u *config.Upstream) imapclient.Limits {
	return imapclient.Limits{
		Response: int64(u.MaxResponse),
		Value:    int(u.MaxValue),
		Memory:   int(u.MaxMemory),
		Skip:     int64(u.MaxSkip),
		Depth:    u.MaxDepth,
		Items:    u.MaxItems,
	}
}

// renewed returns the settings of u after any reload. They stay as they are while the configuration
// in effect lacks the backend.
func (p *Proxy) renewed(u *config.Upstream) *config.Upstream {
	upstreams := p.o.Config().Upstreams
	for i := range upstreams {
		if upstreams[i].Name == u.Name {
			return &upstreams[i]
		}
	}
	return u
}

func timeouts(u *config.Upstream) imapclient.Timeouts {
	return imapclient.Timeouts{
		Dial:      u.DialTimeout,
		TLS:       u.TLSTimeout,
		Login:     u.LoginTimeout,
		Response:  min(u.BackgroundTimeout, u.ResponseTimeout),
		Command:   u.ResponseTimeout,
		Write:     u.WriteTimeout,
		Keepalive: u.KeepaliveTimeout,
	}
}
