package connpool

import (
	"maps"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A server may restart with other software or settings, but clients read its capabilities and namespaces
// only once. So a credential compares the server when it has lost all connections to the earlier one. Further
// connections do not count while an earlier one is open, since several servers may share an address.

// A Profile is the description that a server has given of itself on a connection. It never changes.
type Profile struct {
	Caps    imap.CapSet
	QResync bool // is enabled

	personal []imapclient.Prefix // never empty
}

// profileOf returns the Profile of a new connection. If it equals known, which may be nil, that is the result.
func profileOf(c *imapclient.Conn, known *Profile) *Profile {
	p := &Profile{Caps: c.Caps(), QResync: c.QResync(), personal: c.Namespaces().Personal}
	if len(p.personal) == 0 {
		p.personal = []imapclient.Prefix{{Delimiter: c.Delimiter()}}
	}
	if known != nil && p.equal(known) {
		return known
	}
	return p
}

func (p *Profile) equal(other *Profile) bool {
	return maps.Equal(p.Caps, other.Caps) && p.QResync == other.QResync && slices.Equal(p.personal, other.personal)
}

// An Adapter prepares the holders of a credential for a server with another Profile. It reports whether
// they can continue. It runs under a lock of the pool.
type Adapter func(*Profile, []mailbox.CredentialHolder) bool

// OnOtherServer makes the pool end the credential if its server returns with other personal namespaces, or
// with a Profile that adapt rejects. The credential's clients can log in again.
func (s Session) OnOtherServer(adapt Adapter) {
	cr := s.Credential
	cr.account.mu.Lock()
	defer cr.account.mu.Unlock()
	cr.adapt = adapt
}

// acceptProfile makes p the credential's Profile, or else ends the credential. It reports whether that is
// still valid. account.mu is held.
func (cr *Credential) acceptProfile(p *Profile) bool {
	if cr.adaptTo(p) {
		cr.profile = p
		return true
	}
	a := cr.account
	const text = "backend has lost capabilities or changed its namespaces: clients must log in again"
	if due, before := a.server().oddLines.Due(text); due {
		a.server().o.Log.Info().Str("user", a.name).Int("and_before", before).Msg(text)
	}
	cr.dismiss()
	return false
}

// adaptTo prepares the credential's clients for a server with p, and reports whether they can continue.
// account.mu is held.
func (cr *Credential) adaptTo(p *Profile) bool {
	switch {
	case p == cr.profile:
		return true
	case cr.adapt == nil: // nobody relies on the earlier Profile
		return true
	case cr.account.relocation != nil: // a Relocation examines the server itself
		return true
	case !slices.Equal(p.personal, cr.profile.personal):
		return false
	}
	return cr.adapt(p, cr.holders)
}

// checkProfile compares the server if the credential has connections, but none with its Profile. account.mu
// is held.
func (cr *Credential) checkProfile() {
	connections := cr.connections()
	hasProfile := func(c *connection) bool { return c.profile == cr.profile }
	if len(connections) == 0 || slices.ContainsFunc(connections, hasProfile) {
		return
	}
	latest := connections[len(connections)-1]
	if !cr.acceptProfile(latest.profile) {
		cr.account.closeIfEmpty(unavailable(errDismissed))
	}
}

// noteLoss follows the removal of a connection that has broken or hangs. Its replacement may have logged in
// before. account.mu is held.
func (c *connection) noteLoss() {
	if cr := c.credential; c.profile == cr.profile {
		cr.checkProfile()
	}
}
