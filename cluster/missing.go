package cluster

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// departureMemory is how long a node counts as missing that has gone without draining. One that
	// is in Options.Join stays missing after that.
	departureMemory = time.Hour
	// retryMemory is how long the address of such a node is tried. A split that lasts longer heals
	// only through Options.Join.
	retryMemory = 7 * 24 * time.Hour
)

// absences records the nodes that should be members, but are not.
type absences struct {
	mu        sync.Mutex
	departed  map[string]departure // by name
	unreached []seed               // in the last attempt to join
}

// A departure is the last state of a former member. Gossip does not tell a failure from a clean stop,
// so only the metadata show that the node was meant to go.
type departure struct {
	Member
	at time.Time
}

// depart records that a member has gone.
func (a *absences) depart(m Member) {
	if m.Name == "" || m.Self {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.departed == nil {
		a.departed = make(map[string]departure)
	}
	if len(a.departed) >= maxJoin {
		byAge := func(d, e departure) int { return d.at.Compare(e.at) }
		oldest := slices.MinFunc(slices.Collect(maps.Values(a.departed)), byAge)
		delete(a.departed, oldest.Name)
	}
	a.departed[m.Name] = departure{Member: m, at: time.Now()}
}

// arrive records that a node is a member. A node at the same address replaces one with another name.
func (a *absences) arrive(m Member) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.departed, func(name string, d departure) bool { return name == m.Name || d.Gossip == m.Gossip })
	a.unreached = slices.DeleteFunc(a.unreached, func(s seed) bool { return s.isMember(m) })
}

// tried records the seeds that an attempt to join has not reached. A name without an address is no
// node: it may belong to a retired machine.
func (a *absences) tried(unreached []seed) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unreached = slices.DeleteFunc(slices.Clone(unreached), func(s seed) bool { return len(s.addresses) == 0 })
}

// member returns the last state of a former member.
func (a *absences) member(name string) (Member, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	d, ok := a.departed[name]
	return d.Member, ok
}

// lost returns the sorted addresses of the members that have gone without draining.
func (a *absences) lost() []netip.AddrPort {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.departed, func(_ string, d departure) bool { return time.Since(d.at) > retryMemory })
	var list []netip.AddrPort
	for _, d := range a.departed {
		if !d.Draining {
			list = append(list, d.Gossip)
		}
	}
	slices.SortFunc(list, netip.AddrPort.Compare)
	return list
}

// list returns the missing nodes: former members by their names, and the other unreached seeds.
func (a *absences) list(members []Member) []string {
	return a.listIf(members, func(d departure, isSeed bool) bool { return isSeed || !d.Draining && d.isRecent() })
}

// mayHaveClients is like list, but returns the nodes that have not said that they have closed.
func (a *absences) mayHaveClients(members []Member) []string {
	return a.listIf(members, func(d departure, isSeed bool) bool {
		return !d.meta.closed && (isSeed || d.isRecent())
	})
}

func (d departure) isRecent() bool { return time.Since(d.at) <= departureMemory }

// listIf returns the unreached seeds that were never members, and the former members that wanted accepts.
func (a *absences) listIf(members []Member, wanted func(d departure, isSeed bool) bool) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	unnamed := slices.DeleteFunc(slices.Clone(a.unreached), func(s seed) bool { return slices.ContainsFunc(members, s.isMember) })
	var list []string
	for name, d := range a.departed {
		if slices.ContainsFunc(members, func(m Member) bool { return m.Name == name }) {
			continue // its stream works
		}
		if slices.ContainsFunc(members, func(m Member) bool { return m.Gossip == d.Gossip }) {
			delete(a.departed, name) // its successor has arrived before gossip gave it up
			continue
		}
		isThisNode := func(s seed) bool { return s.isMember(d.Member) }
		unnamed = slices.DeleteFunc(unnamed, isThisNode)
		if wanted(d, slices.ContainsFunc(a.unreached, isThisNode)) {
			list = append(list, name)
		}
	}
	for _, s := range unnamed {
		list = append(list, s.String())
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// Missing returns the nodes that should be among Members, but are not: those that have gone within
// the last hour without draining, and the hosts in Options.Join that answer at none of their
// addresses.
func (n *Node) Missing() []string { return n.members.absences.list(n.Members()) }

// Lost returns the nodes that are not among Members, but may still have clients. Unlike Missing, it
// leaves out the nodes that have left by Close, and includes those that were lost while draining.
func (n *Node) Lost() []string { return n.members.absences.mayHaveClients(n.Members()) }
