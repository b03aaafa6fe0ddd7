package director

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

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
	// Work has the details of that work.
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
