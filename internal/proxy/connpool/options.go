package connpool

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// Options say how to use a server.
type Options struct {
	Dialer *imapclient.Dialer
	// Prepare, if set, runs on each new connection after the login, for commands such as ID and
	// ENABLE.
	Prepare func(ctx context.Context, c *imapclient.Conn) error
	// Forward sends the client's address with ID (x-originating-ip) before each login. Dovecot gets
	// the address even without Forward. It believes it only from nodes
	// in login_trusted_networks.
	Forward bool
	// ShareAddresses lets the clients of one password share connections even if the server or a
	// Verifier learns their addresses. Then the address of the last login decides for all.
	ShareAddresses bool

	// MakeRoom, if set, is called at the server's limit of connections. It asks the other nodes to
	// close one of the account's connections, and reports whether one of them did.
	MakeRoom func(ctx context.Context, account string) bool

	// Log gets a line when the server goes down or comes back, and when it refuses credentials that
	// it accepted before. The zero value logs nothing.
	Log zerolog.Logger

	// MaxConnections bounds the commands of an account that run at once, apart from the slow commands
	// of clients. MaxWatchers bounds the account's connections that wait for changes. The sum bounds
	// all its connections. Each credential may exceed each limit by one.
	MaxConnections, MaxWatchers int
	// MaxIdle is the time after which an unused connection is closed, unless it is the last one of
	// a credential with clients.
	MaxIdle time.Duration
	// CheckAfter is the time after which an unused connection that is not in IDLE is checked with
	// NOOP before its next use. If it has not answered within CheckTimeout, another one is opened.
	CheckAfter, CheckTimeout time.Duration
	// RenewedCheckTimeout, if set, replaces CheckTimeout by a value that may change at any time.
	RenewedCheckTimeout func() time.Duration

	// LoginInterval is the average time between new connections to the server. LoginBurst is the
	// number of connections that may be opened without this interval. Logins that would wait for
	// longer than LoginWait are refused.
	LoginInterval time.Duration
	LoginBurst    int
	LoginWait     time.Duration
	// Trust is the time for which a password accepted by the server is accepted again without
	// asking the server, while the account is in use. If Trust is 0, the server is asked at every
	// login.
	Trust time.Duration

	// BackoffMin and BackoffMax limit the pause after a server could not be reached. The pause
	// doubles with each failure. The same pause applies to mailboxes that cannot be watched.
	BackoffMin, BackoffMax time.Duration

	// The following options are for callers that watch mailboxes on leased connections.

	// NoIdle polls the server even if it offers IDLE.
	NoIdle bool
	// PreferNotify watches all personal mailboxes of a credential on one connection, if the server has
	// NOTIFY. Otherwise each mailbox gets a connection in IDLE, as far as the limits allow.
	PreferNotify bool
	// IdleTime bounds one IDLE: servers end a connection after 30 minutes (RFC 2177 §3). An unused
	// connection that stays open gets a NOOP after the same time.
	IdleTime time.Duration
	// PollMin and PollMax limit the time between polls of a server without IDLE. This time grows
	// while nothing happens.
	PollMin, PollMax time.Duration
	// CompareInterval is the time between comparisons of the whole mailbox, in case the server did
	// not report all changes. 0: never.
	CompareInterval time.Duration

	// Renewed, if set, returns options whose limits and intervals replace these. They may change at any
	// time, and apply from the next wait or decision on. The other options must be the same.
	Renewed func() *Options
}

// Current returns the limits and intervals that are in effect.
func (o *Options) Current() *Options {
	if o.Renewed != nil {
		return o.Renewed()
	}
	return o
}

// DefaultOptions returns options for a server that has the same operator as this node.
func DefaultOptions(d *imapclient.Dialer) Options {
	return Options{
		Dialer:          d,
		MaxConnections:  defaults.UpstreamsConnections,
		MaxWatchers:     defaults.UpstreamsWatchers,
		MaxIdle:         defaults.UpstreamsMaxIdle,
		CheckAfter:      defaults.UpstreamsCheckAfter,
		CheckTimeout:    defaults.UpstreamsCheckTimeout,
		LoginInterval:   defaults.UpstreamsLoginInterval,
		LoginBurst:      defaults.UpstreamsLoginBurst,
		LoginWait:       defaults.UpstreamsLoginWait,
		Trust:           defaults.UpstreamsTrust,
		BackoffMin:      defaults.UpstreamsBackoffMin,
		BackoffMax:      defaults.UpstreamsBackoffMax,
		IdleTime:        defaults.ProxyIdleRenew,
		PollMin:         defaults.ProxyPollMin,
		PollMax:         defaults.ProxyPollMax,
		CompareInterval: defaults.ProxyCompareInterval,
	}
}

// Backoff returns the pause after a failure. Half of the pause is random, so that nodes and
// mailboxes do not all try again at the same time.
func (o *Options) Backoff(earlierFailures int) time.Duration {
	d := backoff.Delay(o.BackoffMin, o.BackoffMax, earlierFailures+1)
	if d <= 0 {
		d = o.BackoffMax
	}
	return d/2 + rand.N(d/2+1)
}
