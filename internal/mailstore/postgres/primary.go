package postgres

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/internal/base/pause"
)

// probeEvery is the interval at which a node asks each host of a list whether it is the primary. A
// single host is asked half as often.
const probeEvery = time.Second

// A host is one server in the URL. It has several entries if TLS is optional.
type host []*pgconn.FallbackConfig

func (h host) String() string { return net.JoinHostPort(h[0].Host, strconv.Itoa(int(h[0].Port))) }

func hostsOf(c *pgconn.Config) (hosts []host) {
	first := &pgconn.FallbackConfig{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}
	for _, f := range append([]*pgconn.FallbackConfig{first}, c.Fallbacks...) {
		if last := len(hosts) - 1; last >= 0 && hosts[last].String() == (host{f}).String() {
			hosts[last] = append(hosts[last], f)
		} else {
			hosts = append(hosts, host{f})
		}
	}
	return hosts
}

// setHosts makes c try the hosts in the given order. It takes their entries from c itself, because
// pgx finds the client certificate by the address of a TLS configuration, which each copy changes.
func setHosts(c *pgx.ConnConfig, hosts ...host) {
	own := hostsOf(&c.Config)
	var all host
	for _, h := range hosts {
		i := slices.IndexFunc(own, func(o host) bool { return o.String() == h.String() })
		all = append(all, own[i]...)
	}
	c.Host = all[0].Host
	c.Port = all[0].Port
	c.TLSConfig = all[0].TLSConfig
	c.Fallbacks = all[1:]
}

// primary is a node's knowledge of the server to which it writes. The highest rank that the node
// has seen is in the trace.
type primary struct {
	config *pgx.ConnConfig // as in the URL
	hosts  []host
	login  *Login
	pooled bool          // PgBouncer is in front of the server
	source atomic.Uint64 // of the server of the newest connection, see Store.Source

	mu        sync.Mutex
	sockets   *sockets
	first     int       // index of the host that new connections try first
	answered  bool      // this host had the highest rank at its last probe
	started   time.Time // of the accepted server; zero: the highest rank is only known from the file
	rejection error     // of the last probe of the first host, see Store.Rejection
}

// direct makes c try the primary first.
func (p *primary) direct(c *pgx.ConnConfig) {
	p.mu.Lock()
	defer p.mu.Unlock()
	setHosts(c, slices.Concat(p.hosts[p.first:], p.hosts[:p.first])...)
}

func (p *primary) currentSockets() *sockets {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sockets
}

// beforeConnect prepares a connection of the pool.
func (p *primary) beforeConnect(_ context.Context, c *pgx.ConnConfig) error {
	c.DialFunc = p.currentSockets().dialer(c.DialFunc) // first, so that an outdated order of hosts is cut short
	p.login.value.Current().applyTo(c)
	p.direct(c)
	return nil
}

// disconnect closes all connections of the pool. The caller holds s.primary.mu.
func (s *Store) disconnect() {
	if s.primary.sockets.alive() {
		s.proof.invalidate() // the old primary may still serve nodes that this one does not know
	}
	s.primary.sockets.closeAll()
	s.primary.sockets = newSockets()
}

// accept records a server that the node is about to use. If it replaces another one, all connections
// are closed, also the caller's. The caller holds s.primary.mu.
func (s *Store) accept(server candidate) {
	p, known := &s.primary, s.trace.latest().Rank
	if server.below(known) {
		return
	}
	ranked := server.Database != "" && known.Database != ""
	other := ranked && server.rank != known && !server.adopts(known)
	// A server that takes over the disks of the old one keeps its timeline.
	if other || server.started.After(p.started) {
		if !p.started.IsZero() {
			s.disconnect()
			s.o.Log.Warn().Uint64("timeline", server.Timeline).Time("started", server.started).
				Msg("the database has a new primary, or was restarted: all connections move to it")
		}
		p.started = server.started
	}
	if server.Database != "" {
		s.trace.setRank(server.rank)
	}
}

// admit inspects the server of one of the pool's connections, and returns its incarnation if it is
// the primary.
func (s *Store) admit(ctx context.Context, c *pgx.Conn) (incarnation string, err error) {
	known := s.trace.latest().Rank
	server, err := s.inspect(ctx, c)
	if err != nil {
		return "", err
	}
	if err := server.refusal(known); err != nil {
		return "", err
	}
	s.primary.mu.Lock()
	defer s.primary.mu.Unlock()
	s.accept(server)
	if socketOf(c.PgConn()).set != s.primary.sockets {
		return "", errNewPrimary
	}
	s.primary.source.Store(server.source())
	return server.incarnation, nil
}

// findPrimary probes all hosts of a list once, so that the store is opened on the right one.
func (s *Store) findPrimary(ctx context.Context) {
	if len(s.primary.hosts) == 1 {
		return
	}
	var probes sync.WaitGroup
	found := make([]candidate, len(s.primary.hosts))
	errs := make([]error, len(found))
	for i := range found {
		probes.Go(func() { found[i], errs[i] = s.probe(ctx, i) })
	}
	probes.Wait()
	best := s.trace.latest().Rank
	for i, server := range found {
		if errs[i] != nil || server.refusal(best) != nil {
			continue
		}
		if !s.primary.answered || best.below(server.rank) {
			s.primary.first = i
			s.primary.answered = true
			best = server.rank
		}
	}
}

// watchHosts probes all hosts until ctx ends. A host that does not answer delays no other probe,
// not even its own next one: its address may lead to another server by then.
func (s *Store) watchHosts(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	every := probeEvery
	if len(s.primary.hosts) == 1 {
		every *= 2
	}
	user := s.primary.config.User
	for pause.Sleep(ctx, every) == nil {
		user = s.retireUser(user)
		for i := range s.primary.hosts {
			probes.Go(func() {
				server, err := s.probeWithLogin(ctx, i)
				s.choose(i, server, err)
			})
		}
	}
}

// choose acts on the result of a probe.
func (s *Store) choose(index int, server candidate, err error) {
	p := &s.primary
	p.mu.Lock()
	defer p.mu.Unlock()
	known := s.trace.latest().Rank
	order, related := server.compare(known)
	outranked := related && order < 0
	if err != nil || server.deposed || outranked {
		if index == p.first {
			p.answered = false
		}
		if server.deposed && server.rank == known {
			s.disconnect()
		}
		return
	}
	outranks := related && order > 0
	eligible := related || known.Database == ""
	// Among hosts of equal or unknown rank, the node stays with the one that it uses.
	usesOtherHost := p.answered && index != p.first
	if outranks || (eligible && !usesOtherHost) {
		p.first = index
		p.answered = true
		s.accept(server)
	}
}

// probe inspects a host. It uses a new connection, because an old one stays with its server when a
// name or a load balancer moves to another.
//
// A deposed primary gets a mark, for nodes that cannot reach its successor and have never seen it.
func (s *Store) probe(ctx context.Context, index int) (server candidate, err error) {
	p := &s.primary
	ctx, cancel := context.WithTimeout(ctx, p.config.ConnectTimeout)
	defer cancel()
	p.mu.Lock()
	known := s.trace.latest().Rank
	rankFromFile := p.started.IsZero()
	usePool := p.pooled && index == p.first
	p.mu.Unlock()
	if usePool { // PgBouncer may have no further connection for this node
		c, err := s.acquireOnce(ctx)
		if err != nil {
			return server, err
		}
		defer c.Release()
		return s.inspect(ctx, c.Conn())
	}
	config := p.config.Copy()
	p.login.value.Current().applyTo(config)
	setHosts(config, p.hosts[index])
	config.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	config.RuntimeParams["application_name"] += " probe"
	c, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return server, err
	}
	defer c.Close(ctx)
	server, err = s.inspect(ctx, c)
	if err != nil {
		return server, err
	}
	// A rank from the file is no reason for a mark: the node may have been used with a copy.
	if server.below(known) && !server.deposed && !rankFromFile {
		s.markDeposed(ctx, c, p.hosts[index], server)
	}
	return server, nil
}

// markDeposed records in the database of c that its server has a successor. After a failure, the
// next probe tries again.
func (s *Store) markDeposed(ctx context.Context, c *pgx.Conn, h host, server candidate) {
	const mark = localCommit + `;
		SET LOCAL lock_timeout = 1000;
		UPDATE store SET deposed = $1 WHERE declared = $2 AND deposed <> $1`
	tag, err := c.Exec(ctx, mark, server.incarnation, server.Declared)
	if err == nil && tag.RowsAffected() > 0 {
		s.o.Log.Error().Stringer("host", h).Uint64("timeline", server.Timeline).
			Msg("a deposed primary still accepts writes: nodes no longer use it; stop it, or make it a standby")
	}
}
