package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/proxy/election"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// openUpstreams adds the mail of the backends, if there are any, to the store that serves clients.
// peers are the other nodes of the cluster; nil without a cluster.
func (n *clusterStage) openUpstreams(c *config.Config, peers election.Peers) error {
	if len(c.Upstreams) == 0 {
		n.strandedUsers = findStrandedUsers(c)
		return nil
	}
	if err := n.openDirector(c, peers); err != nil {
		return err
	}
	o, err := n.upstreamOptions(c)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.Spool.Dir, 0o700); err != nil {
		return err
	}
	o.Here = n.bus.Deliver
	o.Hints = n.bus.Publish
	o.Listen = n.listenToAccount
	o.LogOut = n.logOutWatches
	o.Moving = n.endStorageSessions
	o.NoWebhooks = len(c.Webhooks) == 0
	o.HasListeners = n.hasListeners
	o.Peers = peers
	o.Log = n.log
	n.recorder, o.Publish = n.recordUpstreams(c)
	n.upstreams = upstream.Open(o)
	n.proxy.SetMasters(c)
	n.proxy.Attach(n.upstreams, n.director)
	n.director.Configure(n.directorSettings(c))

	store := routed.New(n.local, n.upstreams)
	store.SetRecorder(n.recorder)
	n.store = store
	n.logUpstreams(c)
	return nil
}

// listenToAccount implements upstream.StoreOptions.Listen.
func (n *clusterStage) listenToAccount(account mailbox.AccountID, handle func([]mailbox.Event), lost func()) (stop func()) {
	listener := &eventbus.Listener{Name: "watched account", Scope: eventbus.Account, Delivery: eventbus.Sync, Lost: lost}
	listener.Handle = func(events []mailbox.Event) error {
		handle(events)
		return nil
	}
	registration := n.bus.Listen(listener, eventbus.AccountKey(account))
	stopped := make(chan struct{})
	if announced := registration.Announced(); announced != nil {
		// Until all nodes know of the listener, they may not send their events here.
		go func() {
			select {
			case <-announced:
				lost()
			case <-stopped:
			}
		}()
	}
	return func() {
		close(stopped)
		registration.Close()
	}
}

// logUpstreams logs where the mail of users is.
func (n *clusterStage) logUpstreams(c *config.Config) {
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		log := n.log.Info()
		if u.TLS == config.UpstreamNone {
			log = n.log.Warn().Str("warning", "passwords and mail are sent there without encryption")
		}
		log.Str("upstream", u.Name).
			Str("address", u.HostPort()).
			Str("lookup", u.Lookup).
			Str("tls", u.TLS).
			Str("login", u.Login).
			Str("mode", u.Mode).
			Strs("users", u.Users).
			Msg("serving users of a backend")
	}
	for _, warning := range patternWarnings(c) {
		n.log.Warn().Str("warning", warning).Msg("a pattern matches no user")
	}
	for _, warning := range poolServiceWarnings(c) {
		n.log.Warn().Str("warning", warning).Msg("a service of a pool ignores the user's server")
	}
}

// upstreamOptions returns the options of the store for the backends' mail.
func (n *clusterStage) upstreamOptions(c *config.Config) (upstream.StoreOptions, error) {
	o, err := n.proxy.StoreOptions(c)
	if err != nil {
		return o, err
	}
	for i := range o.Servers {
		lookup := c.Upstreams[i].Lookup
		if lookup != "" && (n.sources == nil || n.sources.Source(lookup) == nil) {
			return o, fmt.Errorf("upstream[%d].lookup: the new source %q needs a restart", i, lookup)
		}
		o.Servers[i].Dialer.Trace = n.traces
		o.Servers[i].Dialer.Upstream = o.Servers[i].Name
		o.Servers[i].Prepare = func(_ context.Context, c *imapclient.Conn) error {
			if n.upstreamLogin != nil {
				n.upstreamLogin(c.Caps())
			}
			return nil
		}
	}
	return o, nil
}

// reloadUpstreams lets the servers of the configuration c replace the present ones.
func (n *Node) reloadUpstreams(c *config.Config) error {
	hasPool := slices.ContainsFunc(c.Upstreams, func(u config.Upstream) bool { return len(u.Servers) > 0 })
	if hasPool && c.Auth.DefaultDomain == "" {
		return errors.New("a pool of servers needs auth.default_domain, and setting it needs a restart")
	}
	switch {
	case n.upstreams == nil && len(c.Upstreams) == 0:
		return nil // only keys of [proxy] have changed
	case n.upstreams == nil:
		return errors.New("adding the first [[upstream]] needs a restart")
	case len(c.Upstreams) == 0:
		return errors.New("removing the last [[upstream]] needs a restart")
	}
	o, err := n.upstreamOptions(c)
	if err != nil {
		return err
	}
	n.proxy.SetMasters(c)
	old := n.config.Swap(c)
	n.upstreams.SetServers(o.Servers)
	n.proxy.Relays().EndOutdated()
	n.passthrough.LogOut(func(s *passthrough.Session) bool { return n.proxy.Outdated(old, s) })
	n.director.Configure(n.directorSettings(c))
	n.logUpstreams(c)
	return nil
}
