package clustertest

import (
	"math/rand/v2"
	"time"
)

// A fault disturbs the simulation for a while. It begins when called, and the returned function
// ends it.
type fault func(s *sim, r *rand.Rand) (end func())

// anyFault returns a random fault.
func anyFault(r *rand.Rand) fault {
	return pick[fault](r, oneWay, partition, partition3, flap, breakStreams, freeze, slowStore, noStore, noStoreForOne, forgetful,
		kill, kill, restart, restartAll)
}

func (s *sim) one(r *rand.Rand) *node { return s.nodes[r.IntN(len(s.nodes))] }

// two returns two random nodes.
func (s *sim) two(r *rand.Rand) (a, b *node) {
	i := r.IntN(len(s.nodes))
	j := r.IntN(len(s.nodes) - 1)
	if j >= i {
		j++
	}
	return s.nodes[i], s.nodes[j]
}

// oneWay cuts the link from one node to another, in this direction only.
func oneWay(s *sim, r *rand.Rand) func() {
	a, b := s.two(r)
	s.cut(a, b, true)
	return func() { s.cut(a, b, false) }
}

func (s *sim) cut(a, b *node, on bool) {
	s.log.add("net", "%s to %s cut: %v", a.name, b.name, on)
	s.network.Cut(a.name, b.name, on)
}

// separate cuts all links between nodes of different parts if on is true, otherwise restores them.
// parts[i] is the number of the part to which node i belongs.
func (s *sim) separate(parts []int, on bool) {
	for i, a := range s.nodes {
		for j, b := range s.nodes {
			if parts[i] != parts[j] {
				s.cut(a, b, on)
			}
		}
	}
}

func (s *sim) partition(r *rand.Rand, parts int) func() {
	of := make([]int, len(s.nodes))
	for i := range of {
		of[i] = r.IntN(parts)
	}
	s.separate(of, true)
	return func() { s.separate(of, false) }
}

func partition(s *sim, r *rand.Rand) func()  { return s.partition(r, 2) }
func partition3(s *sim, r *rand.Rand) func() { return s.partition(r, 3) }

// flap cuts and restores a link repeatedly.
func flap(s *sim, r *rand.Rand) func() {
	a, b := s.two(r)
	over := false
	var turn func(on bool)
	turn = func(on bool) {
		s.chaosMu.Lock()
		defer s.chaosMu.Unlock()
		if over {
			return
		}
		s.cut(a, b, on)
		s.cut(b, a, on)
		if on {
			s.network.Break(a.name, b.name)
		}
		time.AfterFunc(between(r, 10*time.Millisecond, 200*time.Millisecond), func() { turn(!on) })
	}
	turn(true)
	return func() {
		s.chaosMu.Lock()
		defer s.chaosMu.Unlock()
		over = true
		s.cut(a, b, false)
		s.cut(b, a, false)
	}
}

// breakStreams resets the streams between two nodes.
func breakStreams(s *sim, r *rand.Rand) func() {
	a, b := s.two(r)
	s.log.add("net", "streams between %s and %s break", a.name, b.name)
	s.network.Break(a.name, b.name)
	return func() {}
}

func freeze(s *sim, r *rand.Rand) func() {
	n := s.one(r)
	n.freeze(true)
	return func() { n.freeze(false) }
}

// slowStore makes the store slow.
func slowStore(s *sim, r *rand.Rand) func() {
	return s.setLatency(between(r, 50*time.Millisecond, 400*time.Millisecond))
}

func noStore(s *sim, _ *rand.Rand) func() {
	for _, n := range s.nodes {
		n.setStoreReachable(false)
	}
	return func() {
		for _, n := range s.nodes {
			n.setStoreReachable(true)
		}
	}
}

func noStoreForOne(s *sim, r *rand.Rand) func() {
	n := s.one(r)
	n.setStoreReachable(false)
	return func() { n.setStoreReachable(true) }
}

// setStoreReachable makes the store available or unavailable for a node.
func (n *node) setStoreReachable(on bool) {
	n.sim.log.add(n.name, "reaches the store: %v", on)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unavailable = !on
}

func forgetful(s *sim, r *rand.Rand) func() {
	n := s.one(r)
	s.log.add(n.name, "the feed will refuse its cursor")
	n.mu.Lock()
	defer n.mu.Unlock()
	n.forgetful = true
	return func() {}
}

// kill kills a node, and restarts it when the fault ends.
func kill(s *sim, r *rand.Rand) func() {
	n, silently := s.one(r), r.IntN(2) == 0
	s.work.Go(func() { n.kill(silently) })
	return func() { s.work.Go(n.restart) }
}

// restart shuts down a node, and starts it again when the fault ends.
func restart(s *sim, r *rand.Rand) func() {
	n := s.one(r)
	s.work.Go(n.stop)
	return func() { s.work.Go(n.restart) }
}

func restartAll(s *sim, _ *rand.Rand) func() {
	for _, n := range s.nodes {
		s.work.Go(func() { n.kill(false) })
	}
	return func() {
		for _, n := range s.nodes {
			s.work.Go(n.restart)
		}
	}
}
