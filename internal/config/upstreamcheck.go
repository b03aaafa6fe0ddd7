package config

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/network/hostport"
)

// checkClearText reports the faults of a backend with tls = "none".
func (d *decoder) checkClearText(key string, u *Upstream) {
	if !u.loopback() && !u.Plaintext {
		d.fault(key+".tls", "%q sends passwords in clear text to another machine; "+
			"allowed: implicit, starttls, or none together with plaintext = true", u.TLS)
	}
	usesTLS := u.Lookup != "" || strings.HasPrefix(u.LMTP, StartTLSPrefix) // a lookup can name TLS for some users
	for _, name := range []string{ProtocolPOP3, ProtocolManageSieve, ProtocolSubmission} {
		address := u.Service(name)
		host, valid := serviceHost(address)
		switch {
		case strings.HasPrefix(address, StartTLSPrefix) || BeginsWithTLS(address):
			usesTLS = true
		case valid && host != "" && !isLoopback(host) && !u.Plaintext:
			d.fault(key+"."+name, `with tls = "none", passwords would be sent to %s in clear text; `+
				"allowed: %q, or plaintext = true", host, StartTLSPrefix+address)
		}
	}
	if u.CAFile != "" && !usesTLS {
		d.fault(key+".ca_file", "is only for connections with TLS")
	}
	if u.ServerName != "" && !usesTLS {
		d.fault(key+".server_name", "is only for connections with TLS")
	}
}

// checkUpstreamService reports a fault in the address of another service of a backend. Without a
// host, the service is on the user's server.
func (d *decoder) checkUpstreamService(key, address string) {
	_, valid := serviceHost(address)
	if address != "" && !valid {
		d.fault(key, `%q; allowed: host:port, or a port of the user's server such as ":995"`, address)
	}
}

// checkUpstreamLMTP is checkUpstreamService for a service that may be on a Unix socket.
func (d *decoder) checkUpstreamLMTP(c *Config, key, address string) {
	path, isSocket := strings.CutPrefix(address, unixPrefix)
	_, isHostPort := serviceHost(address) // a host may have the name unix
	isOwn := func(l Listen) bool { return l.Address == unixPrefix+filepath.Clean(path) }
	switch {
	case filepath.IsAbs(address):
		d.fault(key, "%q; allowed: %q for a socket", address, unixPrefix+address)
	case !isSocket || isHostPort:
		d.checkUpstreamService(key, address)
	case !filepath.IsAbs(path):
		d.fault(key, "%q; allowed: unix: and an absolute path", address)
	case slices.ContainsFunc(c.Listen, isOwn):
		d.fault(key, "%q is a listener of this node: name the backend's socket", address)
	}
}

// checkProxyService reports a fault in the address of a service in [proxy], which needs a host.
func (d *decoder) checkProxyService(key, address string) {
	host, valid := serviceHost(address)
	if address != "" && (!valid || host == "") {
		d.fault(key, "%q; allowed: host:port", address)
	}
}

// serviceHost returns the host in the address of a service, and whether the address is valid.
func serviceHost(address string) (host string, valid bool) {
	address = strings.TrimPrefix(address, StartTLSPrefix)
	host, port, err := net.SplitHostPort(address)
	return host, err == nil && port != "0" && checkAddress("tcp", address) == nil
}

func (d *decoder) checkUpstreams(c *Config) {
	names := make(map[string]bool)
	patterns := make(map[string]int) // the index of the first backend with each pattern
	d.checkPatterns(c, "proxy.local", c.Proxy.Local)
	for i := range c.Upstreams {
		u, key := &c.Upstreams[i], fmt.Sprintf("upstream[%d]", i)
		d.checkName(key+".name", u.Name, longName, names)
		catchAll, afterCatchAll := patterns["*"]
		switch {
		case d.faulty(key + ".users"): // already reported
		case len(u.Users) == 0:
			d.fault(key+".users", `must not be empty; allowed: a list of patterns such as "*@example.org", "bob" or "*"`)
		case afterCatchAll:
			d.fault(key+".users", `matches no user: upstream[%d] has "*", and the first match decides`, catchAll)
		}
		d.checkPatterns(c, key+".users", u.Users)
		for j, p := range u.Users {
			if first, ok := patterns[p]; ok {
				d.fault(fmt.Sprintf("%s.users[%d]", key, j), "%q is a pattern of upstream[%d] already", p, first)
			} else {
				patterns[p] = i
			}
		}
		d.checkUpstream(key, u)
		d.checkUpstreamOAuth(c, key, u)
		d.checkAppPasswords(c, key+".app_passwords", u)
		if u.Lookup != "" && u.Login != LoginOAuth {
			d.checkLookup(c, key, u)
		}
		d.checkUpstreamService(key+".pop3", u.POP3)
		d.checkUpstreamService(key+".managesieve", u.ManageSieve)
		d.checkUpstreamService(key+".submission", u.Submission)
		d.checkUpstreamLMTP(c, key+".lmtp", u.LMTP)
		u.LMTP = u.withoutPoolHost(u.LMTP)
		u.POP3 = u.withoutPoolHost(u.POP3)
	}
	d.checkProxyService("sieve.smtp", c.Sieve.SMTP)
	d.checkProxyService("proxy.submission", c.Proxy.Submission)
	d.checkRemovedServices("proxy.send_proxy", c.Proxy.SendProxy)
	d.checkChoices("proxy.send_proxy", c.Proxy.SendProxy, ProtocolSubmission)
	d.checkDirector(c)
	d.ascending("proxy.poll_min", c.Proxy.PollMin, "proxy.poll_max", c.Proxy.PollMax)
	if c.Store.Kind == StoreNone {
		d.checkWithoutStore(c)
	}
}

// withoutPoolHost lets a service that names one of the pool's servers follow the user. That one server would
// open mailboxes that the others have open.
func (u *Upstream) withoutPoolHost(service string) string {
	address := strings.TrimPrefix(service, StartTLSPrefix)
	host, port, err := net.SplitHostPort(address)
	isThatHost := func(server string) bool { return strings.EqualFold(hostport.Host(server), host) }
	servers := u.ServerAddresses()
	first := slices.IndexFunc(servers, isThatHost)
	if err != nil || first < 0 {
		return service
	}
	if slices.ContainsFunc(servers[first+1:], isThatHost) { // the port belongs to only one of them: check-config warns
		return service
	}
	return strings.TrimSuffix(service, address) + ":" + port
}

// checkWithoutStore reports the settings that backends must have if there is no local store.
func (d *decoder) checkWithoutStore(c *Config) {
	if len(c.Upstreams) == 0 && !c.Cluster.Witness && !d.faulty("upstream") {
		d.fault("store.kind", `%q needs at least one [[upstream]]: otherwise there is no mail`, StoreNone)
	}
	forwardsMail := slices.ContainsFunc(c.Upstreams, func(u Upstream) bool { return u.LMTP != "" })
	for i, l := range c.Listen {
		if l.Protocol == ProtocolLMTP && !forwardsMail {
			d.fault(fmt.Sprintf("listen[%d].protocol", i),
				"this node has nowhere to deliver mail: set lmtp in an [[upstream]], or remove this listener and let the MTA deliver to the backend")
		}
	}
}

// checkPatterns reports faults of a list of patterns of user names.
func (d *decoder) checkPatterns(c *Config, key string, list []string) {
	for i, p := range list {
		key := fmt.Sprintf("%s[%d]", key, i)
		switch {
		case p == "" || strings.Count(p, "*") > 1:
			d.fault(key, `%q; allowed: a user's name, with at most one "*" for any part of it`, p)
		case c.Auth.DefaultDomain != "" && !strings.ContainsAny(p, "*@"):
			d.fault(key, `%q matches no user, because auth.default_domain gives each name a domain: `+
				`write "%s@%s" for one user, or "*@%s" for a domain`, p, p, c.Auth.DefaultDomain, domainIn(p, c))
		}
	}
}

// domainIn returns the domain that a pattern without "@" may have meant.
func domainIn(pattern string, c *Config) string {
	if strings.Contains(pattern, ".") {
		return pattern
	}
	return c.Auth.DefaultDomain
}

// checkHost reports a fault of a server's address. hostPort is the address with its default port.
func (d *decoder) checkHost(key, address, hostPort string) {
	host, port, err := net.SplitHostPort(hostPort)
	if err == nil {
		err = checkAddress("tcp", hostPort)
	}
	if _, bad := netip.ParseAddr(host); bad != nil && strings.ContainsAny(host, ":/@ ") {
		err = bad // a URL, or one with a login
	}
	if first, last, ok := strings.Cut(host, "-"); ok && net.ParseIP(first) != nil && net.ParseIP(last) != nil {
		d.fault(key, "%q is a range; allowed: each server on its own", address)
		return
	}
	if err != nil || host == "" || port == "0" {
		d.fault(key, `%q; allowed: host or host:port such as "imap.example.org:993" (the key tls chooses the encryption)`,
			redacted(address))
	}
}

// checkAddresses reports faults in the addresses of a backend.
func (d *decoder) checkAddresses(key string, u *Upstream) {
	list := strings.Fields(u.Address)
	for _, a := range list {
		if domain, ok := strings.CutPrefix(a, srvPrefix); !ok {
			d.checkHost(key+".address", a, u.hostPort(a))
		} else if domain == "" || strings.ContainsAny(domain, ":/@") {
			d.fault(key+".address", `%q; allowed: "srv:" and a domain, such as "srv:example.org"`, a)
		}
	}
	if len(list) == 0 {
		d.checkHost(key+".address", u.Address, "")
	} else if u.Host() == "" && slices.ContainsFunc([]string{u.POP3, u.ManageSieve, u.Submission, u.LMTP}, onUsersServer) {
		d.fault(key+".address", "begins with SRV records, which name no host for other services; "+
			"allowed: host:port in pop3, managesieve, submission and lmtp")
	}
}

// checkUpstream reports faults of one backend.
func (d *decoder) checkUpstream(key string, u *Upstream) {
	if len(u.Servers) == 0 {
		if u.Lookup == "" || u.Address != "" {
			d.checkAddresses(key, u)
		}
	} else if u.Address != "" {
		d.fault(key+".address", "cannot be combined with servers")
	}
	for i, address := range u.ServerAddresses() {
		at := fmt.Sprintf("%s.servers[%d]", key, i)
		d.checkHost(at, u.Servers[i], address)
		if slices.Contains(u.ServerAddresses()[:i], address) {
			d.fault(at, "%q is given twice", u.Servers[i])
		}
	}
	if u.KeepTogether == KeepDomain && (len(u.Servers) == 0 || u.StripDomain) {
		d.fault(key+".keep_together", "%q needs servers, and names with their domains: no strip_domain", u.KeepTogether)
	}
	if u.Mode == ModeRelay && !u.KeepSeparator {
		d.fault(key+".mode", "%q cannot be combined with keep_separator = false: clients see the backend's own names of mailboxes", u.Mode)
	}
	if u.TLS == UpstreamNone {
		d.checkClearText(key, u)
	} else if u.Plaintext && u.Lookup == "" {
		d.fault(key+".plaintext", `is only for tls = "none"`)
	}
	if u.Login == LoginMaster {
		const missing = `must not be empty where login is "master"`
		if u.MasterUser == "" {
			d.fault(key+".master_user", missing)
		}
		if u.MasterPassword == "" {
			d.fault(key+".master_password", missing)
		}
		if u.MasterStyle == MasterSeparator && u.MasterSeparator == "" {
			d.fault(key+".master_separator", `must not be empty where master_style is "separator"`)
		}
	} else if u.MasterUser != "" || u.MasterPassword != "" {
		d.fault(key+".login", `%q; allowed: master, because master_user or master_password is set`, u.Login)
	}
	d.checkChoices(key+".tokens", u.Tokens, TokenXOAuth2, TokenOAuthBearer)
	d.checkChoices(key+".send_proxy", u.SendProxy, ProtocolIMAP, ProtocolPOP3, ProtocolManageSieve, ProtocolSubmission)
	d.ascending(key+".backoff_min", u.BackoffMin, key+".backoff_max", u.BackoffMax)
}

// checkAppPasswords reports why a backend cannot have app passwords.
func (d *decoder) checkAppPasswords(c *Config, key string, u *Upstream) {
	switch {
	case !u.MasterAppPasswords():
	case u.Login == LoginOAuth:
		d.fault(key, `is not for login = "oauth", which always requires app passwords`)
	case u.Login != LoginMaster:
		d.fault(key, `needs login = "master", because Starling opens the accounts as the master user`)
	case c.Store.Kind == StoreNone:
		d.fault(key, "needs a store, which all nodes share; allowed: store.kind = %q for one node, or %q for a cluster",
			StoreSQLite, StorePostgres)
	case u.Lookup != "":
		d.fault(key, "cannot be combined with lookup: an app password is for one name, and a lookup may give it another mailbox")
	}
}
