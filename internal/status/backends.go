package status

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// A Backend is the state of a server of a backend.
type Backend struct {
	Name string `json:"name"` // UPSTREAM/ADDRESS
	// Services has protocols such as "imap" and "lmtp". It is empty if only a lookup has named the
	// server, or if the nodes are too old to tell.
	Services []string `json:"services,omitempty"`
	// State is "ok", the worst problem ("unreachable", "failing", "at limit", "slow"), or the
	// decision of an administrator ("draining", "down").
	State string `json:"state"`
	// Affected has the protocols that State concerns, if the server also has IMAP and that is not among them.
	Affected []string `json:"affected,omitempty"`
	// Hanging means that a server of a pool keeps its users, because its storage seems to hang.
	Hanging bool `json:"hanging,omitempty"`
	// Users counts the users who are logged in there. If a node has more than maxNames of them, those
	// with clients on several nodes count more than once.
	Users int `json:"users"`
	// Names has the users in a Report, unless they are too many. A Summary leaves them out.
	Names []string `json:"names,omitempty"`
	// Response is the median of the latest response times on the slowest node; 0 if there are none.
	Response Seconds `json:"response_seconds,omitempty"`
}

// The values of Backend.State.
const (
	BackendOK       = "ok"
	backendDraining = "draining"
	backendDown     = "down"
)

// backendStates has the values of Backend.State, the worst last.
var backendStates = []string{BackendOK, backendDraining, backendDown, "slow", "at limit", "failing", "unreachable"}

// stateOfKind has the Backend.State for each kind of problem that has one.
var stateOfKind = map[Kind]string{
	BackendSlow:        "slow",
	BackendStuck:       "slow",
	UsersFailing:       "failing",
	UserLimit:          "at limit",
	BackendFull:        "at limit",
	BackendFailing:     "failing",
	BackendUnreachable: "unreachable",
}

// Faulty reports whether the state is a problem.
func (b Backend) Faulty() bool { return b.Hanging || badness(b.State) > badness(backendDown) }

// Label returns the state for people. A hang replaces its symptoms, whose remedy would be a drain.
func (b Backend) Label() string {
	if b.Hanging {
		return "hanging"
	}
	if len(b.Affected) > 0 {
		return strings.Join(b.Affected, ", ") + " " + b.State
	}
	return b.State
}

// worsen adds a state that concerns some protocols. Without protocols, it concerns the whole server.
func (b *Backend) worsen(state string, protocols []string) {
	switch {
	case badness(state) > badness(b.State):
		b.State = state
		b.Affected = protocols
	case state != b.State:
	case len(protocols) == 0 || len(b.Affected) == 0:
		b.Affected = nil
	default:
		b.Affected = slices.Compact(slices.Sorted(slices.Values(slices.Concat(b.Affected, protocols))))
	}
}

func badness(state string) int { return slices.Index(backendStates, state) }

const (
	// maxBackends limits the servers in a report, since a lookup can name thousands.
	maxBackends = 100
	// maxNames keeps a report small, which the console requests every two seconds.
	maxNames = 200
)

// describeBackends returns the states of the servers, those with problems first.
func describeBackends(facts []BackendFacts) []Backend {
	var list []Backend
	for i := range facts {
		b := &facts[i]
		one := Backend{Name: b.name(), State: cmp.Or(b.Decided, BackendOK), Users: len(b.Users)}
		one.Response = Seconds(b.Symptoms.Response.Seconds())
		one.Services = protocolsOf(b.Services...)
		for _, p := range backendProblems(b) {
			protocols := p.protocols
			if !slices.Contains(one.Services, "imap") || slices.Contains(protocols, "imap") {
				protocols = nil
			}
			if !p.Isolated {
				one.worsen(stateOfKind[p.Kind], protocols)
			}
		}
		if b.hangsCritically() {
			one.State = stateOfKind[BackendFailing]
			one.Affected = nil
		}
		one.Hanging = b.HangsFor > 0 && b.Decided != backendDown
		if one.State == stateOfKind[BackendUnreachable] && one.Affected == nil {
			one.Response = 0 // it is from before the outage
		}
		if len(b.Users) <= maxNames {
			one.Names = b.Users
		}
		list = append(list, one)
	}
	return worstBackends(list)
}

func worstBackends(list []Backend) []Backend {
	slices.SortFunc(list, func(a, b Backend) int {
		return cmp.Or(cmp.Compare(badness(b.State), badness(a.State)), cmp.Compare(a.Name, b.Name))
	})
	return list[:min(len(list), maxBackends)]
}

func (c *checker) checkBackends() {
	deadHosts := make(map[string]bool)
	failing := make(map[string][]health.Service) // by host
	for i := range c.Backends {
		b := &c.Backends[i]
		for _, s := range b.statuses() {
			failing[b.host()] = append(failing[b.host()], s.Service)
		}
		failing[b.host()] = append(failing[b.host()], b.Symptoms.SlowServices...)
		if slices.ContainsFunc(backendProblems(b), isUnreachable) && b.failsFor(health.IMAP) {
			deadHosts[b.host()] = true
		}
	}
	inUse := make(map[string]bool) // by pool
	for i := range c.Backends {
		b := &c.Backends[i]
		problems := backendProblems(b)
		if deadHosts[b.host()] && !b.failsFor(health.IMAP) {
			// One problem is enough for all ports.
			problems = slices.DeleteFunc(problems, func(p Problem) bool { return isUnreachable(p) || p.Kind == BackendSlow })
		}
		for _, p := range c.withPoolEffects(b, problems) {
			if deadHosts[b.host()] && isUnreachable(p) {
				p.protocols = protocolsOf(failing[b.host()]...)
			}
			p.upstream = b.Upstream
			c.add(p)
		}
		c.checkBackendCertificate(b)
		c.checkLocalPorts(b)
		if b.Pool {
			inUse[b.Upstream] = inUse[b.Upstream] || b.Decided == ""
		}
	}
	c.checkZeroWeights()
	for pool, used := range inUse {
		if !used {
			p := newProblem(UpstreamUnused, pool, "All backends of the [[upstream]] %s are drained or marked down.", pool)
			p.upstream = pool
			c.add(p)
		}
	}
}

// checkSubmission checks the submission server of the local users, to which no [[upstream]] applies.
func (c *checker) checkSubmission() {
	if c.Submission == nil {
		return
	}
	for _, p := range backendProblems(c.Submission) {
		if p.Severity == Critical {
			p.Impact = "Users of the built-in store cannot send mail."
			p.Remedy = "Start the server or repair what the cause names, or correct proxy.submission. The server must offer AUTH or XCLIENT LOGIN. " +
				"With TLS, its certificate must have the name in proxy.submission, and come from a CA that the system trusts."
		}
		p.protocols = protocolsOf(health.Submission)
		c.add(p)
	}
}

// checkBackendCertificate warns before the end. Afterwards the server is unreachable, unless its
// certificate is not verified.
func (c *checker) checkBackendCertificate(b *BackendFacts) {
	ends := b.Symptoms.CertificateEnds
	if !ends.After(c.Time) || b.Decided == backendDown {
		return
	}
	p := newProblem(CertificateExpiring, b.name(), "The certificate of the backend %s expires in %s.", b.name(), Span(ends.Sub(c.Time)))
	p.Impact = "Once it has expired, the backend's users cannot log in."
	p.Remedy = "Renew the certificate on that backend, and reload it."
	c.add(p)
}

func isUnreachable(p Problem) bool { return p.Kind == BackendUnreachable }

// host returns the name of the server without its port.
func (b *BackendFacts) host() string {
	host, _, err := net.SplitHostPort(b.Address)
	if err != nil {
		return b.name()
	}
	return b.Upstream + "/" + host
}

// statuses returns one status for each service that fails. Weaker evidence counts where there is no
// other: a circuit breaker needs several accounts, and a small site may have only one in use.
func (b *BackendFacts) statuses() (list []health.Status) {
	for _, s := range slices.Concat(b.Statuses, b.Symptoms.Checks, b.Symptoms.Busy) {
		if !slices.ContainsFunc(list, func(other health.Status) bool { return other.Service == s.Service }) {
			list = append(list, s)
		}
	}
	return list
}

// FaultsBesideIMAP returns the other services that make the server faulty, each with the state that its
// problem describes. It is empty if a problem of the whole server explains them.
func (b *BackendFacts) FaultsBesideIMAP() (list []health.Status) {
	if b.HangsFor > 0 {
		return nil
	}
	states := map[Kind]health.State{BackendUnreachable: health.Unreachable, BackendFailing: health.Failing, BackendFull: health.Full}
	problems := backendProblems(b)
	for _, s := range b.statuses() {
		p := serviceProblem(b, s)
		isReported := slices.ContainsFunc(problems, func(other Problem) bool { return other.Text == p.Text })
		if isReported && !p.Isolated && !slices.Contains(p.protocols, "imap") {
			s.State = states[p.Kind]
			list = append(list, s)
		}
	}
	return list
}

// HasOutage reports whether the server is unreachable or failing as a whole, or for one of its
// services. It judges a server that is out of use as if it were in use.
func (b *BackendFacts) HasOutage() bool {
	inUse := *b
	inUse.Decided = ""
	affectsAll := func(p Problem) bool { return isOutage(p) && !p.Isolated }
	return inUse.hangsCritically() || slices.ContainsFunc(backendProblems(&inUse), affectsAll)
}

func (b *BackendFacts) failsFor(service health.Service) bool {
	return slices.ContainsFunc(b.statuses(), func(s health.Status) bool { return s.Service == service })
}

// backendProblems returns the problems of a server. One that is out of use has none.
func backendProblems(b *BackendFacts) []Problem {
	if b.Decided == backendDown || b.Decided == backendDraining && len(b.Users) == 0 && b.Unanswered == 0 {
		return nil
	}
	if b.Symptoms.Loops {
		return []Problem{loopProblem(b)}
	}
	var list []Problem
	for _, status := range b.statuses() {
		if b.Symptoms.Slow > 0 && isSilent(status) || slices.Contains(b.Symptoms.SlowServices, status.Service) && hasTimedOut(status) {
			continue // a probe has not waited long enough for a slow server
		}
		p := serviceProblem(b, status)
		if status.Service == health.IMAP && p.Kind == BackendUnreachable {
			return []Problem{p} // explains all other symptoms
		}
		list = append(list, p)
	}
	name := b.name()
	if len(b.DeadAddresses) > 0 {
		const text = "The backend %s accepts no connections at %s, so another of its addresses is used."
		list = append(list, newProblem(BackendAddressDown, name, text, name, strings.Join(b.DeadAddresses, ", ")))
	}
	if b.ResolverFailure != nil {
		p := newProblem(ResolverFailing, name, "The name of the backend %s cannot be resolved, so its last known addresses are used.", name)
		list = append(list, p.because(b.ResolverFailure.Error()))
	}
	if b.Pool && len(b.Machines) > 0 {
		const text = "The name of the backend %s has several addresses (%s), but a pool counts it as one machine."
		list = append(list, newProblem(BackendAmbiguous, name, text, name, strings.Join(b.Machines, ", ")))
	}
	list = append(list, incidentProblems(b)...)
	if stuck := b.Symptoms.Stuck; stuck.Err != nil {
		p := newProblem(BackendStuck, name, "The backend %s does not answer some commands: their sessions hang, or are very slow.", name)
		p.protocols = protocolsOf(health.IMAP)
		p = p.because(stuck.Err.Error()).causedBy(stuck.Accounts...)
		if b.Symptoms.StuckInIdle { // no client's attempt fails, so the stage has no symptom
			p.Stages = []string{"imap " + string(clientstage.Notification)}
		}
		if clientstage.IsMost(p.UserCount, len(b.Users)-p.UserCount) {
			p.Severity = Critical
			p.Impact = "The commands of most users of this backend hang, and new mail may not appear."
		}
		list = append(list, p)
	}
	failsAsAWhole := slices.ContainsFunc(list, func(p Problem) bool { return p.Kind == BackendFailing })
	if failed := b.Symptoms.Errors; failed.Err != nil && !failsAsAWhole {
		list = append(list, usersProblem(b))
	}
	if limited := b.Symptoms.Limited; limited.Err != nil {
		p := newProblem(UserLimit, name, "The backend %s refuses connections because of its per-user limit.", name)
		list = append(list, p.because(limited.Err.Error()).causedBy(limited.Accounts...))
	}
	if master := b.Symptoms.MasterRefused; master.Err != nil {
		p := newProblem(MasterRefused, name, "The backend %s refuses the master user.", name)
		list = append(list, p.because(master.Err.Error()).affecting(master.Accounts...))
	}
	if b.Symptoms.Slow == 0 && len(b.Symptoms.SlowServices) > 0 {
		list = append(list, slowServicesProblem(b))
	}
	if b.Symptoms.Slow > 0 {
		p := newProblem(BackendSlow, name, "The backend %s is slow.", name)
		p.protocols = protocolsOf(health.IMAP)
		cause := "it takes about " + b.Symptoms.Slow.Round(100*time.Millisecond).String() + " to answer"
		p = p.because(cause).affecting(b.Users...)
		if user := b.Symptoms.SlowOnlyFor; user != "" {
			p = p.causedBy(user)
		}
		list = append(list, p)
	}
	return list
}

// usersProblem lists the accounts that get errors. Those that have never worked raise no alert.
func usersProblem(b *BackendFacts) Problem {
	failed, neverWorked := b.Symptoms.Errors, b.Symptoms.NeverWorked
	p := newProblem(UsersFailing, b.name(), "The backend %s returns internal errors for some users.", b.name())
	haveWorked := len(failed.Accounts) - len(neverWorked)
	switch {
	case len(neverWorked) == 0:
	case haveWorked == 0:
		p.Text = fmt.Sprintf("The backend %s returns internal errors for accounts that have never worked.", b.name())
		p.Remedy = "Check these accounts on the backend. If they should get no mail, remove them from the MTA's list of recipients."
	default:
		p.Text += " These have never worked: " + strings.Join(neverWorked[:min(len(neverWorked), maxUsers)], ", ") + "."
	}
	p.protocols = protocolsOf(b.Symptoms.ErrorServices...)
	p = p.because(failed.Err.Error()).affecting(failed.Accounts...)
	p.Isolated = haveWorked <= 1
	p.inferred = true
	return p
}

// loopProblem is for an IMAP address that greets, but has no mail server behind it.
func loopProblem(b *BackendFacts) Problem {
	const text = "The backend %s is this node itself, or leads back to the nodes, so IMAP logins fail."
	p := newProblem(BackendUnreachable, b.name(), text, b.name())
	p.Remedy = "Set address in the [[upstream]] to the backend, not to a node or to the nodes' load balancer."
	p.protocols = protocolsOf(health.IMAP)
	return p.affecting(b.TurnedAway...)
}

func (c *checker) checkMoves() {
	for server, users := range c.SlowMoves {
		hangs := func(b BackendFacts) bool { return b.name() == server && b.hangsCritically() }
		if slices.ContainsFunc(c.Backends, hangs) {
			continue // the hang has the remedy
		}
		p := newProblem(MoveDelayed, server, "A write on %s takes longer than server.grace_period, and holds up a move.", server)
		c.add(p.affecting(users...))
	}
}
