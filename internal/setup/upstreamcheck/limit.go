package upstreamcheck

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

const (
	// DefaultConnections is above the usual limits: Dovecot's 10, Exchange's 16, and Courier's
	// 4 or, in Debian, 20. It is below the 40 processes with which Courier serves all users.
	DefaultConnections = 25
	// ProbeClient is the client address that the test forwards. No real client has it (RFC 5737).
	ProbeClient = "192.0.2.1"
)

// A limitKind says why a server has accepted no further connection.
type limitKind int

const (
	limitNotFound   limitKind = iota // it has accepted all
	limitPerUser                     // it has refused the login, and named a limit
	limitPerAddress                  // it has hung up without a greeting, as Courier does
	limitOfServer                    // it has not answered, as servers without a free process do
	limitUnclear                     // another error
)

// A connectionLimit is the result of opening more and more connections for one user.
type connectionLimit struct {
	kind     limitKind
	accepted int   // connections that were logged in at the same time
	refusal  error // of the next one
}

// limits finds the server's connection limit, and reports its consequences for users.
func (k *check) limits(ctx context.Context, c *imapclient.Conn) error {
	further, limit := k.fillConnections(ctx)
	defer func() {
		for _, other := range further {
			_ = other.Logout(ctx) // unlike Close, it waits until the server has made room
		}
	}()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	k.sayLimit(c, limit)
	k.clientAddresses(ctx, c, limit)
	k.tryNotify(ctx, c, further)
	k.sayNotifications(limit)
	return nil
}

// fillConnections logs in again and again, until the server refuses or Options.Connections are open. The
// connection of the other checks is the first one. The caller ends the further ones.
func (k *check) fillConnections(ctx context.Context) (further []*imapclient.Conn, limit connectionLimit) {
	for limit.accepted = 1; limit.accepted < k.opts.Connections; limit.accepted++ {
		if limit.accepted >= k.upstream.LoginBurst {
			_ = pause.Sleep(ctx, k.upstream.LoginInterval) // the next step notices the end of ctx
		}
		attempt, cancel := context.WithTimeout(ctx, k.opts.Wait)
		c, err := k.connect(attempt)
		cancel()
		if err != nil {
			limit.kind = limitKindOf(err)
			limit.refusal = err
			break
		}
		further = append(further, c)
	}
	return further, limit
}

func limitKindOf(err error) limitKind {
	switch {
	case imapclient.ConnectionLimit(err):
		return limitPerUser
	case hungUp(err):
		return limitPerAddress
	case errors.Is(err, context.DeadlineExceeded):
		return limitOfServer
	}
	return limitUnclear
}

func (k *check) sayLimit(c *imapclient.Conn, limit connectionLimit) {
	const label = "limit"
	accepted := display.Count(limit.accepted, "connection")
	switch limit.kind {
	case limitNotFound:
		if k.opts.Connections == 1 {
			k.say(label, "not tested, because of --connections 1")
			return
		}
		k.say(label, "none found with %s of one user; raise --connections to try more", accepted)
	case limitPerUser:
		k.say(label, "%s of one user, besides any that are open already; the next one was refused: %s", accepted, k.explain(limit.refusal))
		if k.relays() {
			k.say("", "each client needs a connection of its own, so further ones are refused")
		} else {
			k.say("", "clients are not refused at this limit: they share the user's connections")
		}
	case limitPerAddress:
		k.say(label, "%s from %s, besides any that are open already; then the backend closes the connection", accepted, sourceAddress(c))
		k.say("", "this limit is shared by all users of a node: with more than %d online, "+
			"they take turns, and commands wait", max(limit.accepted/2, 1))
		k.advise("raise the backend's per-address limit (Courier: MAXPERIP, " +
			"and MAXDAEMONS) to twice the number of users online, plus their selected mailboxes")
	case limitOfServer:
		k.say(label, "%s; then no answer within %v, so the backend is slow or has no free process", accepted, k.opts.Wait)
		k.say("", "a backend without a free process makes the logins of all users wait")
		k.advise("check the backend's process limit: process_limit (Dovecot), maxchild (Cyrus) or MAXDAEMONS (Courier)")
	case limitUnclear:
		k.say(label, "%s; the next one failed: %s", accepted, k.explain(limit.refusal))
		k.advise("if this is a limit, Starling does not recognise it: keep connections + watchers below %d", limit.accepted)
	}
}

// clientAddresses reports whether the server learns the addresses of clients. If it does not, its
// delays and bans after wrong passwords hit all users of a node. The server must still be at limit.
func (k *check) clientAddresses(ctx context.Context, c *imapclient.Conn, limit connectionLimit) {
	const label = "addresses"
	isDovecot := c.IsDovecot() || strings.EqualFold(k.serverName, "Dovecot")
	switch {
	case slices.Contains(k.upstream.SendProxy, config.ProtocolIMAP):
		k.say(label, "the backend gets each client's address in a PROXY header")
		return
	case !isDovecot && k.upstream.ForwardAddress:
		k.say(label, "the backend gets each client's address by ID")
		return
	case !isDovecot:
		k.say(label, "the backend sees all clients at %s: exempt this address from bans after wrong passwords", sourceAddress(c))
		return
	case !c.MayBeDovecot() && !k.upstream.ForwardAddress:
		k.advise("set forward_address = true: the backend is Dovecot with a custom greeting and capabilities, so it may not get the clients' addresses")
	}
	if limit.kind != limitPerUser {
		k.say(label, "not tested: Dovecot's trust in this node can only be checked at its connection limit")
		return
	}
	// Dovecot's limit is for one user and address. So there is room for another client address if,
	// and only if, Dovecot believes it.
	err := k.logInFrom(ctx, ProbeClient)
	switch {
	case err == nil:
		k.say(label, "Dovecot trusts this node, so its limit and its login delays apply per client address")
	case imapclient.ConnectionLimit(err):
		k.say(label, "Dovecot does not trust this node, and sees all clients at its address")
		k.advise("add %s and every other node to login_trusted_networks of Dovecot: "+
			"otherwise one user's wrong passwords delay all logins", sourceAddress(c))
	default:
		k.say(label, "not tested: a login for the client address %s failed: %s", ProbeClient, k.explain(err))
	}
}

// logInFrom logs in and out for a client with this address.
func (k *check) logInFrom(ctx context.Context, client string) error {
	ctx, cancel := context.WithTimeout(ctx, k.opts.Wait)
	defer cancel()
	c, err := k.dialer.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Do(ctx, &imapclient.ID{Fields: [][2]string{{"x-originating-ip", client}}}); err != nil {
		return err
	}
	return c.Login(ctx, *cmp.Or(k.route.Master, &k.route.Own))
}

func (k *check) relays() bool { return k.upstream.Mode == config.ModeRelay }

// sayNotifications reports how a user's mailboxes will be watched, and which of them may be late.
func (k *check) sayNotifications(limit connectionLimit) {
	const label = "notifications"
	late := "polled, so their changes arrive up to " + k.config.Proxy.PollMax.String() + " late (proxy.poll_max)"
	watchers, cause := k.upstream.Watchers, "watchers"
	if limit.kind != limitNotFound && limit.accepted < watchers {
		watchers, cause = limit.accepted, "the backend's limit"
	}
	switch {
	case k.relays():
		k.say(label, "as with a direct connection, and at once for changes through any node")
	case !k.upstream.Idle:
		k.say(label, "idle = false: all mailboxes are %s", late)
	case k.notifies && k.upstream.PreferNotify:
		k.say(label, "by NOTIFY: one connection reports changes in all personal mailboxes of a user at once")
	case k.notifies:
		k.say(label, "by IDLE for at most %d selected mailboxes of a user (%s), by NOTIFY for further ones", watchers, cause)
	case !k.idles:
		k.say(label, "neither NOTIFY nor IDLE: all mailboxes are %s", late)
	default:
		k.say(label, "no NOTIFY: each selected mailbox needs a connection in IDLE, at most %d for a user (%s)", watchers, cause)
		k.say("", "further mailboxes are %s", late)
	}
}

// tryNotify tests whether the server accepts the NOTIFY command of the proxy. The command cannot be
// undone, so it runs on one of the further connections, not on c.
func (k *check) tryNotify(ctx context.Context, c *imapclient.Conn, further []*imapclient.Conn) {
	switch {
	case !c.Caps().Has(imap.CapNotify):
		k.say("notify", "absent")
		return
	case len(further) == 0:
		k.say("notify", "advertised; not tested, because that needs a second connection")
		k.notifies = true
		return
	}
	if err := further[0].Do(ctx, &imapclient.Notify{}); err != nil {
		k.say("notify", "advertised, but refused: %s", k.explain(err))
		return
	}
	k.say("notify", "accepted")
	k.notifies = true
}

// sourceAddress returns the address from which this node connects to the server.
func sourceAddress(c *imapclient.Conn) string { return hostport.Host(c.Local().String()) }
