package director

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// A report is the status that each node sends to all others when it has changed. No promise depends
// on it: it shortens waits, and informs operators. It names servers by server.hash, and users by
// user.key.
type report struct {
	Settings  map[string]string `json:"settings,omitempty"`  // by key
	Ready     bool              `json:"ready,omitempty"`     // the node can connect users
	Reachable []uint64          `json:"reachable,omitempty"` // servers whose last IMAP connection has succeeded
	Waiting   []uint64          `json:"waiting,omitempty"`   // users who wait for their release by other nodes
	Life      time.Duration     `json:"lease"`
	// Serving are the servers on which the node has established sessions. Degraded and Failing are
	// those with this condition, by the node's own traffic.
	Serving  []uint64 `json:"serving,omitempty"`
	Degraded []uint64 `json:"degraded,omitempty"`
	Failing  []uint64 `json:"faulty,omitempty"`
	// Retried are the servers that were Failing, and have not worked since.
	Retried []uint64 `json:"retried,omitempty"`
	// ReplacingInboxes is the part of Failing that must get no mail.
	ReplacingInboxes []uint64 `json:"replacing_inboxes,omitempty"`
	// Hanging are the servers from and to which nobody may fail over.
	Hanging []uint64 `json:"hanging,omitempty"`
	// Unanswered has the sorted users for whom each server may still do this node's work.
	Unanswered map[uint64][]uint64 `json:"unanswered,omitempty"`
	// Work has the details of that work. Nodes of 0.16.0 send none.
	Work map[uint64]workReport `json:"work,omitempty"`
	// Vacated has the time for which each server still counts as vacated.
	Vacated map[uint64]time.Duration `json:"vacated,omitempty"`
	// Failovers has those among Waiting.
	Failovers []failover `json:"failovers"`
	// Staying has the servers of the users whose move waits for their work on this node.
	Staying map[uint64]uint64 `json:"staying,omitempty"`

	received time.Time
	until    instant // when the receiver forgets the report
}

// A clusterView is this node's knowledge of the other nodes.
type clusterView struct {
	settings map[string]string  // of this node
	draining func() bool        // see WatchDraining; may be nil
	waiting  map[uint64]bool    // for the next report
	reports  map[string]report  // the last one of each node
	seen     map[string]instant // when each node was last a member, within rememberNodes

	staying          map[*user]bool    // see report.Staying
	stayingElsewhere map[uint64]uint64 // that of all reports

	// The state at the last logHealth, so that it logs only changes.
	lastQuorum  instant  // when a majority of the voters last answered
	quorumLost  bool     // the loss is logged, and no recovery yet
	differences []string // Health.Differences
	others      []quorum // core.others; updateVoters adds the list that it replaces
}

// rememberNodes is how long Decide still lists a former member as not reached. Voters are always
// listed.
const rememberNodes = 24 * time.Hour

// The intervals are fractions of the lease, like those of a link.
const (
	// Reports and sessions expire without an event, so watchMembers polls.
	checksPerLease = 16
	// A node looks for changes of its status this often.
	reportsPerLease = 4
	// Urgent reports are sent early, but with a gap, so that many waiting users share one.
	maxReportsPerLease = 256
)

// Each node reports to each other one, so an unchanged report is repeated seldom. It ends earlier if
// its sender leaves.
const (
	leasesPerRepeat = 3
	leasesPerLife   = leasesPerRepeat + 1
)

// sharedSettings returns all settings that should be equal on all nodes.
func sharedSettings(s Settings) map[string]string {
	all := map[string]string{
		"director.voters": strings.Join(slices.Sorted(slices.Values(s.Voters)), " "),
		"director.lease":  s.Lease.String(),
		"director.pause":  s.Pause.String(),
	}
	maps.Copy(all, s.Shared)
	return all
}

// watchMembers tells the core about the members, adopts new voters, and logs changes of the health.
func (d *Director) watchMembers(ctx context.Context) {
	for ctx.Err() == nil {
		changed := d.o.Peers.Changed()
		others := d.o.Peers.Others()
		members := append(others, d.self)
		now := d.now()
		d.mu.Lock()
		if !slices.Equal(members, d.members) {
			for _, name := range d.members {
				if !slices.Contains(members, name) {
					delete(d.view.reports, name)
				}
			}
			d.members = members
			d.arrangeLinks()
			pause.Wake(d.statusDue)
		}
		for _, name := range others {
			d.view.seen[name] = now
		}
		maps.DeleteFunc(d.view.seen, func(name string, at instant) bool {
			return now > at.add(rememberNodes) && d.links[name] == nil
		})
		maps.DeleteFunc(d.view.reports, func(name string, r report) bool { return now > r.until })
		d.updateStayingElsewhere()
		d.updateVoters()
		d.logHealth(now)
		wait := d.lease / checksPerLease
		d.mu.Unlock()
		sleep(ctx, pause.Aligned(wait), changed)
	}
}

// shareStatus sends this node's reports.
func (d *Director) shareStatus(ctx context.Context) {
	var known report // to all other nodes
	var repeatAt instant
	var changed <-chan struct{}
	for ctx.Err() == nil {
		r := d.nextReport()
		d.mu.Lock()
		lease := d.lease
		timeout := d.rpcTimeout()
		d.mu.Unlock()
		isNews := len(r.Waiting) > 0 || !reflect.DeepEqual(r, known)
		if isNews || isClosed(changed) || d.now() >= repeatAt {
			changed = d.o.Peers.Changed()
			known = r
			repeatAt = d.now().add(leasesPerRepeat * lease)
			reached := d.tellAll(ctx, timeout, nodemsg.Status, r)
			if !slices.Equal(reached, d.o.Peers.Others()) {
				repeatAt = d.now()
			}
		}
		sleep(ctx, lease/maxReportsPerLease, nil)
		sleep(ctx, lease/reportsPerLease, d.statusDue)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// nextReport returns this node's status, and takes the users who wait.
func (d *Director) nextReport() report {
	starting := d.Starting()
	d.mu.Lock()
	defer d.mu.Unlock()
	acceptsClients := !starting && !d.isDraining()
	r := report{
		Settings:  d.view.settings,
		Ready:     acceptsClients && d.suffice(d.live),
		Life:      leasesPerLife * d.lease,
		Staying:   d.stayingUsers(),
		Waiting:   slices.Collect(maps.Keys(d.view.waiting)),
		Failovers: d.waitingFailovers(),

		Unanswered: map[uint64][]uint64{},
		Work:       map[uint64]workReport{},
		Vacated:    map[uint64]time.Duration{},
	}
	clear(d.view.waiting)
	for s := range d.servers {
		r.describe(s)
		if remaining := time.Until(d.vacancyEnds[s.id]); remaining > 0 {
			r.Vacated[s.hash] = remaining
		}
	}
	for _, servers := range [][]uint64{r.Reachable, r.Serving, r.Degraded, r.Failing, r.Retried, r.ReplacingInboxes, r.Hanging} {
		slices.Sort(servers) // so that equal states have equal reports
	}
	return r
}

// describe adds this node's knowledge of a server to the report.
func (r *report) describe(s *server) {
	if s.reachable() {
		r.Reachable = append(r.Reachable, s.hash)
	}
	if s.hasSessions() && !s.dead() {
		r.Serving = append(r.Serving, s.hash)
	}
	if slices.ContainsFunc(s.statuses, isRetried) {
		r.Retried = append(r.Retried, s.hash)
	}
	if s.health.ReplacesInboxes() {
		r.ReplacingInboxes = append(r.ReplacingInboxes, s.hash)
	}
	if s.isStalled() || s.isResuming() {
		r.Hanging = append(r.Hanging, s.hash)
	}
	if len(s.ownWork.groups) > 0 {
		r.Unanswered[s.hash] = slices.Sorted(maps.Keys(s.ownWork.groups))
		r.Work[s.hash] = s.ownWork.report()
	}
	if s.isUnusable(health.IMAP) { // the other nodes may trust the server
		return
	}
	switch s.observed {
	case degraded:
		r.Degraded = append(r.Degraded, s.hash)
	case failing:
		r.Failing = append(r.Failing, s.hash)
	}
}

// WatchDraining sets the function that reports whether this node turns clients away. It must not wait.
func (d *Director) WatchDraining(draining func() bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view.draining = draining
}

// isDraining reports whether this node turns clients away. d.mu is held.
func (d *Director) isDraining() bool {
	return d.view.draining != nil && d.view.draining()
}

// hurry asks the other nodes to release a user who must leave a server, although it is not yet the
// user's turn in a drain. d.mu is held.
func (d *Director) hurry(u *user) {
	if d.o.Peers != nil && len(d.view.waiting) < maxQuestions {
		d.view.waiting[u.key] = true
		pause.Wake(d.statusDue)
	}
}

// receiveStatus stores another node's report. It evicts the users for whom that node waits (see
// hurry), if this node agrees that they should leave their server.
func (d *Director) receiveStatus(from string, r report) {
	r.received = time.Now()
	r.until = d.now().add(r.Life)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view.reports[from] = r
	for s := range d.servers {
		if remaining := min(r.Vacated[s.hash], UserExpiry); remaining > max(time.Until(s.vacancyEndsElsewhere), 0) {
			s.vacancyEndsElsewhere = time.Now().Add(remaining)
		}
		d.assess(s)
	}
	d.updateStayingElsewhere()
	d.followFailovers(r.Failovers)
	for _, key := range r.Waiting {
		u := d.users[key]
		if u == nil {
			continue
		}
		if d.misplaced(u) || d.mayReturn(u) {
			d.evict(u)
		}
	}
}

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
}

// describeServers returns Health.Servers. d.mu is held.
func (d *Director) describeServers() map[string]PoolServer {
	servers := make(map[string]PoolServer)
	for s := range d.servers {
		described := PoolServer{
			UsersWaitFor: d.usersWaitFor(s),
			AwaitedFor:   d.awaitedFor(s),
			Works:        d.works(s),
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
