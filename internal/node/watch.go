package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/mailwatch"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// listInterval is the time between two readings of the watched users, and the limit for one.
const listInterval = time.Minute

// watches are the accounts on backends that a node watches without clients.
type watches struct {
	*mailwatch.Watcher
	n       *eventStage
	entries mailstore.Entries                     // nil without a store; then no account is watched
	logins  atomic.Pointer[map[string]watchLogin] // of the users with a password or a token
	leading atomic.Bool
	pruned  atomic.Bool // the store has no positions of watches that have ended
	wake    chan struct{}

	added   *eventbus.Registration // learns of the mailboxes of new devices
	ctx     context.Context        // ends with close
	stop    context.CancelFunc
	reading sync.WaitGroup

	// Owned by the goroutine that reads the list.
	config *config.Config             // at the last reading
	tokens map[string]*tokenfile.File // by path
	served bool                       // serve has run
}

type watchLogin struct {
	password string
	tokens   *tokenfile.File
}

// firstListTimeout limits how long the start of a node waits for the list of watched users.
const firstListTimeout = 5 * time.Second

// newWatches returns watches with an empty list.
func newWatches(n *eventStage, c *config.Config) *watches {
	w := &watches{n: n, wake: make(chan struct{}, 1)}
	w.ctx, w.stop = context.WithCancel(context.Background())
	w.entries = n.entries()
	w.logins.Store(new(map[string]watchLogin))
	w.Watcher = mailwatch.New(mailwatch.Options{
		Store:       n.upstreams,
		Journal:     mailwatch.Feed{Entries: w.entries},
		Route:       w.route,
		Opened:      n.upstreamNames.set, // accepts a nil receiver
		Interval:    c.Events.WatchInterval,
		Connections: c.Events.WatchConnections,
		Log:         n.log,
	})
	w.added = n.subscribe("new watches", eventbus.Async, w.onEvents, nil)
	return w
}

// onEvents adds the mailboxes that a node has announced by watchNow.
func (w *watches) onEvents(events []mailbox.Event) {
	for _, e := range events {
		if user := e.WatchedUser(); user != "" {
			w.Set(map[string][]string{user: {e.Name}}, time.Now(), mailwatch.Incomplete)
		}
	}
}

// start reads the list of accounts, and keeps it up to date until close.
func (w *watches) start() {
	w.read(w.ctx, firstListTimeout) // webhooks and hints need the list
	w.reading.Go(func() {
		for {
			select {
			case <-w.wake:
			case <-time.After(listInterval):
			case <-w.ctx.Done():
				return
			}
			w.read(w.ctx, listInterval)
		}
	})
}

func (w *watches) close() {
	w.added.Close()
	w.stop()
	w.reading.Wait()
	w.Close()
}

// reload makes the list be read again. w is nil without backends.
func (w *watches) reload() {
	if w != nil {
		pause.Wake(w.wake)
	}
}

// read gives the Watcher the present list. After a failure, no account is removed.
func (w *watches) read(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c := w.n.config.Load()
	// After a reload has removed the last [[watch]], the Watcher still needs the empty list.
	neverUsed := len(c.Watches) == 0 && w.n.push == nil && !w.served
	if w.entries == nil || neverUsed {
		return
	}
	if c != w.config { // a reload may have repaired credentials
		w.config = c
		w.tokens = map[string]*tokenfile.File{}
		defer w.Retry() // after the new credentials are stored
	}
	begun := time.Now()
	list, logins, err := w.list(ctx, c)
	extent := mailwatch.Complete
	if err != nil {
		extent = mailwatch.Incomplete
		// The users who stay need their credentials.
		for user, login := range *w.logins.Load() {
			logins[user] = cmp.Or(logins[user], login)
		}
	}
	w.logins.Store(&logins)
	removed := w.Set(list, begun, extent)
	if removed {
		w.pruned.Store(false)
	}
	err = errors.Join(err, w.serve())
	if err == nil {
		err = w.prune(ctx)
	}
	closing := ctx.Err() == context.Canceled
	if err != nil && !closing {
		w.n.log.Error().Err(err).Msg("cannot read all watched users; the earlier ones stay watched")
	}
}

// list returns the watched mailboxes of devices and of [[watch]], and the credentials, by user. After
// an error, both are incomplete.
func (w *watches) list(ctx context.Context, c *config.Config) (map[string][]string, map[string]watchLogin, error) {
	list := map[string][]string{}
	logins := map[string]watchLogin{}
	var faults []error
	if devices := w.n.push; devices != nil {
		found, err := devices.Watches(ctx)
		faults = append(faults, err)
		for user, mailboxes := range found {
			if w.n.proxy.Serves(user) {
				list[user] = mailboxes
			}
		}
	}
	for _, t := range c.Watches {
		login, err := w.credentialsOf(t)
		users, listErr := w.users(ctx, c, t)
		faults = append(faults, err, listErr)
		for _, user := range users {
			list[user] = slices.Concat(list[user], t.Mailboxes)
			if login != (watchLogin{}) {
				logins[user] = login
			}
		}
	}
	return list, logins, errors.Join(faults...)
}

// serve makes this node a candidate for leading the watches, unless it is one. The durable group
// handles no events: it exists for its lease.
func (w *watches) serve() error {
	if w.served {
		return nil
	}
	w.served = true
	ignore := func(context.Context, durable.Delivery) error { return nil }
	return w.n.runner.Serve(durable.Group{Name: "watch", Lead: w.lead, Handle: ignore})
}

// prune removes the positions of watches that have ended, if this node leads.
func (w *watches) prune(ctx context.Context) error {
	if !w.leading.Load() || w.pruned.Load() {
		return nil
	}
	done, err := w.Prune(ctx, w.entries, time.Now())
	w.pruned.Store(done)
	return err
}

// users returns the normalized names of the users on backends that a table names. After an error,
// the list is incomplete.
func (w *watches) users(ctx context.Context, c *config.Config, t config.Watch) ([]string, error) {
	list := w.onUpstreams(t.Users)
	source := c.AuthSource(t.Source)
	if source == nil {
		return list, nil
	}
	listed, err := w.n.sources.Source(t.Source).Users(ctx, t.Query)
	for _, name := range w.onUpstreams(listed) {
		if source.Wants(name) {
			list = append(list, name)
		}
	}
	return list, atKey("source "+t.Source, err)
}

// onUpstreams normalizes names, and leaves out invalid ones and those of local users.
func (w *watches) onUpstreams(names []string) []string {
	var list []string
	for _, name := range names {
		normal, err := w.n.names.Normalize(name)
		if err == nil && w.n.proxy.Serves(normal) {
			list = append(list, normal)
		}
	}
	return list
}

// lead runs on one node of the cluster.
func (w *watches) lead(ctx context.Context) {
	w.leading.Store(true)
	defer w.leading.Store(false)
	w.pruned.Store(false)
	w.reload() // read prunes
	var giveUp time.Duration
	if w.n.member != nil { // another node may reach the backends if this one cannot
		giveUp = w.n.config.Load().Events.Lease
	}
	w.Lead(ctx, giveUp)
}

// route implements mailwatch.Options.Route.
func (w *watches) route(ctx context.Context, user string, connect func(upstream.RoutedLogin) error) error {
	login := (*w.logins.Load())[user]
	err := w.logIn(ctx, user, login, connect)
	if !errors.Is(err, auth.ErrCredentials) || login.tokens == nil {
		return err
	}
	// A token may be revoked long before it expires.
	renewable := login.tokens.Forget(user)
	if !renewable {
		return err
	}
	return w.logIn(ctx, user, login, connect)
}

// logIn sends a token with the first mechanism in upstream.tokens, or else with XOAUTH2.
func (w *watches) logIn(ctx context.Context, user string, login watchLogin, connect func(upstream.RoutedLogin) error) (err error) {
	c := auth.Credentials{Password: login.password}
	if u := w.n.proxy.UpstreamOf(user); u != nil && login.tokens != nil {
		c.Mechanism = auth.XOAuth2
		if len(u.Tokens) > 0 { // the mechanisms that the backend accepts
			c.Mechanism = strings.ToUpper(u.Tokens[0])
		}
		c.Token, err = login.tokens.Token(ctx, user)
		if err != nil {
			return err
		}
	}
	return w.n.proxy.Unattended(ctx, user, c, connect)
}

// hint says that a user of a backend may have new mail.
func (n *eventStage) hint(user string) {
	name, err := n.names.Normalize(user)
	if err != nil || n.upstreams == nil {
		return
	}
	n.proxy.Relays().Hint(name)
	n.watches.Hint(name)
}

// routeDelivery is Proxy.DeliveryRoute, and makes each delivery a hint and an event.
func (n *Node) routeDelivery(ctx context.Context, name string) (*lmtp.Route, error) {
	r, err := n.proxy.DeliveryRoute(ctx, name)
	if r == nil {
		return nil, err
	}
	n.deliveries.observe(r)
	var isAccepted atomic.Bool
	accept := r.Accepted
	r.Accepted = func() {
		isAccepted.Store(true)
		accept()
	}
	release := r.Done
	r.Done = func() {
		release()
		if !isAccepted.Load() { // a hint would only add commands to a server that may be slow
			return
		}
		n.hint(name)
		if r.User != "" && r.User != name { // a lookup has resolved an alias
			n.hint(r.User)
		}
	}
	return r, err
}

// canWatch reports whether the node can learn of new mail on a user's backend without a client.
// Only a running server can tell; without one, the answer is true.
func (n *storeStage) canWatch(user string) bool {
	s := n.server.Load()
	if s == nil {
		return true
	}
	u := n.proxy.UpstreamOf(user)
	if u == nil {
		return false
	}
	_, hasLogin := (*s.watches.logins.Load())[user]
	return u.Login != config.LoginPass || hasLogin
}

// upstreamMailbox implements push.Options.Folder. Without a running server it checks only the name.
func (n *storeStage) upstreamMailbox(ctx context.Context, user, name string) (mailstore.Info, error) {
	err := mailbox.CheckName(name)
	s := n.server.Load()
	if err != nil || s == nil {
		return mailstore.Info{}, err
	}
	return s.watches.Lookup(ctx, user, name)
}

// watchNow makes all nodes watch mailboxes of a new device.
func (n *storeStage) watchNow(user string, mailboxes []string) {
	for _, name := range mailboxes {
		n.bus.Publish([]mailbox.Event{mailbox.WatchRequest(upstream.NameID(user), user, name)})
	}
}

// checkWatches returns the faults of the tables [[watch]].
func checkWatches(c *config.Config) error {
	names, err := Normalizer(c)
	if err != nil {
		return nil // reported by the caller
	}
	var faults []error
	for i, t := range c.Watches {
		fault := func(key string, err error) { faults = append(faults, atKey(fmt.Sprintf("watch[%d].%s", i, key), err)) }
		if t.TokenFile != "" {
			_, err := tokenfile.Open(t.TokenFile)
			fault("token_file", err)
		}
		for _, name := range t.Mailboxes {
			fault("mailboxes", mailbox.CheckName(name))
		}
		for _, user := range t.Users {
			fault("users", checkWatchedUser(c, names, t, user))
		}
	}
	return errors.Join(faults...)
}

// checkWatchedUser returns the reason why the table t cannot watch a user, or nil.
func checkWatchedUser(c *config.Config, names *auth.Normalizer, t config.Watch, user string) error {
	name, err := names.Normalize(user)
	if err != nil {
		return err
	}
	i := c.Upstream(name)
	if i < 0 {
		return fmt.Errorf("no [[upstream]] has %q; webhooks get the new mail of local users without a watch", user)
	}
	hasCredentials := t.Password != "" || t.TokenFile != ""
	if !hasCredentials && c.Upstreams[i].Login == config.LoginPass {
		return fmt.Errorf(`%q needs password or token_file, or an [[upstream]] with login = "master" or "oauth"`, user)
	}
	return nil
}

// credentialsOf returns the credentials of a [[watch]]. It opens a token file again only after a
// reload: the file keeps the tokens that it has got.
func (w *watches) credentialsOf(t config.Watch) (watchLogin, error) {
	login := watchLogin{password: t.Password, tokens: w.tokens[t.TokenFile]}
	if t.TokenFile == "" || login.tokens != nil {
		return login, nil
	}
	tokens, err := tokenfile.Open(t.TokenFile)
	if err != nil {
		return login, err
	}
	tokens.SaveIn(w.config.Server.DataDir)
	tokens.OnWarning(func(text string) {
		w.n.log.Warn().Str("detail", text).Msg("a renewed refresh token is not in its token file")
	})
	w.tokens[t.TokenFile] = tokens
	login.tokens = tokens
	return login, nil
}
