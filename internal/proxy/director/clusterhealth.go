package director

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// Health describes the director for operators.
type Health struct {
	// Voters has the configured voters, and whether each votes for this node. Unknown are those that
	// have not been a member of the cluster since this node started.
	Voters  map[string]bool
	Unknown []string
	// NoMajority is a list of voters of which too few answer, so that users of pools cannot log in.
	// Besides this node's list, it can be one that another node may still use.
	NoMajority []string
	// Differences has a sentence for each setting that another node has with another value.
	Differences []string
	// Unreachable has the servers (UPSTREAM/ADDRESS) whose last IMAP connection has failed, unless
	// they are full.
	Unreachable []string
	// Isolated has the unreachable servers that are a reason to send clients to another node. That
	// node is ready, and reaches both the server and every server that this node reaches.
	Isolated []string
	// Services has the services that are not healthy according to this node's traffic, by server.
	Services map[string][]health.Status
	// Overdue has the users whose writes hold up a drain or a move beyond Settings.Grace, by server.
	Overdue map[string][]string
	// Servers has all servers of pools.
	Servers map[string]PoolServer
}

// A PoolServer says why the users of a server have to wait.
type PoolServer struct {
	HangsFor time.Duration // 0 if it does not hang
	// Unanswered counts the users who stay because the server may still do work for them.
	Unanswered int
	// UsersWaitFor is the time until users who cannot use the server may return to an earlier one.
	UsersWaitFor time.Duration
	// AwaitedFor is the time until the users of a server that a reload has removed may return to this one.
	AwaitedFor time.Duration
	// Works means that it is in use, and neither fails nor hangs. TakesUsers means that its weight lets it get
	// new users.
	Works, TakesUsers bool
	// CutOff has the users who were there through this node when it stopped answering. It must not be modified.
	CutOff []string
}

// describeServers returns Health.Servers. d.mu is held.
func (d *Director) describeServers() map[string]PoolServer {
	servers := make(map[string]PoolServer)
	for s := range d.servers {
		described := PoolServer{
			UsersWaitFor: d.usersWaitFor(s),
			AwaitedFor:   d.awaitedFor(s),
			Works:        d.works(s),
			CutOff:       s.cutOff,
			TakesUsers:   find(withoutZeroWeights(d.inUse(s.pool)), s.hash) != nil,
		}
		if !d.isGone(s) {
			described.HangsFor = s.hangsFor()
			described.Unanswered = len(s.work.accounts)
		}
		servers[s.id] = described
	}
	return servers
}

// Health returns the present state.
func (d *Director) Health() Health {
	now := d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for s := range d.servers {
		d.assess(s)
	}
	return d.health(now)
}

// health is Health with d.mu held.
func (d *Director) health(now instant) Health {
	d.expire(now)
	h := Health{
		Voters:      map[string]bool{},
		NoMajority:  d.listWithoutMajority(),
		Differences: d.differences(),
		Overdue:     d.overdueUsers(),
		Isolated:    d.isolatedServers(),
		Servers:     d.describeServers(),
		Services:    map[string][]health.Status{},
	}
	for _, name := range d.configured.names {
		h.Voters[name] = d.links[name].session != 0
		if _, seen := d.view.seen[name]; !seen && name != d.self {
			h.Unknown = append(h.Unknown, name)
		}
	}
	for s := range d.servers {
		if len(s.statuses) > 0 {
			h.Services[s.id] = s.statuses
		}
		if !s.reachable() {
			h.Unreachable = append(h.Unreachable, s.id)
		}
	}
	slices.Sort(h.Unreachable)
	return h
}

// listWithoutMajority returns Health.NoMajority. d.mu is held.
func (d *Director) listWithoutMajority() []string {
	if len(d.configured.names) == 0 {
		return nil
	}
	for _, q := range append([]quorum{d.voters}, d.others...) {
		if len(q.names) > 0 && !q.metBy(d.live) {
			return q.names
		}
	}
	return nil
}

// differences returns Health.Differences. All nodes use the same words, so that the status lists each
// difference once. d.mu is held.
func (d *Director) differences() (sentences []string) {
	for key, ours := range d.view.settings {
		values := map[string]string{d.self: ours} // by node
		for name, r := range d.view.reports {
			if theirs, ok := r.Settings[key]; ok && name != d.self {
				values[name] = theirs
			}
		}
		if parts := describeValues(values); len(parts) > 1 {
			sentences = append(sentences, key+" is "+parts[0]+", but "+strings.Join(parts[1:], ", and "))
		}
	}
	slices.Sort(sentences)
	return sentences
}

// describeValues returns a text such as `"true" on n1 and n3` for each value that the nodes have.
func describeValues(byNode map[string]string) (parts []string) {
	var values []string // in the order of their first nodes
	nodes := make(map[string][]string)
	for _, name := range slices.Sorted(maps.Keys(byNode)) {
		value := byNode[name]
		if nodes[value] == nil {
			values = append(values, value)
		}
		nodes[value] = append(nodes[value], name)
	}
	for _, value := range values {
		parts = append(parts, fmt.Sprintf("%q on %s", value, display.Enumerate(nodes[value])))
	}
	return parts
}

// isolatedServers returns Health.Isolated. d.mu is held.
func (d *Director) isolatedServers() (ids []string) {
	for s := range d.servers {
		if s.reachable() || !s.isolated || d.isDown(s) {
			continue
		}
		for _, r := range d.view.reports {
			if slices.Contains(r.Reachable, s.hash) && d.canReplace(r) {
				ids = append(ids, s.id)
				break
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// canReplace reports whether the sender of a report is ready, and reaches all servers that this
// node does. Of nodes that each miss another server, none can replace the other, so some node always
// stays ready. d.mu is held.
func (d *Director) canReplace(r report) bool {
	for s := range d.servers {
		if s.reachable() && !slices.Contains(r.Reachable, s.hash) {
			return false
		}
	}
	return r.Ready
}

// Starting reports whether this node's voter cannot replace another voter yet, because it has just
// started.
func (d *Director) Starting() bool {
	now := d.now()
	d.voting.Lock()
	defer d.voting.Unlock()
	return !d.voter.isSettled(now)
}

// logHealth logs when the node loses or regains the majority, and when settings differ. d.mu is held.
func (d *Director) logHealth(now instant) {
	h := d.health(now)
	d.logQuorum(now, h.NoMajority)
	d.logDifferences(h.Differences)
	d.logRetiredVoters()
}

// logQuorum logs the loss and the return of the quorum, once each. d.mu is held.
func (d *Director) logQuorum(now instant, noMajority []string) {
	v := &d.view
	// Voters are silent after their start, so a list that has never had a quorum gets a grace period.
	grace := 2*d.lease + d.pause
	expectQuorum := d.announced || now > v.lastQuorum.add(grace)
	switch {
	case noMajority == nil:
		v.lastQuorum = now
		if v.quorumLost {
			v.quorumLost = false
			d.o.Log.Info().Msg("enough voters answer again: users of server pools can log in")
		}
	case !v.quorumLost && expectQuorum:
		v.quorumLost = true
		answers := func(name string) bool { return d.links[name].session != 0 }
		silent := slices.DeleteFunc(slices.Clone(noMajority), answers)
		d.o.Log.Warn().Strs("voters", noMajority).Strs("silent", silent).
			Msg("too few voters answer: users of server pools cannot log in on this node")
	}
}

// logDifferences logs the differences that are new since the last call. d.mu is held.
func (d *Director) logDifferences(differences []string) {
	for _, difference := range differences {
		if !slices.Contains(d.view.differences, difference) {
			d.o.Log.Warn().Str("difference", difference).Msg("settings for backends differ between nodes")
		}
	}
	d.view.differences = differences
}

// logRetiredVoters logs the lists of voters that have gone out of use. d.mu is held.
func (d *Director) logRetiredVoters() {
	for _, q := range d.view.others {
		if !slices.Equal(q.names, d.voters.names) && !d.isOther(q.names) {
			d.o.Log.Info().Strs("voters", q.names).Msg("no node uses this list of voters any more")
		}
	}
	d.view.others = slices.Clone(d.others)
}
