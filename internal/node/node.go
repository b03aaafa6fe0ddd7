package node

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/director"
	"github.com/starling-mail/starling/internal/door"
	"github.com/starling-mail/starling/internal/logins"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/lmtp"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/search/opensearch"
	"github.com/starling-mail/starling/sharing"
)

// A Node is an open store, together with the parts of the program that use it. It does not serve
// clients yet.
type Node struct {
	log       zerolog.Logger
	config    atomic.Pointer[config.Config] // the effective configuration
	restored  bool                          // the store is a restored backup, which only serves to read mail from it
	noUpgrade bool                          // refuse a store of an earlier version, which only a server converts
	bus       *eventbus.Bus
	local     mailstore.Store   // the local users and their mail
	store     mailstore.Store   // the mail that clients see: local, or local and upstreams together
	upstreams *upstream.Store   // nil without upstreams
	proxy     *proxy.Proxy      // finds the servers of users
	member    *cluster.Node     // nil without a cluster
	follower  *cluster.Follower // reads the feed of a shared store, in a node without a cluster
	names     *auth.Normalizer
	auth      *auth.Authenticator // nil until newIMAP
	hasher    *auth.Hasher
	memory    *logins.Memory   // of the logins on all nodes
	tokens    auth.Tokens      // nil unless configured
	saltKey   []byte           // nil until newIMAP
	sources   *source.Set      // users outside of the store; nil if none are configured
	uses      *appPasswordUses // nil until newIMAP
	logins    *lastLogins      // nil until newIMAP
	lmtp      *lmtp.Server
	doors     door.Set // of all listeners
	relayer   *relayer
	director  *director.Director // nil without upstreams
	admin     *admin.Service
	events    *events           // nil until serveEvents
	sharing   *sharing.Watcher  // nil until newIMAP, or if users cannot share mailboxes
	search    *searchIndex      // nil without an index, or until serveSearch
	engine    *opensearch.Index // nil unless it is configured

	// upstreamLogin, if set, receives an upstream's capabilities after each login there.
	upstreamLogin func(imap.CapSet)
}

// open opens the store that the configuration describes. The error is of kind mailbox.InUse if
// another process has opened it.
func open(ctx context.Context, c *config.Config, log zerolog.Logger) (*Node, error) {
	return openOn(c, log, func(n *Node) (mailstore.Store, error) { return n.openStore(ctx, c) })
}

// openOn creates a node. The function openStore opens the node's store.
func openOn(c *config.Config, log zerolog.Logger, openStore func(*Node) (mailstore.Store, error)) (_ *Node, err error) {
	n := &Node{log: log, memory: newLoginMemory(&c.Auth)}
	n.relayer = &relayer{Node: n}
	n.config.Store(c)
	if n.names, err = Normalizer(c); err != nil {
		return nil, err
	}
	if n.hasher, err = newHasher(c, n.memory); err != nil {
		return nil, err
	}
	if n.tokens, err = tokens(c); err != nil {
		return nil, err
	}
	n.bus = eventbus.New(eventbus.Options{Delivery: delivery(c), QueueLimit: c.EventBus.QueueLimit, Log: log})
	if n.local, err = openStore(n); err != nil {
		return nil, err
	}
	n.store = n.local
	if n.sources, err = n.newSources(c); err != nil {
		return nil, errors.Join(err, n.local.Close())
	}
	n.proxy = proxy.New(proxy.Options{Config: n.config.Load, Names: n.names, Sources: n.sources})
	if n.lmtp, err = n.newLMTP(c); err != nil {
		return nil, errors.Join(err, n.local.Close())
	}
	n.admin = &admin.Service{
		Store:    n.local,
		Names:    n.names,
		Accounts: auth.NewService(userStore{n.local, c}, n.names, n.hasher),
		Delivery: n.lmtp,

		TrustDomain: func() bool { return n.config.Load().Sharing.TrustDomain },

		Extraction: extraction(c),
		OpenBackup: openBackup,
		Push:       n.newPush(c),
	}
	if err := n.openSearchEngine(c); err != nil {
		return nil, errors.Join(err, n.local.Close())
	}
	return n, nil
}

// subscribe makes the bus call handle with the events of all accounts. lost may be nil.
func (n *Node) subscribe(name string, delivery eventbus.Delivery, handle func([]mailbox.Event), lost func()) *eventbus.Registration {
	return n.bus.Listen(&eventbus.Listener{Name: name, Scope: eventbus.AllAccounts, Delivery: delivery, Lost: lost, Handle: func(events []mailbox.Event) error {
		handle(events)
		return nil
	}})
}

// close lets other nodes take over the durable groups, and leaves the cluster. Then it closes the
// store, and waits until the bus has delivered all published events.
func (n *Node) close(ctx context.Context) error {
	left := n.events.close(ctx)
	if n.admin.Push != nil {
		n.admin.Push.Close()
	}
	n.search.close()
	if n.member != nil {
		left = errors.Join(left, n.member.Close(ctx))
	}
	if n.follower != nil {
		n.follower.Close()
	}
	if n.sources != nil {
		left = errors.Join(left, n.sources.Close())
	}
	if n.sharing != nil {
		n.sharing.Close()
	}
	n.uses.close()
	n.logins.write()
	left = errors.Join(left, n.store.Close())
	if n.director != nil {
		n.director.Close()
	}
	return errors.Join(left, n.bus.Close(ctx))
}
