package auth

import (
	"net/netip"
	"strings"
)

// A request is a login whose credentials are being checked.
type request struct {
	Credentials
	remote netip.Addr
	verify Verifier // nil: Upstreams.Verify

	// sentName and identity are User and Identity, normalised. Each is empty if no user can have it.
	sentName, identity string
	// name is the name whose credentials are checked. It is sentName, unless a migration has moved
	// the account into the store under another name.
	name  string
	guess fingerprint // of sentName and the password
}

// newRequest normalises the names in c. The later steps of a login use only these results.
func (a *Authenticator) newRequest(remote netip.Addr, c Credentials, verify Verifier) request {
	r := request{Credentials: c, remote: remote, verify: verify}
	r.sentName = a.normalize(c.User)

	// In "alice*root", the administrator root logs in for alice. Many mail programs cannot send an
	// authorization identity. Dovecot accepts this form too, so it is left to a backend.
	user, agent, _ := strings.Cut(c.User, "*")
	namesAgent := user != "" && agent != "" && a.o.AdminLogin && c.Identity == ""
	if namesAgent && !a.isUpstream(r.sentName) {
		r.Identity = user
		r.User = agent
		r.sentName = a.normalize(agent)
	}
	if r.Identity != "" {
		r.identity = a.normalize(r.Identity)
	}
	r.name = r.sentName
	r.guess = a.cache.fingerprint(r.sentName, c.secret())
	return r
}

// normalize returns the stored form of a name, or "" if no user can have the name.
func (a *Authenticator) normalize(name string) string {
	name, err := a.o.Names.Normalize(name)
	if err != nil {
		return ""
	}
	return name
}

// mayActForOther reports whether the client has sent an identity that differs from its user name.
// The identity may still be another spelling or an alias.
func (r *request) mayActForOther() bool { return r.Identity != "" && r.Identity != r.User }

// agentName returns the normalised name of a user who has sent an identity, or "".
func (r *request) agentName() string {
	if r.Identity == "" {
		return ""
	}
	return r.sentName
}
