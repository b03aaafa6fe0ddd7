package cluster

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/starling-mail/starling/internal/base/pause"
)

// An advertiser is a Network that chooses the address at which other nodes reach this one.
type advertiser interface {
	// readvertise chooses again. If the address changes, all other members are gone, and must be
	// joined again. Only one goroutine calls it.
	readvertise(seeds []seed, members []Member)
}

// A gossipList is a memberlist with one advertised address. memberlist cannot change that address,
// so a node that gets another one replaces the list, and keeps the transport.
type gossipList struct {
	*memberlist.Memberlist
	advertised candidate // only its basis changes

	mu       sync.Mutex                // held during reports about members
	reported map[string]netip.AddrPort // the members of which the node was told; nil if the list is retired
}

// retire ends the reports about members, and returns those that the node still knows.
func (l *gossipList) retire() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	names := slices.Sorted(maps.Keys(l.reported))
	l.reported = nil
	return names
}

// report calls f unless the list is retired.
func (l *gossipList) report(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reported != nil {
		f()
	}
}

// addresses returns the gossip addresses of the members, by name.
func (l *gossipList) addresses() map[string]netip.AddrPort {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.reported)
}

// hurry spreads this node's news until stop is called. memberlist cannot start a round on demand,
// but adds its news to each ping. Without this, a shutdown would wait more than a second for rounds.
func (t *tcpNetwork) hurry(list *gossipList) (stop func()) {
	interval := t.times.gossip
	if interval >= maxGossipInterval {
		return func() {} // pings would be no faster, and stop would wait long for a dead member
	}
	ctx, cancel := context.WithCancel(t.ctx)
	var pinging sync.WaitGroup
	pinging.Go(func() {
		for range pause.Ticks(ctx, interval) {
			for name, address := range list.addresses() {
				if name != t.o.Name && ctx.Err() == nil {
					_, _ = list.Ping(name, net.UDPAddrFromAddrPort(address)) // memberlist's own probes judge the member
				}
			}
		}
	})
	return func() {
		cancel()
		pinging.Wait()
	}
}

// A keptTransport outlives the memberlist that uses it.
type keptTransport struct{ *gossipTransport }

// Shutdown implements memberlist.Transport.
func (keptTransport) Shutdown() error { return nil }

// A listDelegate passes on a list's reports about members until the list is retired.
type listDelegate struct {
	Delegate
	list *gossipList
	udp  *udpFailures
}

func (d listDelegate) Present(name string, gossip netip.AddrPort, meta []byte) {
	d.list.report(func() {
		d.list.reported[name] = gossip
		d.Delegate.Present(name, gossip, meta)
	})
}

func (d listDelegate) Gone(name string) {
	d.list.report(func() {
		delete(d.list.reported, name)
		d.udp.forget(name)
		d.Delegate.Gone(name)
	})
}

func (d listDelegate) Conflict(name string, gossip, other netip.AddrPort) {
	d.list.report(func() { d.Delegate.Conflict(name, gossip, other) })
}

// newList starts a memberlist that knows only this node.
func (t *tcpNetwork) newList(advertised candidate) (*gossipList, error) {
	list := &gossipList{advertised: advertised, reported: make(map[string]netip.AddrPort)}
	config := gossipConfig(t.o, *t.times, advertised.address, t.keyring, t.transport, t.gossipLog)
	about := gossipDelegate{listDelegate{t.delegate, list, &t.udp}}
	config.Delegate, config.Events, config.Conflict = about, about, about
	config.Ping = &t.udp
	var err error
	list.Memberlist, err = memberlist.Create(config)
	return list, err
}

// bound returns the address at which gossip listens. Options.complete has checked it.
func (t *tcpNetwork) bound() netip.AddrPort {
	bound, _ := netip.ParseAddrPort(t.o.Gossip)
	return bound
}

// choosesAddress reports whether the options leave the advertised address open.
func (t *tcpNetwork) choosesAddress() bool {
	return t.o.AdvertiseGossip == "" && t.bound().Addr().IsUnspecified()
}

// firstAddress returns the address to advertise at the start.
func (t *tcpNetwork) firstAddress(ctx context.Context) (candidate, error) {
	if !t.choosesAddress() {
		return candidate{address: t.bound().Addr()}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	chosen, err := t.chooseAddress(candidate{}, lookUp(ctx, t.o.Resolver, t.o.Join), nil)
	if err == nil {
		t.logAddress(chosen)
	}
	return chosen, err
}

func (t *tcpNetwork) chooseAddress(current candidate, seeds []seed, members []Member) (candidate, error) {
	here, err := t.machine.addresses()
	if err != nil {
		return candidate{}, err
	}
	s := surroundings{bound: t.bound().Addr(), seeds: seeds, members: members, sourceFor: t.machine.sourceFor, here: here}
	return s.choose(current)
}

func (t *tcpNetwork) logAddress(c candidate) {
	t.log.Info().Stringer("address", c.address).Msg("advertising this address for gossip; cluster.advertise_gossip changes it")
}

// readvertise implements advertiser.
func (t *tcpNetwork) readvertise(seeds []seed, members []Member) {
	if !t.choosesAddress() {
		return
	}
	list := t.list.Load()
	chosen, err := t.chooseAddress(list.advertised, seeds, members)
	if err == nil && chosen.address == list.advertised.address {
		list.advertised.basis = chosen.basis
		return
	}
	if err == nil {
		err = t.replaceList(chosen)
	}
	if err != nil {
		t.log.Warn().Err(err).Msg("cannot choose the address to advertise anew")
	}
}

// replaceList makes the node a cluster of its own at another address.
func (t *tcpNetwork) replaceList(chosen candidate) error {
	t.replacing.Lock()
	defer t.replacing.Unlock()
	if t.left {
		return nil
	}
	old := t.list.Load()
	reported := old.retire()
	// The other nodes accept the new address only after the old one has left or failed.
	if err := old.Leave(leaveTime); err != nil {
		t.log.Info().Err(err).Msg("cannot tell the other nodes that this node leaves")
	}
	for _, name := range reported {
		if name != t.o.Name {
			t.udp.forget(name)
			t.delegate.Gone(name)
		}
	}
	list, err := t.newList(chosen)
	if err != nil {
		return err
	}
	t.list.Store(list)
	t.logAddress(chosen)
	return old.Shutdown()
}

// closeList ends gossip.
func (t *tcpNetwork) closeList() error {
	t.replacing.Lock()
	defer t.replacing.Unlock()
	t.left = true
	list := t.list.Load()
	if list == nil {
		return nil
	}
	// The transport comes first: its goroutines end only while memberlist takes their packets.
	return errors.Join(t.transport.Shutdown(), list.Shutdown())
}
