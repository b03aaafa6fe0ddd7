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

// This file turns the symptoms of clients into problems, unless a known cause explains them.

// servedStages are the stages that need the store or a backend.
var servedStages = []clientstage.Stage{clientstage.Login, clientstage.Command, clientstage.Notification, clientstage.Delivery}

// disturbs has the stages that fail or are slow with each kind of problem.
var disturbs = map[Kind][]clientstage.Stage{
	StoreUnavailable:   servedStages,
	StoreFull:          {clientstage.Command, clientstage.Delivery},
	BackendUnreachable: servedStages,
	BackendFailing:     servedStages,
	BackendFull:        servedStages,
	UsersFailing:       servedStages,
	BackendStuck:       {clientstage.Command, clientstage.Notification},
	UpstreamUnused:     servedStages,
	PortsExhausted:     servedStages,
	QuorumLost:         servedStages,
	PasswordsUnchecked: {clientstage.Login},
	MasterUnchecked:    {clientstage.Login},
	LoginSourceFailing: {clientstage.Login, clientstage.Delivery},
	GrantFailing:       {clientstage.Login, clientstage.Command, clientstage.Notification},
}

// explains reports whether a problem is a known cause of a symptom.
func (p *Problem) explains(s *clientstage.Symptom) bool {
	otherService := p.protocols != nil && !slices.Contains(p.protocols, s.Protocol)
	otherUpstream := p.upstream != "" && s.Groups != nil && !slices.Contains(s.Groups, p.upstream)
	if p.Isolated || otherService || otherUpstream || s.Protocol == clientstage.Admin {
		return false
	}
	if p.Kind == BackendSlow || p.Kind == StoreSlow {
		return s.Slow && slices.Contains(servedStages, s.Stage)
	}
	return slices.Contains(disturbs[p.Kind], s.Stage)
}

// recentCauses has the problems that were present within clientstage.Window, with the last time of
// each. Symptoms last longer than their causes, until the clients try again.
type recentCauses map[problemKey]datedProblem

type datedProblem struct {
	Problem
	first, last time.Time
	absent      bool     // at the latest update
	returns     int      // how often it has come back after an absence
	stages      []string // that it has explained since it was last absent
}

// A problem is recurrent if it keeps coming back for so long. Two restarts of a server are not enough.
const (
	minReturns    = 2
	minRecurrence = time.Minute
)

func (p datedProblem) isRecurrent() bool {
	return p.returns >= minReturns && p.last.Sub(p.first) >= minRecurrence
}

// addSymptoms adds the stage of each symptom to the problems that explain it. The other symptoms
// become problems of their own.
func (causes *recentCauses) addSymptoms(f *Facts, problems []Problem) []Problem {
	causes.update(problems, f.Time)
	problems = append(problems, causes.unresolved(f.Symptoms, problems)...)
	var unexplained []Problem
	for i := range f.Symptoms {
		s := &f.Symptoms[i]
		rest, found := causes.unexplainedPart(s)
		if found {
			rest.Remedy = cmp.Or(rest.Remedy, likelyRemedy(&rest, problems))
			unexplained = append(unexplained, symptomProblem(f.Node, &rest))
		}
		for k := range problems {
			if s.Extent > clientstage.Doubtful && problems[k].explains(s) {
				problems[k].addSymptom(s)
			}
		}
	}
	for k := range problems {
		causes.keepStages(&problems[k])
	}
	return append(problems, unexplained...)
}

func causeKey(p *Problem) problemKey { return problemKey{p.Kind, fmt.Sprint(p.Subject, p.protocols)} }

// keepStages gives p all stages that it has explained. Their clients may recover before p clears.
func (causes recentCauses) keepStages(p *Problem) {
	dated, known := causes[causeKey(p)]
	p.Stages = slices.Compact(slices.Sorted(slices.Values(slices.Concat(dated.stages, p.Stages))))
	if known {
		dated.stages = p.Stages
		causes[causeKey(p)] = dated
	}
}

// unexplainedPart returns s if no cause explains it, or else its worst part without a cause.
func (causes recentCauses) unexplainedPart(s *clientstage.Symptom) (clientstage.Symptom, bool) {
	for _, part := range slices.Concat([]clientstage.Symptom{*s}, s.Parts) {
		// The cause of an intermittent symptom comes and goes too, so its own alert would never fire.
		if part.Intermittent || !causes.explained(&part) {
			return part, true
		}
	}
	return clientstage.Symptom{}, false
}

func (causes *recentCauses) update(problems []Problem, now time.Time) {
	recent := make(recentCauses)
	for key, p := range *causes {
		if now.Sub(p.last) <= clientstage.Window+Interval {
			p.absent = true
			recent[key] = p
		}
	}
	for _, p := range problems {
		if p.Severity == Note || p.Isolated {
			continue
		}
		key := causeKey(&p)
		dated, known := recent[key]
		if !known {
			dated.first = now
		}
		if known && (*causes)[key].absent {
			dated.returns++
			dated.stages = nil
		}
		dated.Problem, dated.last, dated.absent = p, now, false
		recent[key] = dated
	}
	*causes = recent
}

// unresolved returns the recurrent problems that are absent, although their clients have not
// succeeded since. Each gap would otherwise look healthy, and restart the delay of the alert.
func (causes recentCauses) unresolved(symptoms []clientstage.Symptom, present []Problem) (list []Problem) {
	for _, p := range causes {
		listed := slices.ContainsFunc(present, func(other Problem) bool { return other.Kind == p.Kind && other.Subject == p.Subject })
		harms := slices.ContainsFunc(symptoms, func(s clientstage.Symptom) bool {
			if s.Slow && p.Severity == Critical { // slow requests succeed, so the outage is over
				return false
			}
			return s.Extent >= clientstage.Many && !s.Intermittent && p.explains(&s)
		})
		if p.isRecurrent() && harms && !listed {
			list = append(list, p.Problem)
		}
	}
	return list
}

// explained reports whether a cause was present at the last failure. A cause can have lasted for
// nearly an Interval after it was last seen.
func (causes recentCauses) explained(s *clientstage.Symptom) bool {
	for _, p := range causes {
		if p.explains(s) && s.At.Sub(p.last) < Interval {
			return true
		}
	}
	return false
}

// addSymptom adds the stage of a symptom that p explains. A remedy from the clients' own errors is
// more specific than that of the kind.
func (p *Problem) addSymptom(s *clientstage.Symptom) {
	p.Stages = append(p.Stages, stageName(s))
	if p.symptom == nil || s.Extent > p.symptom.Extent {
		p.symptom = s
	}
	p.Remedy = cmp.Or(remedyFor(s, s.Remedy), p.Remedy)
	if s.Extent == clientstage.Most && p.Severity == Warning {
		p.Severity = Critical // as the symptom would be by itself
		p.Impact = impactOnMost(s)
	}
}

// impactOnMost returns the impact of a symptom with the extent Most.
func impactOnMost(s *clientstage.Symptom) string {
	switch {
	case s.Slow:
		return "Most " + stageWords[s.Stage] + " hang."
	case s.Protocol == "lmtp" && isAdmission(s):
		return "Most mail waits at the MTA."
	case s.Protocol == clientstage.SASL && isAdmission(s):
		return "Most users cannot send mail."
	case isAdmission(s):
		return "Most users cannot connect."
	}
	return "Most " + stageWords[s.Stage] + " fail."
}

// isAdmission reports whether the node turns the clients away before the greeting.
func isAdmission(s *clientstage.Symptom) bool {
	return s.Stage == clientstage.Accept || s.Stage == clientstage.ProxyHeader
}

// likelyRemedy returns advice for a symptom that stays a problem of its own, or "".
func likelyRemedy(s *clientstage.Symptom, problems []Problem) string {
	affected := func(user string) bool { return slices.Contains(s.Users, user) }
	limited := slices.ContainsFunc(problems, func(p Problem) bool {
		return p.Kind == UserLimit && !p.Isolated && slices.ContainsFunc(p.Users, affected)
	})
	passthrough := slices.Contains([]string{"pop3", "managesieve", "submission"}, s.Protocol)
	switch {
	case s.Slow || s.Extent < clientstage.Many:
	case limited && s.Protocol == "imap" && s.Stage == clientstage.Login:
		return "A backend's connection limit is the likely cause. " + classOf(UserLimit).remedy
	case passthrough && s.Stage == clientstage.Command:
		return "Check the backend's " + clientstage.ProtocolName(s.Protocol) + " log: Starling only relays these commands."
	}
	return ""
}

func stageName(s *clientstage.Symptom) string { return s.Protocol + " " + string(s.Stage) }

// stageWords has the words for the attempts at each stage.
var stageWords = map[clientstage.Stage]string{
	clientstage.Accept:       "connections",
	clientstage.ProxyHeader:  "PROXY headers",
	clientstage.TLS:          "TLS handshakes",
	clientstage.Login:        "logins",
	clientstage.Command:      "commands",
	clientstage.Notification: "notifications",
	clientstage.Delivery:     "deliveries",
	clientstage.Idle:         "connections in IDLE",
}

// describeSymptom returns a problem with the kind and the texts for a symptom.
func describeSymptom(node string, s *clientstage.Symptom) Problem {
	protocol := clientstage.ProtocolName(s.Protocol)
	kind, verb := StageFailing, "fail"
	switch {
	case s.Extent == clientstage.Doubtful && s.Stage == clientstage.ProxyHeader:
		const text = "A client at %v sends a PROXY header, but is not listed in proxy_from."
		return newProblem(UnlistedProxy, s.Address.String(), text, s.Address)
	case s.Extent == clientstage.Doubtful:
		kind = UnknownClientsFail
	case s.Slow && s.Extent == clientstage.Most:
		kind, verb = StageDown, "hang"
	case s.Slow:
		kind, verb = StageSlow, "are slow"
	case isAdmission(s):
		p := newProblem(ClientsRefused, s.Protocol, "Node %s refuses %s connections.", node, protocol)
		return p.jointly("Nodes NODES refuse %s connections.", protocol)
	case s.Extent == clientstage.Most:
		kind = StageDown
	}

	clients := affectedClients(s)
	var when string
	if s.Intermittent {
		when = ", intermittently"
	}
	attempts := protocol + " " + stageWords[s.Stage]
	p := newProblem(kind, stageName(s), "On node %s, %s %s for %s%s.", node, attempts, verb, clients, when)
	return p.jointly("On nodes NODES, %s %s%s.", attempts, verb, when)
}

// affectedClients returns a text such as "3 users".
func affectedClients(s *clientstage.Symptom) string {
	switch {
	case len(s.Users) > 0 && s.Stage == clientstage.TLS: // they fail before they give a name
		return "clients at the addresses of " + display.Count(len(s.Users), "user")
	case len(s.Users) > 0:
		return display.Count(len(s.Users), "user")
	case s.Stage == clientstage.Delivery: // the addresses are those of the MTAs
		return display.Count(s.Clients, "recipient")
	}
	return display.Count(s.Addresses, "address")
}

// symptomProblem returns the problem for a symptom without a known cause.
func symptomProblem(node string, s *clientstage.Symptom) Problem {
	p := describeSymptom(node, s)
	switch {
	case s.Stage == clientstage.Idle:
		p.Impact = "These clients see new mail only after they reconnect."
	case s.Protocol == clientstage.Admin && s.Extent > clientstage.Doubtful:
		p.Text = fmt.Sprintf("Node %s refuses health checks or requests for metrics.", node)
		p = p.jointly("Nodes NODES refuse health checks or requests for metrics.")
		p.Impact = "A load balancer whose health checks fail sends no clients to this node."
	case s.Impact != "":
		p.Impact = s.Impact
	case s.Extent == clientstage.Most:
		p.Impact = impactOnMost(s)
	case p.Kind == ClientsRefused && s.Protocol == "lmtp":
		p.Impact = "Mail from these MTAs is not delivered, and waits in their queues."
	case p.Kind == ClientsRefused && s.Protocol == clientstage.SASL:
		p.Impact = "These MTAs cannot verify passwords, so users cannot send mail through them."
	case p.Kind == StageFailing:
		p.Impact = "Some " + stageWords[s.Stage] + " fail."
	}
	if s.Extent == clientstage.Most {
		p.Severity = Critical // also if connections are refused
	}
	p.Stages = []string{stageName(s)}
	p.inferred = true
	p.symptom = s
	p.Isolated = s.Extent == clientstage.Isolated
	p.Outnumbering = s.Outnumbering
	p.Remedy = remedyFor(s, cmp.Or(s.Remedy, p.Remedy))
	return p.because(lastAttempt(s)).affecting(s.Users...)
}

// remedyFor fills in the placeholders of a remedy with a client that has the symptom.
func remedyFor(s *clientstage.Symptom, remedy string) string {
	var user, address string
	if len(s.Users) > 0 {
		user = slices.Min(s.Users)
	}
	if s.Address.IsValid() {
		address = s.Address.String()
	}
	return fillRemedy(remedy, user, address)
}

// lastAttempt returns a text such as "192.0.2.1: SELECT: NO [SERVERBUG] internal error".
func lastAttempt(s *clientstage.Symptom) string {
	var parts []string
	if s.Address.IsValid() {
		parts = append(parts, s.Address.String())
	}
	if s.Operation != "" {
		parts = append(parts, s.Operation)
	}
	if s.Err != nil {
		parts = append(parts, s.Err.Error())
	}
	return strings.Join(parts, ": ")
}
