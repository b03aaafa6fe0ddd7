package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

const (
	// deferralWindow is how long a deferred login is shown. Clients retry within seconds, so the note
	// stays while its cause does.
	deferralWindow = time.Minute
	// eventWindow is how long other failures count. It spans the first retry of an MTA.
	eventWindow = 10 * time.Minute
	// The store is slow if its p99 latency in commitWindow is above slowCommit. With fewer than
	// minSlowCommits such writes, a single checkpoint would decide.
	commitWindow   = time.Minute
	slowCommit     = 250 * time.Millisecond
	minSlowCommits = 5
	// minOutages is the number of requests in commitWindow that must find the store unavailable,
	// although it answers the probe. Fewer may be clients that have broken off an upload.
	minOutages = 3
	// A disk is nearly full with less than both of these free, and full with less than fullBytes.
	lowDiskPercent = 5
	lowDiskBytes   = 1 << 30
	fullBytes      = 64 << 10
	// conflictWindow spans the interval at which gossip exchanges the lists of members.
	conflictWindow = time.Minute
	// minLostBroadcasts in broadcastWindow are a problem. In a large cluster, gossip misses a few.
	broadcastWindow   = time.Minute
	minLostBroadcasts = 10
	// maxFilesPercent leaves time to raise the limit.
	maxFilesPercent = 80
	// maxBackupAge allows one daily backup to fail.
	maxBackupAge = 48 * time.Hour
	// Webhooks should be prompt. Other groups, such as a search index, fall behind in an import.
	maxWebhookLag = time.Minute
	maxGroupLag   = 10 * time.Minute
)

// storeProtocols write to the node's store. The others are passed through to backends.
var storeProtocols = []string{"imap", "lmtp"}

// A checker derives the problems of one node.
type checker struct {
	*Facts
	samples  []sample // oldest first; the last one has the Counters of Facts
	problems []Problem
}

func check(f *Facts, samples []sample) []Problem {
	c := &checker{Facts: f, samples: samples}
	c.checkStore()
	c.checkOutages()
	c.checkDisk()
	c.checkBackends()
	c.checkSubmission()
	c.checkMoves()
	c.checkUnwatched()
	c.checkLoginQueues()
	c.checkPolling()
	c.checkLogins()
	c.checkCluster()
	c.checkBroadcasts()
	c.checkNode()
	c.checkClock()
	c.checkEvents()
	c.checkClients()
	c.checkRecipients()
	return c.problems
}

func (c *checker) add(p Problem) { c.problems = append(c.problems, p) }

// before returns the counters at the beginning of a window that ends now.
func (c *checker) before(window time.Duration) Counters {
	return sampleAt(c.samples, c.Time.Add(-window)).Counters
}

// within returns the earliest counters in a window that ends now. Unlike before, it lets nothing older count.
func (c *checker) within(window time.Duration) Counters {
	isInWindow := func(s sample) bool { return c.Time.Sub(s.time) <= window }
	return c.samples[slices.IndexFunc(c.samples, isInWindow)].Counters // the last sample is of now
}

// growth returns how much a counter has grown.
func growth(earlier, now uint64) uint64 { return now - min(earlier, now) }

func (c *checker) checkStore() {
	for shard, cause := range c.Store.Errors {
		c.add(newProblem(StoreUnavailable, shard, "%s is unavailable.", databaseName(shard)).because(cause))
	}
	for _, shard := range c.Store.NoStandby {
		if c.Store.Errors[shard] != "" {
			continue
		}
		p := newProblem(StoreUnavailable, shard, "%s accepts no changes.", databaseName(shard))
		p.Impact = "New mail waits at the MTA. Users can still log in and read."
		p.Remedy = "Bring a standby back. The nodes recover automatically."
		c.add(p.because("PostgreSQL waits for its synchronous standby"))
	}
	if c.Store.Trouble != "" {
		p := newProblem(StoreFull, "", "The disk of the mail store is full.")
		p.protocols = storeProtocols
		c.add(p.because(c.Store.Trouble))
	}
	faults := growth(c.before(clientstage.OutageLife).StoreFaults, c.Counters.StoreFaults)
	if faults > 0 {
		const text = "Node %s has had %s in the last %s."
		c.add(newProblem(StoreFault, "", text, c.Node, display.Count(faults, "internal error"), Span(clientstage.OutageLife)))
	}
	commits := c.Counters.Commits.Sub(c.before(commitWindow).Commits)
	slow := commits.Above(slowCommit)
	if slow >= minSlowCommits && slow*100 > commits.Count() {
		p := newProblem(StoreSlow, "", "The mail store is slow: its p99 latency for writes is above %v.", slowCommit)
		p.protocols = storeProtocols
		c.add(p)
	}
	for _, h := range c.Reported {
		c.add(h.Problem())
	}
	if c.Store.BackupDamaged {
		c.add(newProblem(BackupDamaged, "", "The last backup is damaged."))
	}
	age := c.Time.Sub(c.Store.LastBackup)
	if !c.Store.LastBackup.IsZero() && age > maxBackupAge {
		c.add(newProblem(BackupOld, "", "The last backup is %s old.", Span(age)))
	}
}

// checkOutages finds a store that answers the probe, but fails real requests. Failures around a known
// problem are left out, so that they do not outlast it.
func (c *checker) checkOutages() {
	explained := slices.ContainsFunc(c.samples, func(s sample) bool {
		return s.storeFailed && c.Time.Sub(s.time) <= commitWindow+2*Interval
	})
	outages := growth(c.within(commitWindow).StoreOutages, c.Counters.StoreOutages)
	if explained || outages < minOutages {
		return
	}
	p := newProblem(StoreUnavailable, "", "Node %s has had %s in the last minute.", c.Node, display.Count(outages, "failed store request"))
	p.inferred = true
	c.add(p.because("see the node's log for the failed commands and deliveries"))
}

func (c *checker) checkDisk() {
	d := c.Disk
	if c.Store.Trouble != "" || d.Size == 0 || d.Free >= min(lowDiskBytes, d.Size/100*lowDiskPercent) {
		return
	}
	p := newProblem(DiskLow, d.Directory, "The disk of node %s is nearly full.", c.Node)
	if d.Free < fullBytes {
		p.Text = fmt.Sprintf("The disk of node %s is full.", c.Node)
		p.Severity = Critical
	}
	c.add(p.because(fmt.Sprintf("%s has %d MiB free, of %d MiB", d.Directory, d.Free>>20, d.Size>>20)))
}

func (c *checker) checkPolling() {
	mailboxes, users := sumByUpstream(c.Polled)
	for upstream, n := range mailboxes {
		const text = "Node %s only polls %s of the [[upstream]] %s, because of a connection limit."
		p := newProblem(MailboxesPolled, upstream, text, c.Node, display.Count(n, "mailbox"), upstream)
		p = p.jointly("Nodes NODES only poll some mailboxes of the [[upstream]] %s, because of a connection limit.", upstream)
		c.add(p.causedBy(users[upstream]...))
	}
}

func (c *checker) checkLogins() {
	for source := range c.Counters.Sources {
		if !c.sourceFails(source) {
			continue
		}
		p := newProblem(LoginSourceFailing, source, "The login source %s does not work.", source)
		if c.onlyOneClientIsDeferred() { // a guesser's odd names can provoke errors
			p.Severity = Warning
			p.Isolated = true
		}
		c.add(p)
	}
	for _, g := range c.Grants {
		p := newProblem(GrantFailing, g.Upstream, "OAuth fails for the [[upstream]] %s: %s.", g.Upstream, g.State)
		p.Remedy = cmp.Or(g.Remedy, p.Remedy)
		p.upstream = g.Upstream
		if g.Temporary {
			p.Severity = Warning
		}
		c.add(p.because(g.Detail).affecting(g.Users...))
	}
}

// sourceFails reports whether most of the latest requests to a login source have failed.
func (c *checker) sourceFails(source string) bool {
	now := c.Counters.Sources[source]
	for _, s := range slices.Backward(c.samples) {
		earlier := s.Sources[source]
		if earlier != now {
			return growth(earlier.Failed, now.Failed) > growth(earlier.OK, now.OK)
		}
	}
	return false
}

// onlyOneClientIsDeferred reports whether the logins with temporary failures all come from one address,
// without signs that several users share it.
func (c *checker) onlyOneClientIsDeferred() bool {
	addresses := make(map[string]bool)
	for _, f := range c.Faults {
		if f.Kind == LoginsDeferred && c.Time.Sub(f.Last) < clientstage.OutageLife {
			addresses[f.Address] = true
		}
	}
	manyFail := slices.ContainsFunc(c.Symptoms, func(s clientstage.Symptom) bool {
		return s.Outcome == clientstage.Failed && s.Extent >= clientstage.Many
	})
	return len(addresses) == 1 && !manyFail
}

// addFailures adds a problem for each subject. The format gets the subject.
func (c *checker) addFailures(kind Kind, format string, failures []Failure) {
	causes := make(map[string]string) // by subject
	users := make(map[string][]string)
	for _, f := range failures {
		causes[f.Subject] = cmp.Or(causes[f.Subject], f.Error)
		if f.User != "" {
			users[f.Subject] = append(users[f.Subject], f.User)
		}
	}
	for subject, cause := range causes {
		c.add(newProblem(kind, subject, format, subject).because(cause).affecting(users[subject]...))
	}
}

func (c *checker) checkBroadcasts() {
	lost := growth(c.within(broadcastWindow).LostBroadcasts, c.Counters.LostBroadcasts)
	if !c.Cluster.ByBroadcast || lost < minLostBroadcasts {
		return
	}
	p := newProblem(LinkCut, "other nodes", "Node %s is losing broadcasts.", c.Node)
	p.Impact = "Clients see some changes from other nodes with a delay."
	p.Remedy = "Check the load on the nodes, and the network for lost UDP packets. Streams (cluster.lanes) carry more events."
	c.add(p.because(fmt.Sprintf("%d were lost in the last minute", lost)))
}

func (c *checker) checkCluster() {
	cluster := &c.Cluster
	var otherKey string
	if cluster.OtherKey.IsValid() {
		otherKey = cluster.OtherKey.String() + " sends gossip that is encrypted with another cluster key"
	}
	if cluster.Alone {
		c.add(newProblem(NodeAlone, "", "Node %s cannot reach any other node.", c.Node).because(otherKey))
	}
	if conflict := cluster.Conflict; c.Time.Sub(conflict.At) < conflictWindow {
		p := newProblem(NameConflict, conflict.Name, "Two nodes have the name %s.", conflict.Name)
		c.add(p.because("they are at " + conflict.Addresses))
	}
	for _, node := range cluster.Missing {
		c.add(newProblem(NodeMissing, node, "Node %s is missing from the cluster.", node).because(otherKey))
	}
	for _, peer := range cluster.Unlinked {
		p := newProblem(LinkCut, peer, "The cluster link between %s and %s is cut.", min(c.Node, peer), max(c.Node, peer))
		c.add(p.because("gossip still sees both nodes, but a stream between them does not connect"))
	}
	for _, fault := range cluster.UDPFaults {
		c.checkUDP(fault)
	}
	for _, peer := range cluster.StreamOnly {
		p := newProblem(LinkCut, peer, "Gossip between %s and %s is cut.", min(c.Node, peer), max(c.Node, peer))
		p.Impact = "If the stream between them breaks too, the cluster splits."
		p.Remedy = "Check that both nodes reach each other's gossip port (7946 by default), by UDP and TCP."
		c.add(p.because("only a stream still connects them"))
	}
	for _, difference := range cluster.Differences {
		c.add(newProblem(SettingsDiffer, "", "Settings differ: %s.", difference))
	}
	if cluster.NoQuorum != nil {
		p := newProblem(QuorumLost, "", "Quorum is lost: too few of the voters %s answer.", strings.Join(cluster.NoQuorum, ", "))
		if len(cluster.DownVoters) > 0 {
			voters := strings.Join(cluster.DownVoters, ", ")
			p = p.because("no vote from " + voters + "; a voter that has just started waits for director.lease")
		}
		c.add(p)
		return
	}
	for _, voter := range cluster.DownVoters {
		c.add(newProblem(VoterDown, voter, "The voter %s does not answer.", voter))
	}
}

// checkUDP reports a cause only if the counts of datagrams show it.
func (c *checker) checkUDP(fault UDPFault) {
	nodes := min(c.Node, fault.Peer) + " and " + max(c.Node, fault.Peer)
	var p Problem
	switch {
	case fault.AboveSize > 0:
		p = newProblem(LinkCut, fault.Peer, "Large UDP datagrams between %s are lost: the MTU of the network is too small.", nodes)
		p = p.because(fmt.Sprintf("smaller datagrams arrive, but none with more than %d bytes", fault.AboveSize))
		p.Remedy = "Correct the MTU of the interfaces and tunnels between the nodes, and let fragments pass. Or use streams (cluster.lanes)."
	case fault.ProbesFail && fault.Total:
		p = newProblem(LinkCut, fault.Peer, "UDP between %s is blocked.", nodes)
		p = p.because("probes are answered only by TCP, and in at least one direction no datagram arrives")
		p.Remedy = "Open the gossip port (7946 by default) for UDP too."
	case fault.ProbesFail:
		p = newProblem(LinkCut, fault.Peer, "UDP probes between %s are timing out.", nodes)
		p = p.because("probes are answered only by TCP, although datagrams have lately arrived")
		p.Remedy = "Check the load on both nodes, and the network for lost packets. Streams (cluster.lanes) carry more events."
	default:
		return
	}
	p.Impact = "Clients see changes from the other node with a delay."
	c.add(p)
}

func (c *checker) checkNode() {
	if c.NoIMAP {
		p := newProblem(NoIMAPListener, "", "Node %s has no IMAP listener.", c.Node)
		p = p.jointly("Nodes NODES have no IMAP listener.")
		c.add(p.because("[[listen]] tables replace the default listeners"))
	}
	if c.NotReady != "" {
		p := newProblem(NodeNotReady, "", "Node %s is not accepting new clients: %s.", c.Node, c.NotReady)
		if c.Cluster.AllDraining {
			p.Severity = Critical
			p.Impact = "All nodes are drained, so nobody can log in."
		}
		c.add(p)
	}
	if c.Reload.Error != "" {
		c.add(newProblem(ReloadFailed, "", "The last reload of node %s failed.", c.Node).because(c.Reload.Error))
	}
	if keys := c.Reload.NeedRestart; len(keys) > 0 {
		changes := strings.Join(keys, ", ")
		p := newProblem(RestartNeeded, "", "Node %s needs a restart to apply the changes to %s.", c.Node, changes)
		c.add(p.jointly("Nodes NODES need a restart to apply the changes to %s.", changes))
	}
	if c.MaxFiles > 0 && c.OpenFiles > c.MaxFiles/100*maxFilesPercent {
		c.add(newProblem(FewFilesLeft, "", "Node %s has %d open files, and its limit is %d.", c.Node, c.OpenFiles, c.MaxFiles))
	}
	deferred := growth(c.before(eventWindow).DeferredMail, c.Counters.DeferredMail)
	if deferred > 0 {
		const text = "Node %s has deferred mail %s in the last %s."
		p := newProblem(MailDeferred, "", text, c.Node, display.Count(deferred, "time"), Span(eventWindow))
		c.add(p.jointly("Nodes NODES have deferred mail in the last %s.", Span(eventWindow)))
	}
	for _, certificate := range c.Certificates {
		fault := certificate.Fault(c.Time)
		if fault == "" {
			continue
		}
		p := newProblem(CertificateExpiring, certificate.File, "The certificate %s %s.", certificate.File, fault)
		if !certificate.Until.After(c.Time) && !certificate.Matched { // a match concerns only one customer
			p.Severity = Critical
		}
		c.add(p)
	}
}

// Fault returns words that continue "The certificate", or "" if it need not be renewed yet.
func (c Certificate) Fault(now time.Time) string {
	left := c.Until.Sub(now)
	switch {
	case left <= 0:
		return "has expired, so clients refuse to connect"
	case left < c.Warning:
		return "expires in " + Span(left)
	}
	return ""
}

func (c *checker) checkEvents() {
	groups := make(map[string]Group) // the sums of all databases
	for _, g := range c.Groups {
		other := groups[g.Name]
		g.Paused = g.Paused || other.Paused
		g.Rebuild = g.Rebuild || other.Rebuild
		g.Lag = max(g.Lag, other.Lag)
		g.Local = g.Local && g.Dead > 0 || other.Local
		g.Dead += other.Dead
		g.Error = cmp.Or(g.Error, other.Error)
		groups[g.Name] = g
	}
	for _, g := range groups {
		c.checkGroup(g)
	}
	c.addFailures(WatchFailing, "Watched accounts of the [[upstream]] %s cannot be read.", c.Watches)
	c.addFailures(DeviceFailing, "Push notifications via %s fail.", c.Devices)
}

func (c *checker) checkGroup(g Group) {
	maxLag := maxGroupLag
	if g.Webhook {
		maxLag = maxWebhookLag
	}
	switch {
	case g.Rebuild && g.Error != "": // each attempt resets the lag
		c.add(g.problem(EventsLate, "is not rebuilt yet, and the last attempt has failed").because(g.Error))
	case g.Lag == 0:
	case g.Paused:
		c.add(g.problem(EventsLate, "is paused, and its events are queued"))
	case g.Error != "" || g.Lag > maxLag:
		c.add(g.problem(EventsLate, "fails or is too slow, and its events are queued").because(g.Error))
	}
	if g.Dead == 0 {
		return
	}
	state := "has " + display.Count(g.Dead, "dead letter")
	if g.Local { // otherwise equal numbers of two nodes would be listed as one problem
		state += " on node " + c.Node
	}
	c.add(g.problem(DeadLetters, state))
}

// problem returns a problem of g. state completes a sentence that begins with the group's name.
func (g Group) problem(kind Kind, state string) Problem {
	if !g.Index {
		return newProblem(kind, g.Name, "The receiver %s %s.", g.Name, state)
	}
	p := newProblem(kind, g.Name, "The search index (group %s) %s.", g.Name, state)
	p.Impact = "Searches are slower, because they have to read the messages that are not indexed yet."
	if kind == EventsLate {
		p.Remedy = `Run "imapd index status" to see the progress. If the group is paused, run "imapd events resume GROUP".`
		p.Docs = manual + "#search-is-slow"
	}
	return p
}

// databaseName returns the subject of a sentence about a shard, or about the only database.
func databaseName(shard string) string {
	if shard == "" {
		return "The mail store"
	}
	return "The database " + shard
}
