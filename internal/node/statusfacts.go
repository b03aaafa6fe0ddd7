package node

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/monitor"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// gatherFacts adds the facts that the node has in memory to those from the store.
func (s *Server) gatherFacts(stored storedFacts) *status.Facts {
	backup := s.local.BackupState()
	f := &status.Facts{
		Time:         time.Now(),
		Reported:     slices.Concat(s.problems(), s.secretProblems(), s.eventQueueProblems(stored.queueError), s.certs.Problems(), s.eventListeners.Problems()),
		Node:         s.displayName(),
		Started:      s.started,
		NotReady:     s.state(),
		NoIMAP:       lacksIMAP(s.config.Load()),
		Certificates: s.certificateFacts(),
		Clock:        s.clockFacts(),
		Store: status.StoreFacts{
			Errors:        stored.errors,
			Identities:    stored.identities,
			Trouble:       s.local.Trouble(),
			NoStandby:     missingStandbys(s.local),
			LastBackup:    backup.Time,
			BackupDamaged: backup.Damaged,
		},
		Symptoms: s.symptoms(),
		Stages:   s.frontends.Stages.Counts(),
		Refused:  s.frontends.Stages.RefusedRecipients(),
		Disk:     stored.disk,
		Groups:   stored.groups,
		Devices:  stored.devices,
		Faults:   s.clientFaults(),
	}
	f.SlowOutages = s.frontends.Stages.SlowOutages(s.newPlaceFinder())
	f.AwaitingCPU = s.frontends.Admission.Overdue() + s.hasher.Overdue()
	f.Reload = s.status.lastReload()
	f.OpenFiles, f.MaxFiles = openFiles()
	f.Reported = append(f.Reported, mtaProblems(s.filters.MTA)...)
	f.Reported = append(f.Reported, stored.filters...)
	if b, found := s.proxy.LocalSubmission(); found {
		f.Submission = &status.BackendFacts{Upstream: b.Upstream(), Address: b.Address(), Symptoms: b.Symptoms()}
	}
	s.addCounters(f)
	if s.member != nil {
		s.addClusterFacts(f)
	}
	if s.upstreams != nil {
		s.addBackendFacts(f)
		f.Reported = append(f.Reported, s.migrations.Problems()...)
		f.Watches = s.watchFailures()
		f.Grants = mapped(s.grants.Problems(), grantFailure)
	}
	return f
}

// symptoms returns the symptoms of the clients, with their extents among all users of the node.
func (s *Server) symptoms() []clientstage.Symptom {
	symptoms := s.frontends.Stages.SymptomsBy(s.newPlaceFinder())
	clientstage.Weigh(symptoms, sync.OnceValue(s.someConnectedUsers))
	return symptoms
}

// someConnectedUsers returns a sample of the users with IMAP connections, some of them repeatedly.
func (s *Server) someConnectedUsers() []string {
	const sample = 1000
	return mapped(s.imap.Connections(imapserver.Selection{}, 0, sample), func(c imapserver.Connection) string { return c.User })
}

// newPlaceFinder returns a function that finds the backend of a user, and the server if that is in a pool.
func (s *Server) newPlaceFinder() func(user string) clientstage.Place {
	if s.upstreams == nil {
		return func(string) clientstage.Place { return clientstage.Place{} }
	}
	// A lookup can give a user a name that the backend's patterns do not match.
	inUse := sync.OnceValue(func() map[string]string {
		upstreams := make(map[string]string) // by user
		for _, u := range s.upstreams.Usages() {
			upstreams[u.User] = u.Upstream
		}
		return upstreams
	})
	return func(user string) clientstage.Place {
		u := s.proxy.UpstreamOf(user)
		if u == nil {
			return clientstage.Place{Group: inUse()[user]}
		}
		return clientstage.Place{Group: cmp.Or(inUse()[user], u.Name), Server: s.proxy.LikelyPoolServer(u, user)}
	}
}

func (s *Server) addCounters(f *status.Facts) {
	imap := s.imap.Stats()
	f.Clients = imap.Authenticated + imap.Selected + imap.Idle
	f.Latencies.Notification = imap.Notifications
	n := &f.Counters
	for _, c := range imap.Commands {
		n.Commands += c.All().Count()
		n.FailedCommands += c.Errors()
	}
	n.Failures = imap.Failures
	n.Notifications = imap.Notifications.Count()
	bus := s.bus.Stats()
	n.Events = bus.Published
	lmtp := s.lmtp.Stats()
	n.Deliveries = lmtp.Delivered
	n.DeferredMail = lmtp.Deferred

	store := s.local.Stats()
	n.Commits = store.Commits
	n.StoreOutages = store.Errors[mailbox.Unavailable] + store.Errors[mailbox.Unknown]
	blobs := s.local.Blobs()
	n.StoreOutages += blobs.Errors - blobs.Missing // those are damaged messages
	n.StoreFaults = store.Errors[mailbox.Corrupt] + store.Errors[mailbox.Other] + bus.Panics

	if s.sources == nil {
		return
	}
	n.Sources = make(map[string]status.Attempts)
	for _, source := range s.sources.Stats() {
		n.Sources[source.Name] = status.Attempts{OK: source.OK + source.Refused + source.Unknown, Failed: source.Errors}
	}
}

func (s *Server) addClusterFacts(f *status.Facts) {
	stats := s.member.Stats()
	f.Latencies.Cluster = stats.Transit
	f.Counters.LostBroadcasts = stats.GossipMissed
	f.Cluster.Alone = stats.Alone
	f.Cluster.OtherKey = stats.OtherKey
	f.Cluster.Missing = s.member.Missing()
	conflict := s.member.LastConflict()
	addresses := fmt.Sprint(conflict.Addresses[0], " and ", conflict.Addresses[1])
	f.Cluster.Conflict = status.Conflict{Name: conflict.Name, Addresses: addresses, At: conflict.At}

	linked := make(map[string]bool)
	for _, p := range stats.Peers {
		linked[p.Name] = p.Connected && p.Receiving
	}
	members := s.member.Members()
	takesClients := func(m cluster.Member) bool { return !m.Draining }
	f.Cluster.AllDraining = len(members) > 1 && !slices.ContainsFunc(members, takesClients)
	hasStreams := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Self && m.Stream != "" })
	var unlinked []cluster.Member
	for _, m := range members {
		if m.StreamOnly {
			f.Cluster.StreamOnly = append(f.Cluster.StreamOnly, m.Name)
		} else if hasStreams && !m.Self && m.Stream != "" && !linked[m.Name] {
			f.Cluster.Unlinked = append(f.Cluster.Unlinked, m.Name)
		}
		if !m.Self && !linked[m.Name] {
			unlinked = append(unlinked, m)
		}
	}
	f.Cluster.ByBroadcast = len(unlinked) > 0
	f.Cluster.UDPFaults = s.udpFaults(unlinked, &stats)

	if s.director == nil {
		return
	}
	h := s.director.Health()
	f.Cluster.NoQuorum = h.NoMajority
	f.Cluster.Differences = h.Differences
	for _, voter := range slices.Sorted(maps.Keys(h.Voters)) {
		if !h.Voters[voter] && voter != f.Node { // a voter that starts is reported as not ready
			f.Cluster.DownVoters = append(f.Cluster.DownVoters, voter)
		}
	}
}

func (s *Server) addBackendFacts(f *status.Facts) {
	users := make(map[string][]string) // by UPSTREAM/ADDRESS
	for _, u := range s.upstreams.Usages() {
		name := serverID(u.Upstream, u.Address)
		users[name] = append(users[name], u.User)
		if u.Polled > 0 {
			f.Polled = append(f.Polled, status.UserMailboxes{Upstream: u.Upstream, User: u.User, Count: u.Polled})
		}
		if u.Unwatched > 0 {
			f.Unwatched = append(f.Unwatched, status.UserMailboxes{Upstream: u.Upstream, User: u.User, Count: u.Unwatched})
		}
	}
	pools := s.director.Health()
	f.SlowMoves = pools.Overdue
	f.RateLimited = s.upstreams.RateLimited()
	turnedAway := s.turnedAway()
	waiting := s.waitingInPools()
	backends := s.proxy.Backends()
	statuses := s.serviceStatuses()
	for _, b := range backends {
		name := serverID(b.Upstream(), b.Address())
		f.Latencies.Backend = f.Latencies.Backend.Add(b.Responses())
		f.Backends = append(f.Backends, status.BackendFacts{
			Upstream:   b.Upstream(),
			Address:    b.Address(),
			Pool:       b.Pool,
			Services:   b.Services(),
			Decided:    s.director.Decided(director.State + name),
			Users:      users[name],
			TurnedAway: turnedAway[name],
			Waiting:    waiting[name],
			Statuses:   statuses[name],
			Symptoms:   b.Symptoms(),

			RefusesAll:    s.director.RefusesAll(b.LMTPAddress()),
			Machines:      s.proxy.Machines(b.Address()),
			DeadAddresses: s.proxy.DeadAddresses(b.Address()),

			ResolverFailure: s.proxy.ResolverFailure(b.Address()),
			PoolServer:      status.PoolServer(pools.Servers[name]),
		})
	}
}

// waitingInPools returns the users whose logins or deliveries wait, by the server of their pool.
func (s *Server) waitingInPools() map[string][]string {
	placeOf := s.newPlaceFinder()
	users := make(map[string][]string)
	for _, user := range s.frontends.Stages.WaitingUsers() {
		place := placeOf(user)
		server := serverID(place.Group, place.Server)
		users[server] = append(users[server], user)
	}
	return users
}

// turnedAway returns the users whose logins have lately failed for a temporary reason, by server. It
// knows the server only if the backend has a single one.
func (s *Server) turnedAway() map[string][]string {
	const lately = 5 * time.Minute
	users := make(map[string][]string)
	for _, r := range s.auth.Refusals() {
		name, err := s.names.Normalize(r.User)
		if err != nil || r.Reason != auth.ReasonUnavailable || time.Since(r.Last) > lately {
			continue
		}
		u := s.proxy.UpstreamOf(name)
		if u != nil && hasOneServer(u) {
			server := serverID(u.Name, u.HostPort())
			users[server] = append(users[server], name)
		}
	}
	return users
}

// backendResponses returns the response times of the IMAP servers, for the metrics.
func (s *Server) backendResponses() []monitor.Responses {
	return mapped(s.proxy.Backends(), func(b proxy.Backend) monitor.Responses {
		return monitor.Responses{Upstream: b.Upstream(), Server: b.Address(), Times: b.Responses()}
	})
}

func (s *Server) watchFailures() (list []status.Failure) {
	failures := s.watches.Failures()
	for _, user := range slices.Sorted(maps.Keys(failures)) {
		upstream := s.proxy.UpstreamOf(user)
		if upstream != nil { // otherwise a reload is about to end the watch
			list = append(list, status.Failure{Subject: upstream.Name, User: user, Error: failures[user].Error()})
		}
	}
	return list
}

func grantFailure(p grant.Problem) status.GrantFailure {
	state := grant.Failure{State: p.State}
	return status.GrantFailure{
		Upstream:  p.Upstream,
		Users:     p.Users,
		State:     state.Error(),
		Detail:    p.Detail,
		Remedy:    p.Remedy,
		Temporary: p.State.Temporary() || p.State == grant.ServerRefused, // often short, or for one protocol
	}
}

// upstreamStats returns the statistics of the backends. For one with a single server, Down also
// follows the probes, so that it agrees with the status while no client connects.
func (n *Node) upstreamStats() []mailstore.UpstreamStats {
	list := n.proxy.Relays().Stats()
	statuses := n.serviceStatuses()
	unreachable := func(s health.Status) bool {
		return s.Service == health.IMAP && (s.State == health.Suspect || s.State == health.Unreachable)
	}
	for _, u := range n.config.Load().Upstreams {
		i := slices.IndexFunc(list, func(s mailstore.UpstreamStats) bool { return s.Name == u.Name })
		if i >= 0 && hasOneServer(&u) {
			list[i].Down = slices.ContainsFunc(statuses[serverID(u.Name, u.HostPort())], unreachable)
		}
	}
	return list
}

// answerTime is the time after a command in which a client that accepts no data misses an answer.
// Later it has more likely gone to sleep.
const answerTime = 30 * time.Second

// recordUndelivered records a command whose answer does not reach the client. The command itself has
// succeeded, because the kernel has taken the answer.
func (s *Server) recordUndelivered(c admin.Connection) {
	address, err := netip.ParseAddr(c.Address)
	if err != nil || time.Since(c.Active) > answerTime {
		return
	}
	attempt := clientstage.Attempt{
		Protocol:  cmp.Or(c.Protocol, "imap"),
		Stage:     clientstage.Command,
		Address:   address,
		User:      c.User,
		Operation: "response", // no success ends it: small responses may still arrive
	}
	s.frontends.Stages.Record(attempt, 0, clientstage.Result{
		Outcome: clientstage.Refused,
		Bulk:    true,
		Err:     errors.New("the client does not read it"),
	})
}

// minRepeats leaves out clients that merely try something, such as a command that the server lacks.
const minRepeats = 3

func (s *Server) clientFaults() (list []status.ClientFault) {
	for _, bad := range s.imap.BadCommands() {
		if bad.Count < minRepeats {
			continue
		}
		detail := "the last one was " + bad.Command
		if bad.Command == imapserver.OtherCommand {
			detail = "the last one was unknown or unreadable"
		}
		detail = cmp.Or(s.lastBadAnswer(bad), detail)
		list = append(list, status.ClientFault{
			Kind:    status.BadCommands,
			User:    bad.User,
			Address: bad.Address.String(),
			Count:   bad.Count,
			Detail:  detail,
			Last:    bad.Last,
		})
	}
	for _, c := range s.clients.Troubled() {
		if c.NotReading {
			s.recordUndelivered(c)
			list = append(list, status.ClientFault{
				Kind:    status.ClientStalled,
				User:    c.User,
				Address: c.Address,
				Last:    time.Now(),
			})
		}
	}
	for _, r := range s.auth.Refusals() {
		noSuchUser := r.Reason == "unknown-user" || r.Reason == "bad-name"
		if noSuchUser && r.Count < minRepeats { // a stranger's guess, or a password in the wrong field
			continue
		}
		kind := status.LoginsRefused
		if r.Reason == auth.ReasonUnavailable {
			kind = status.LoginsDeferred
		}
		detail := admin.Refusal{Reason: r.Reason, Text: r.Text}.Answer()
		list = append(list, status.ClientFault{
			Kind: kind, User: r.User, Address: r.Address.String(), Count: r.Count, Detail: detail, Last: r.Last,
			Remedy: refusalRemedies[r.Reason],
		})
	}
	return append(list, mapped(s.frontends.Stages.SlowLogins(), slowLoginFault)...)
}

// refusalRemedies has the remedies for refused logins whose cause is not the password, by auth.Refusal.Reason.
var refusalRemedies = map[string]string{"throttled": clientstage.ThrottleRemedy}

func slowLoginFault(login clientstage.SlowLogin) status.ClientFault {
	fault := status.ClientFault{
		Kind:    status.LoginsSlow,
		User:    login.User,
		Address: login.Address.String(),
		Count:   1,
		Detail:  fmt.Sprintf("the last %s login took %v", clientstage.ProtocolName(login.Protocol), login.Took.Round(100*time.Millisecond)),
		Last:    login.Ended,
	}
	if login.Throttled {
		fault.Remedy = clientstage.ThrottleRemedy
	}
	return fault
}

// throttleDelay implements clientstage.Recorder.ThrottleDelay.
func (n *Node) throttleDelay(user string, address netip.Addr) time.Duration {
	if !address.IsValid() {
		return 0 // Lockouts would search all addresses
	}
	name, _ := n.names.Normalize(user) // an invalid name is throttled by its address alone
	lockouts := n.auth.Lockouts(name, address)
	if len(lockouts) == 0 {
		return 0
	}
	return lockouts[0].Wait
}

// returningUser implements clientstage.Recorder.ReturningUser.
func (n *Node) returningUser(user string, address netip.Addr) string {
	name, err := n.names.Normalize(user)
	if err != nil || !address.IsValid() || !n.auth.HasLoggedIn(name, address) {
		return ""
	}
	return name
}

// lastBadAnswer returns the last command of a series with its answer, or "" if that is not known.
func (s *Server) lastBadAnswer(series imapserver.BadCommands) (text string) {
	var last time.Time
	for _, e := range s.imap.RefusalsOf(series.User) {
		if e.Status == "BAD" && e.Address == series.Address && e.Last.After(last) {
			last = e.Last
			text = "the last one was " + e.Command + ": " + e.Text
		}
	}
	return text
}

// diskOf returns the space on the file system of a directory, or zeros if the system does not tell.
func diskOf(directory string) status.Disk {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(directory, &fs); err != nil {
		return status.Disk{}
	}
	return status.Disk{
		Directory: directory,
		Free:      int64(fs.Bavail) * int64(fs.Bsize),
		Size:      int64(fs.Blocks) * int64(fs.Bsize),
	}
}

// openFiles returns the number of the process's open files and its limit, or zeros if the system does
// not tell.
func openFiles() (open, limit int) {
	var rlimit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &rlimit); err != nil {
		return 0, 0
	}
	limit = roomOf(uint64(rlimit.Cur), 0)
	const descriptors = "/proc/self/fd"
	info, err := os.Stat(descriptors)
	if err != nil {
		return 0, 0
	}
	if info.Size() > 0 { // since Linux 6.2 this is their number
		return int(info.Size()), limit
	}
	dir, err := os.Open(descriptors)
	if errors.Is(err, syscall.EMFILE) {
		return limit, limit
	}
	if err != nil {
		return 0, 0
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1) // a part of them is good enough
	return len(names), limit
}
