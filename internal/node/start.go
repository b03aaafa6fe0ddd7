package node

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/sqlite"
)

// Options are the parts of a server's setup that are not in its configuration.
type Options struct {
	File     string // path of the configuration, which a reload reads
	Log      zerolog.Logger
	SetLevel func(level string) // changes the level of Log after a reload

	// Shared, if set, lets several nodes in one process use one embedded store.
	Shared *SharedStore
	// UpstreamLogin, if set, receives an upstream's capabilities after each login there.
	UpstreamLogin func(imap.CapSet)
}

// ErrStopped is the error of Start if its context ends before the store is open.
var ErrStopped = errors.New("stopped before the mail store was open")

// Start opens the store, joins the cluster and opens all listeners. Clients are served only when the
// caller calls Run. The caller must call Close. The error is of kind mailbox.InUse if another
// process has opened the store.
func Start(ctx context.Context, c *config.Config, o Options) (_ *Server, err error) {
	if err := prepareACME(c, o.Log); err != nil {
		return nil, err
	}
	s := &Server{setLevel: o.SetLevel, file: o.File}
	s.renewals = s.newRenewals(c)
	if s.certs, err = certificates(c); err != nil {
		return nil, config.Locate(o.File, err)
	}
	// Waiting for the store, or changing its schema, must not look like a hanging process. If the
	// port is taken, listen reports it: a store that another server has open is the better message.
	s.serveMonitor(ctx, c.Admin, o.Log)
	defer func() {
		if err != nil {
			s.closeMonitor(ctx)
		}
	}()
	s.Node, err = await(ctx, o.Log, c.Store.Postgres.StartWait, func() (*Node, error) {
		if o.Shared != nil {
			return openOn(c, o.Log, func(n *Node) (mailstore.Store, error) { return o.Shared.open(ctx, n, c) })
		}
		return open(ctx, c, o.Log)
	})
	if err != nil && ctx.Err() != nil {
		o.Log.Info().Err(err).Msg(ErrStopped.Error())
		return nil, ErrStopped
	}
	if err != nil {
		return nil, err
	}
	s.upstreamLogin, s.admin.JustRemoved = o.UpstreamLogin, new(sync.Map)
	if err := s.prepare(ctx, c); err != nil {
		return nil, err
	}
	return s, nil
}

// A SharedStore is an embedded store for several nodes in one process. The first node opens it, and
// must be closed last. The nodes must start one after the other.
type SharedStore struct{ store *sqlite.Store }

// open returns a handle of its own for each node, so that the changes made through a node are
// published on the bus of this node.
func (s *SharedStore) open(ctx context.Context, n *Node, c *config.Config) (_ mailstore.Store, err error) {
	if s.store != nil {
		return s.store.Share(n.bus.Publish), nil
	}
	if s.store, err = n.openSQLite(ctx, c); err != nil {
		return nil, err
	}
	return s.store, nil
}

// Admin returns the operations of administrators on this node.
func (n *Node) Admin() *admin.Service { return n.admin }

// Member returns this node as a member of its cluster, or nil without a cluster.
func (n *Node) Member() *cluster.Node { return n.member }

// Addresses returns the address of the first listener for each protocol.
func (s *Server) Addresses() map[string]string {
	found := make(map[string]string)
	for _, l := range slices.Backward(s.listeners) {
		found[l.Protocol] = l.Addr().String()
	}
	return found
}
