package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
)

// Options are the parts of a server's setup that are not in its configuration.
type Options struct {
	File     string // path of the configuration, which a reload reads
	Log      zerolog.Logger
	SetLevel func(level string) // changes the level of Log after a reload

	// Listeners says that the caller uses Server.Listen. All nodes then publish the events for it.
	Listeners bool
	// UseFDStore lets the listeners outlive a restart under systemd (restart.go). It is only for a
	// process that is this one node: the descriptors of other programs are their own business.
	UseFDStore bool
	// Shared, if set, lets several nodes in one process use one embedded store.
	Shared *SharedStore
	// UpstreamLogin, if set, receives a backend's capabilities after each login there.
	UpstreamLogin func(imap.CapSet)

	observeSQL func(sql string, steps int) // for tests; see sqlite.Options.Observe
}

// ErrStopped is the error of Start if its context ends before the store is open.
var ErrStopped = errors.New("stopped before the mail store was open")

// Start opens the store, joins the cluster and opens all listeners. Clients are served only when the
// caller calls Run. The caller must call Close. The error is of kind mailbox.InUse if another
// server has opened the store, or another process keeps it for LockTimeout.
func Start(ctx context.Context, c *config.Config, o Options) (_ *Server, err error) {
	var opened closers // each step adds its own, so the shutdown has the reverse order
	defer func() {
		if err != nil {
			err = errors.Join(err, opened.close(c.Server.ShutdownTimeout))
		}
	}()

	if err := errors.Join(checkScriptsLink(c), checkSiteRules(c)); err != nil {
		return nil, err
	}
	b := newBase(c, o.Log)
	b.ownListeners = o.Listeners
	b.observeSQL = o.observeSQL
	if o.Shared != nil { // the nodes have one data directory, and would disturb each other's writes
		b.addressFile += "-" + c.Cluster.Name
	}
	// The bus closes last, because the store publishes until its end. A handler that is still queued
	// then gets errors from the store, as in an outage.
	opened.add(b.bus.Close)

	// Early, so that no child process inherits them, and removed addresses close before a long wait.
	var inherited inheritedListeners
	if o.UseFDStore {
		inherited = inheritListeners(ctx, c, o.Log)
	}
	opened.add(inherited.close)

	// Only later stages need the certificates and the token verifier, but a fault in their files
	// should show before the wait for the store.
	err = prepareACME(c, o.Log) // a self-signed certificate, until ACME has provided one
	if err != nil {
		return nil, err
	}
	// Renewals reload certificates and cluster keys when their files change. They are created before
	// the files are read, so that no change is missed.
	renewals := b.newRenewals(c)
	certs, err := certificates.Load(c)
	if err != nil {
		return nil, config.Locate(o.File, err)
	}
	tokens, err := tokenVerifier(c)
	if err != nil {
		return nil, err
	}
	b.secrets.addIntrospection(tokens)

	// Health checks are answered from here on: waiting for the store, or migrating its schema, must
	// not look like a hanging process. A taken port is ignored here: if another server runs, "the
	// store is in use" is the clearer error. Server.listen tries the port again.
	monitor := &monitorListener{base: b}
	_ = monitor.listen(ctx, c.Admin)
	opened.add(monitor.close)

	withStore, err := awaitStoreStage(ctx, b, c, o.Shared)
	if errors.Is(err, ErrStopped) {
		inherited.store(c, o.Log)
	}
	if err != nil {
		return nil, err
	}
	opened.add(withStore.close)
	upToStore := len(opened)

	withCluster, err := newClusterStage(ctx, withStore, c, o.UpstreamLogin)
	if err != nil {
		return nil, err
	}
	opened.add(withCluster.close)

	withEvents, err := newEventStage(withCluster, c)
	if err != nil {
		return nil, err
	}
	opened.add(withEvents.close)

	node, err := newNode(withEvents, c, certs, tokens)
	if err != nil {
		return nil, err
	}
	opened.add(node.close)

	s := newServer(node, c, o, monitor, renewals)

	// All stages are built, so callbacks of the earlier ones can reach the Server from now on.
	b.server.Store(s)

	// withEvents.close would stop the groups too late: quota warnings need the node's LMTP server.
	// The closer is added first, because startGroups can fail after it has started some.
	opened.add(withEvents.stopGroups)
	err = node.startGroups(c)
	if err != nil {
		return nil, err
	}

	// Last, so that no client waits for a greeting while a slow store delays the start. Only the
	// inherited listeners are open earlier.
	opened.add(s.closeListeners)
	err = s.listen(ctx, c, inherited)
	if err != nil {
		return nil, err
	}
	s.storeParts = opened[:upToStore]
	s.laterParts = opened[upToStore:]
	return s, nil
}

// awaitStoreStage is newStoreStage, but waits for a database that cannot be reached yet. shared may
// be nil.
func awaitStoreStage(ctx context.Context, b *base, c *config.Config, shared *SharedStore) (*storeStage, error) {
	opener := storeOpener{base: b}
	open := func() (localStore, error) {
		if shared != nil {
			return shared.open(ctx, opener, c)
		}
		return awaitLock(ctx, b.log, c.Server.ControlSocket, func() (localStore, error) {
			return opener.open(ctx, c)
		})
	}
	stage, err := await(ctx, b.log, c.Store.Postgres.StartWait, func() (*storeStage, error) {
		return newStoreStage(b, c, open)
	})
	if err != nil && ctx.Err() != nil {
		b.log.Info().Err(err).Msg(ErrStopped.Error())
		return nil, ErrStopped
	}
	return stage, err
}

// closers are the functions that close the open parts of a node, in the order of their opening.
type closers []func(context.Context) error

func (c *closers) add(closer func(context.Context) error) {
	*c = append(*c, closer)
}

// close calls all functions, the last one first. They share the time limit.
func (c closers) close(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var errs []error
	for _, closer := range slices.Backward(c) {
		errs = append(errs, closer(ctx))
	}
	err := errors.Join(errs...)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the node did not stop within server.shutdown_timeout (%v): %w", limit, err)
	}
	return err
}
