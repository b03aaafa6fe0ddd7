package director

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/pause"
)

// A Pool is an upstream with several servers, of which each user has one at a time, or another upstream to
// which users can be moved.
type Pool struct {
	Name    string   // of the upstream
	Servers []string // addresses; none for other upstreams
	// ByDomain keeps all users of a domain on one server.
	ByDomain bool
	// Probe returns an error if a server does not answer before ctx ends. Nil: all servers answer.
	Probe func(ctx context.Context, address string) error
}

// A pool is a Pool with the state of its servers.
type pool struct {
	Pool
	servers []*server
	inUse   []choice // the servers that are neither down nor draining
	version uint64   // of the decisions from which inUse was made; 0: none
}

// A server is one server of a pool, as this node sees it. The fields after wake are guarded by
// Director.mu.
type server struct {
	address string
	id      string // UPSTREAM/ADDRESS
	hash    uint64 // of id
	stop    context.CancelFunc
	wake    chan struct{} // gets a value when a probe is due

	probe    func(context.Context, string) error
	probed   chan struct{} // closed at the end of the next probe that begins; nil if nobody waits
	failures int           // of probes in a row; a failed connection of a user before a probe counts too
	since    instant       // the first of these failures
	isolated bool          // dead for so long that other nodes would know it, but one of them reaches it
}

// dead reports whether users must leave the server. After only one failure, it just gets no new ones.
func (s *server) dead() bool { return s.failures >= 2 }

// probeTimeout is the time in which a server must greet.
const probeTimeout = 3 * time.Second

// setPools replaces the pools. Servers that stay keep their state. d.mu is held.
func (d *Director) setPools(pools []Pool) {
	old := map[string]*server{}
	for s := range d.servers {
		old[s.id] = s
	}
	d.pools = map[string]*pool{}
	for _, settings := range pools {
		p := &pool{Pool: settings}
		d.pools[p.Name] = p
		for _, address := range p.Servers {
			id := p.Name + "/" + address
			s := old[id]
			if delete(old, id); s == nil {
				ctx, stop := context.WithCancel(d.ctx)
				s = &server{address: address, id: id, hash: hashOf(id), stop: stop, wake: make(chan struct{}, 1)}
				d.start(func(context.Context) { d.runProbes(ctx, s) })
			}
			s.probe, p.servers = p.Probe, append(p.servers, s)
		}
	}
	for _, s := range old {
		s.stop()
	}
}

// servers yields the servers of all pools. d.mu is held.
func (d *Director) servers(yield func(*server) bool) {
	for _, p := range d.pools {
		for _, s := range p.servers {
			if !yield(s) {
				return
			}
		}
	}
}

// server returns a server of a pool, or nil. d.mu is held.
func (d *Director) server(pool string, match func(*server) bool) *server {
	if p := d.pools[pool]; p != nil {
		if i := slices.IndexFunc(p.servers, match); i >= 0 {
			return p.servers[i]
		}
	}
	return nil
}

// runProbes probes a server five times within a lease, and at least every two seconds.
func (d *Director) runProbes(ctx context.Context, s *server) {
	for {
		d.mu.Lock()
		probe, probed, reachedByOthers := s.probe, s.probed, false
		s.probed = nil
		for _, r := range d.view.reports {
			reachedByOthers = reachedByOthers || slices.Contains(r.Reachable, s.hash)
		}
		d.mu.Unlock()
		var err error
		if probe != nil {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			err = probe(ctx, s.address)
			cancel()
		}
		if ctx.Err() != nil {
			return
		}
		now := d.now()
		d.mu.Lock()
		d.recordProbe(now, s, err, probed != nil)
		s.isolated = s.dead() && reachedByOthers && now > s.since.add(2*probeTimeout)
		wait := min(d.lease/5, 2*time.Second)
		if s.failures == 1 {
			wait /= 8
		}
		d.mu.Unlock()
		if probed != nil {
			close(probed)
		}
		sleep(ctx, wait, s.wake)
	}
}

// recordProbe records the result of a probe. d.mu is held.
func (d *Director) recordProbe(now instant, s *server, err error, suspected bool) {
	wasDead, wasFailing := s.dead(), s.failures > 0
	switch {
	case err == nil:
		s.failures = 0
	case wasFailing || suspected:
		s.failures = 2
	default:
		s.failures = 1
	}
	if !wasFailing {
		s.since = now
	}
	if wasFailing != (err != nil) {
		pause.Wake(d.statusDue)
	}
	if wasDead == s.dead() {
		return
	}
	pause.Wake(d.moveDue)
	if err == nil {
		d.o.Log.Info().Str("server", s.id).Msg("a server of a pool answers again")
	} else {
		d.o.Log.Warn().Err(err).Str("server", s.id).Msg("a server of a pool does not answer: its users get another one")
	}
}

// Check probes a server to which a connection has failed. When it returns, Hold knows the result,
// unless ctx has ended.
func (d *Director) Check(ctx context.Context, pool, address string) {
	d.mu.Lock()
	s := d.server(pool, func(s *server) bool { return s.address == address })
	if s == nil || s.dead() {
		d.mu.Unlock()
		return
	}
	if s.probed == nil {
		s.probed = make(chan struct{})
	}
	probed := s.probed
	d.mu.Unlock()
	pause.Wake(s.wake)
	sleep(ctx, 2*probeTimeout, probed)
}

// Usable reports whether a server of a pool is neither marked as down nor known to be dead.
func (d *Director) Usable(pool, address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.server(pool, func(s *server) bool { return s.address == address })
	return s != nil && !s.dead() && d.o.Decisions.Get(State+s.id) != Down
}

// MovedTo returns the upstream to which an administrator has moved a user, or an empty string.
func (d *Director) MovedTo(name string) string {
	upstream, _, _ := strings.Cut(d.o.Decisions.Get(Moved+name), "/")
	return upstream
}

// DomainOf returns the name under which the users of a domain are held and moved together:
// "@example.org".
func DomainOf(name string) string { return "@" + name[strings.LastIndexByte(name, '@')+1:] }

// allowed returns the servers on which u may be, in no order. The caller must not change the result.
// d.mu is held.
func (d *Director) allowed(u *user) []choice {
	moved, version := d.o.Decisions.get(Moved + u.pool + "/" + u.name)
	moved = cmp.Or(moved, d.o.Decisions.Get(Moved+u.name))
	p := d.pools[u.pool]
	if to, _, _ := strings.Cut(moved, "/"); p == nil || to != u.pool && d.pools[to] != nil {
		return nil // the user belongs to another upstream
	}
	switch {
	case p.ByDomain != (u.domain != nil || u.isDomain()), u.domain != nil && u.domain.leaving:
		return nil
	case u.domain != nil:
		return []choice{{server: u.domain.server}}
	case p.version != version:
		p.inUse, p.version = nil, version
		for _, s := range p.servers {
			if d.o.Decisions.Get(State+s.id) == "" {
				p.inUse = append(p.inUse, choice{server: s, weight: WeightOf(d.o.Decisions.Get(Weight + s.id))})
			}
		}
	}
	// A moved user leaves a dead server for one that answers, unless other nodes reach it: they insist on it.
	i := slices.IndexFunc(p.inUse, func(c choice) bool { return c.id == moved })
	if i >= 0 && (!p.inUse[i].dead() || p.inUse[i].isolated || !slices.ContainsFunc(p.inUse, func(c choice) bool { return c.failures == 0 })) {
		return p.inUse[i : i+1]
	}
	if slices.ContainsFunc(p.inUse, choice.dead) {
		if alive := slices.DeleteFunc(slices.Clone(p.inUse), choice.dead); len(alive) > 0 {
			return alive
		}
	}
	return p.inUse
}
