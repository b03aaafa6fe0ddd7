package node

import (
	"cmp"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

func (n *Node) newAuthenticator(c *config.Config, tokens auth.Tokens) *auth.Authenticator {
	o := auth.Options{
		Users:      n.local,
		Names:      n.names,
		Hasher:     n.hasher,
		Renew:      n.renewPassword,
		Cache:      auth.CacheOptions{Life: cmp.Or(c.Auth.CacheLife, -1), Size: c.Auth.CacheSize}, // -1: no cache
		Throttle:   n.throttleOptions(c),
		Tokens:     tokens,
		SaltKey:    n.saltKey,
		AdminLogin: c.Auth.AdminLogin,
		Used:       n.uses.record,
		IsPublic:   n.isPublic,
		Gate:       n.gate,
		Log:        n.log,
	}
	if n.upstreams != nil {
		o.Upstreams = n.rememberingNames(n.proxy)
		o.Bridge = n.proxy.BridgeOf
	}
	if n.sources != nil && c.Store.Kind != config.StoreNone { // otherwise they only know the servers of backends' users
		o.Sources = n.sources
	}
	if err := n.loginMemory.Load(n.addressFile); err != nil {
		n.log.Warn().Err(err).Msg("the known addresses of users cannot be read")
	}
	return auth.New(o)
}

func (n *storeStage) throttleOptions(c *config.Config) auth.ThrottleOptions {
	return auth.ThrottleOptions{
		Disabled: !c.Auth.Throttle,
		Base:     c.Auth.ThrottleBase,
		Max:      c.Auth.ThrottleMax,
		Window:   c.Auth.ThrottleWindow,
		Logins:   n.loginMemory,
		Exempt:   c.Auth.ThrottleExempt,
		Size:     c.Auth.ThrottleSize,
	}
}

// forgetLogins makes the next login of a user ask the store or the sources, and compute the hash.
func (n *Node) forgetLogins(user string) {
	n.auth.ForgetUser(user)
	if n.sources != nil {
		n.sources.Forget(user)
		n.sources.ForgetProbes(user)
	}
}

func newLoginMemory(c *config.Auth) *sharedlogins.Memory {
	if c.CacheLife == 0 {
		return sharedlogins.New(0, c.ThrottleKnown)
	}
	return sharedlogins.New(c.RememberPasswords, c.ThrottleKnown)
}

// Normalizer returns the configured rules for the names of users.
func Normalizer(c *config.Config) (*auth.Normalizer, error) {
	return newNormalizer(c, func() *config.Config { return c })
}

// newNormalizer is Normalizer for a node, whose backends change with a reload.
func newNormalizer(c *config.Config, current func() *config.Config) (*auth.Normalizer, error) {
	n, err := auth.NewNormalizer(auth.NameOptions{DefaultDomain: c.Auth.DefaultDomain, Separators: c.Auth.DetailSeparators})
	if err != nil {
		return nil, atKey("auth.default_domain", err)
	}
	onUpstream := func(name string) bool { return current().Upstream(name) >= 0 }
	return n.AllowSpaces(onUpstream), nil
}

// Hasher returns the configured way to hash passwords.
func Hasher(c *config.Config) (*auth.Hasher, error) { return newHasher(c, nil) }

func newHasher(c *config.Config, memory *sharedlogins.Memory) (*auth.Hasher, error) {
	iterations := 0
	if c.Auth.PasswordHash == config.HashSCRAM {
		iterations = c.Auth.SCRAMIterations
	}
	h, err := auth.NewHasher(auth.HashOptions{
		SCRAM:      iterations,
		Memory:     uint32(c.Auth.Argon2Memory >> 10),
		Time:       uint32(c.Auth.Argon2Time),
		Threads:    uint8(c.Auth.Argon2Threads),
		Concurrent: c.Auth.HashesAtOnce,
		Logins:     memory,
	})
	return h, atKey("auth.argon2_memory, argon2_time or argon2_threads", err)
}

// endOutdatedLogins makes the node end the connections that have more rights than a new login would
// get.
func (n *Node) endOutdatedLogins() {
	mark := func(events []mailbox.Event) {
		n.auth.OnEvents(events) // must be first: a login from the cache would count as newer than the mark
		n.imap.MarkUsers(events)
	}
	// Inline: the old password and its sessions must be useless once the change is acknowledged.
	n.subscribe("auth", eventbus.Inline, mark, n.auth.ForgetAll)

	changed := func(events []mailbox.Event) {
		n.auth.OnEvents(events) // must be first: otherwise a client could log in again with the old password
		n.passthroughLogins.onEvents(events)
		n.imap.OnEvents(events) // must be last: it completes the count of the ended connections
	}
	lost := func() {
		n.auth.ForgetAll()
		n.passthroughLogins.endOutdated(func(*passthrough.Session) bool { return true })
		n.imap.CompareUsers()
	}
	n.subscribe("sessions", eventbus.Async, changed, lost) // Async: the handler reads from the store
}
