package node

import (
	"context"
	"errors"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/search/opensearch"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// A storeStage is the open local store, with the parts that know its users. It is the only stage
// that a subcommand needs while no server runs.
type storeStage struct {
	*base
	local        localStore // the local users and their mail
	names        *auth.Normalizer
	hasher       *auth.Hasher
	loginMemory  *sharedlogins.Memory // of the logins on all nodes
	accounts     *auth.Service        // adds and changes local users
	uses         *appPasswordUses     // records the last use of app passwords
	lastLogins   *lastLogins          // records the last login of users
	sources      *source.Set          // users outside of the store; nil if none are configured
	proxy        *proxy.Proxy         // finds the servers of users
	grants       *grant.Service       // the tokens for backends with login = "oauth"
	push         *push.Service        // nil unless it is configured
	openSearch   *opensearch.Index    // nil unless it is configured
	traces       *tracing.Hub
	compileSlots *filters.Slots // of all editors of scripts
	suspects     suspects.Set   // the messages that IMAP or POP3 could not read
}

// newStoreStage opens the local store with open. The error is of kind mailbox.InUse if another
// process has opened the store.
func newStoreStage(b *base, c *config.Config, open func() (localStore, error)) (*storeStage, error) {
	names, err := newNormalizer(c, b.config.Load)
	if err != nil {
		return nil, err
	}
	memory := newLoginMemory(&c.Auth)
	hasher, err := newHasher(c, memory)
	if err != nil {
		return nil, err
	}
	local, err := open()
	if err != nil {
		return nil, err
	}

	n := &storeStage{
		compileSlots: filters.NewSlots(),
		base:         b,
		local:        local,
		names:        names,
		hasher:       hasher,
		loginMemory:  memory,
		uses:         newAppPasswordUses(local, b.log),
		lastLogins:   newLastLogins(local, b.log),
		traces:       tracing.NewHub(b.log, names.Normalize),
		accounts:     auth.NewService(userStore{local, c}, names, hasher),
	}
	n.sources, err = n.newSources(c)
	if err != nil {
		return nil, errors.Join(err, local.Close())
	}
	n.proxy = proxy.New(proxy.Options{
		Config:  b.config.Load,
		Names:   names,
		Sources: n.sources,
		Entries: n.entries(),
		Stages:  &b.frontends.Stages,
		Log:     b.log,

		AtConnectionLimit: b.frontends.CheckUser,
		LocalService:      n.localService,
	})
	n.grants = n.proxy.Grants()
	n.push = n.newPush(c)
	n.openSearch, err = n.newSearchEngine(c)
	if err != nil {
		return nil, errors.Join(err, n.close(context.Background()))
	}
	n.secrets.addOpenSearch(n.openSearch)
	return n, nil
}

func (n *storeStage) close(context.Context) error {
	n.traces.Close()
	if n.openSearch != nil {
		n.openSearch.Close()
	}
	if n.push != nil {
		n.push.Close() // a server has done so already, in eventStage.close
	}
	n.grants.Close()
	var err error
	if n.sources != nil {
		err = n.sources.Close()
	}
	n.uses.wait()
	n.lastLogins.write()
	return errors.Join(err, n.local.Close())
}

// A localStore is the built-in store of a node, or a lockedNone.
type localStore interface {
	mailstore.Store
	// Blobs counts the use of the blobs that have large messages.
	Blobs() blob.Stats
	// Cleaners returns the cleaners without whose consent the store deletes no data.
	Cleaners() []*cleanup.Cleaner
}

// hasDatabase is false if the node has no store.
func (n *storeStage) hasDatabase() bool {
	_, isNone := n.local.(*lockedNone)
	return !isNone
}

// entries returns nil if the node has no store.
func (n *storeStage) entries() mailstore.Entries {
	if !n.hasDatabase() {
		return nil
	}
	return n.local
}
