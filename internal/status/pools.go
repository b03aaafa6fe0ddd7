package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// This file explains why the users of a pool wait instead of failing over.

// criticalHang is longer than the grace period of an NFS server that has restarted.
const criticalHang = 2 * time.Minute

// PoolServer has the fields of director.PoolServer. It is zero outside of pools.
type PoolServer struct {
	HangsFor          time.Duration
	Unanswered        int
	UsersWaitFor      time.Duration
	AwaitedFor        time.Duration
	Works, TakesUsers bool
	CutOff            []string
}

// othersInPool returns the other servers in the pool of b.
func (c *checker) othersInPool(b *BackendFacts) []BackendFacts {
	return slices.DeleteFunc(slices.Clone(c.Backends), func(other BackendFacts) bool {
		return !b.Pool || !other.Pool || other.Upstream != b.Upstream || other.Address == b.Address
	})
}

func canTakeOver(b BackendFacts) bool { return b.Works && b.TakesUsers }

// withPoolEffects adapts the problems of a server to the reasons for which its users cannot fail over.
func (c *checker) withPoolEffects(b *BackendFacts, problems []Problem) []Problem {
	if !b.Pool || b.Decided == backendDown {
		return problems
	}
	hasTarget := slices.ContainsFunc(c.othersInPool(b), canTakeOver)
	if b.hangsCritically() {
		return withHang(b, problems, hasTarget)
	}
	problems = joinSilences(b, problems)
	for i := range problems {
		p := &problems[i]
		if b.HangsFor > 0 && isHangSymptom(*p) {
			p.Remedy = "Check whether its mount hangs."
		}
		mayBeFrozen := isIMAPUnreachable(*p) && p.evidence == silence && b.HangsFor == 0
		if mayBeFrozen && hasTarget {
			p.Remedy = frozenRemedy(b, p.Remedy)
		}
		switch {
		case !isOutage(*p):
		case b.HangsFor > 0:
			p.Impact = hangImpact
		case b.UsersWaitFor > 0:
			p.Impact = waitImpact(b.UsersWaitFor)
		case b.Unanswered > 0:
			p.Impact += " Users whose commands or mail it has not answered stay there."
		case isIMAPUnreachable(*p) && !hasTarget:
			p.Impact = "Its users cannot log in, and their mail is deferred: no other backend of the pool takes them."
		}
	}
	holdsUpDrain := b.Decided == backendDraining && b.Unanswered > 0
	isExplained := slices.ContainsFunc(problems, isOutage) || len(c.SlowMoves[b.name()]) > 0
	if holdsUpDrain && !isExplained {
		problems = append(problems, unansweredProblem(b))
	}
	if b.UsersWaitFor > 0 {
		problems = append(problems, waitProblem(b))
	} else if b.AwaitedFor > 0 {
		problems = append(problems, removalProblem(b))
	}
	return problems
}

// joinSilences names the waiting users in the problems of silent services. If several are silent, the
// server starts no processes at all, and that is one problem.
func joinSilences(b *BackendFacts, problems []Problem) []Problem {
	isSilence := func(p Problem) bool { return p.evidence == silence && (p.Kind == BackendFull || isUnreachable(p)) }
	var silent []Problem
	for i, p := range problems {
		if isSilence(p) && len(b.Waiting) > 0 {
			problems[i] = p.alsoAffecting(b.Waiting...)
		}
		if isSilence(p) {
			silent = append(silent, problems[i])
		}
	}
	first := slices.IndexFunc(silent, isUnreachable)
	if len(silent) < 2 || first < 0 {
		return problems
	}
	joined := silent[first]
	for _, p := range silent {
		joined = joined.alsoAffecting(p.Users...)
		joined.protocols = slices.Compact(slices.Sorted(slices.Values(slices.Concat(joined.protocols, p.protocols))))
	}
	names := make([]string, len(joined.protocols))
	for i, protocol := range joined.protocols {
		names[i] = clientstage.ProtocolName(protocol)
	}
	joined.Text = fmt.Sprintf("The backend %s does not answer new connections for %s.", b.name(), display.Enumerate(names))
	joined.Impact = "New logins and deliveries wait. Established sessions may still work."
	joined.Remedy = "Check the backend's main process (Dovecot: master) and its log, and restart the backend if that process is stopped or hangs."
	return append(slices.DeleteFunc(problems, isSilence), joined)
}

// frozenRemedy returns the remedy for a server whose users fail over because it is silent. The usual one is about
// settings, which are right if it has had users.
func frozenRemedy(b *BackendFacts, usual string) string {
	remedy := "If it is frozen, or cut off from all nodes, it must not resume, because its users move on: " + stopRemedy(b)
	if len(b.Users)+len(b.CutOff) > 0 {
		return remedy
	}
	return remedy + " " + usual
}

func isOutage(p Problem) bool { return p.Kind == BackendUnreachable || p.Kind == BackendFailing }

func isIMAPUnreachable(p Problem) bool {
	return isUnreachable(p) && slices.Contains(p.protocols, "imap")
}

func (b *BackendFacts) hangsCritically() bool {
	return b.HangsFor >= criticalHang && b.Decided != backendDown
}

// An evidence says how the failure of a service relates to a hang of its server.
type evidence uint8

const (
	unrelated  evidence = iota
	silence             // the hang explains it
	namedCause          // the server has responded with an error, which may explain the hang
)

func evidenceOf(s health.Status) evidence {
	mayBeFull := s.State == health.Full || s.SparesSessions || s.Outcome == health.Unexplained
	switch {
	case s.Outcome == health.Refused, s.Outcome == health.Unusable, s.Outcome == health.NoLogin:
		return unrelated
	case !s.NamesCause():
		return silence
	case mayBeFull: // as a hanging server soon is
		return unrelated
	}
	return namedCause
}

func isHangSymptom(p Problem) bool {
	return p.evidence == silence || p.Kind == BackendStuck || p.Kind == BackendSlow
}

const hangImpact = "Its users stay there and wait, because it may still do their work."

// withHang replaces the symptoms of a hang by one problem. Other problems keep their causes, but
// only one remedy remains: that for a cause which the server has named, or else that for its mount.
func withHang(b *BackendFacts, problems []Problem, hasTarget bool) []Problem {
	problems = slices.DeleteFunc(problems, isHangSymptom)
	hang := hangProblem(b, hasTarget)
	named := slices.IndexFunc(problems, func(p Problem) bool { return p.evidence == namedCause })
	if named >= 0 {
		hang.Cause = problems[named].Cause
		hang.Remedy = problems[named].Remedy
		problems = slices.Delete(problems, named, named+1)
	}
	for i := range problems {
		problems[i].Remedy = "End the hang of this backend first."
	}
	return append(problems, hang)
}

func hangProblem(b *BackendFacts, hasTarget bool) Problem {
	p := newProblem(BackendFailing, b.name(), "The backend %s has been hanging for %s.", b.name(), Span(b.HangsFor))
	p.Impact = hangImpact
	p.Remedy = "Its mount may hang. Repair the storage, and leave the servers alone: no other backend of the pool works."
	if hasTarget {
		p.Remedy = "Its mount may hang. If the other backends reach the storage, " + stopRemedy(b) + " Otherwise repair the storage."
	}
	p.protocols = protocolsOf(b.Services...)
	if b.Symptoms.Stuck.Err == nil && len(b.Symptoms.Recipients) > 0 { // only its deliveries hang
		return p.affecting(b.Symptoms.Recipients...)
	}
	return p.affecting(slices.Concat(b.Users, b.Symptoms.Recipients)...)
}

// stopRemedy returns the end of a sentence. "down" alone would let the server do its work beside another.
func stopRemedy(b *BackendFacts) string {
	return fmt.Sprintf(`stop this backend with "kill -9" or reset its machine, and then run "imapd upstream down %s".`, b.name())
}

func unansweredProblem(b *BackendFacts) Problem {
	const text = "The backend %s has not answered the mail or commands of %s, so the drain leaves them there."
	p := newProblem(MoveDelayed, b.name(), text, b.name(), display.Count(b.Unanswered, "user"))
	p.Impact = "It may still do that work, and goes on serving these users."
	p.Remedy = "If you cannot wait, " + stopRemedy(b)
	return p
}

func waitProblem(b *BackendFacts) Problem {
	p := newProblem(ReturnDelayed, b.name(), "Users who have just moved can neither use the backend %s nor return to their earlier one yet.", b.name())
	p.Impact = waitImpact(b.UsersWaitFor)
	p.Remedy = "Wait."
	if b.Unanswered == 0 {
		p.Remedy += fmt.Sprintf(` "imapd upstream down %s" ends the wait, but these users can then lose mail on NFS.`, b.name())
	}
	return p
}

func removalProblem(b *BackendFacts) Problem {
	p := newProblem(ReturnDelayed, b.name(), "Users of a backend that was removed from the pool cannot return to %s yet.", b.name())
	p.Impact = waitImpact(b.AwaitedFor)
	p.Remedy = "Wait, or put the removed backend back into the pool."
	return p
}

func waitImpact(wait time.Duration) string {
	seconds := display.Count(int64(wait/time.Second)+1, "second")
	return "Users who have just come from another backend wait for up to " + seconds + ": their logins and their mail are deferred."
}

// checkZeroWeights reports the pools in which only servers of weight 0 work.
func (c *checker) checkZeroWeights() {
	reported := make(map[string]bool)
	for i := range c.Backends {
		b := &c.Backends[i]
		isReserved := b.Works && !b.TakesUsers
		if !isReserved || reported[b.Upstream] || slices.ContainsFunc(c.othersInPool(b), canTakeOver) {
			continue
		}
		reported[b.Upstream] = true
		p := newProblem(UpstreamUnused, b.Upstream, "In the [[upstream]] %s, only backends of weight 0 work.", b.Upstream)
		p.Impact = "Its users cannot log in, and their mail is deferred."
		p.Remedy = fmt.Sprintf(`Repair the other backends. If %s is ready for users, run "imapd upstream weight %[1]s 100".`, b.name())
		p.upstream = b.Upstream
		c.add(p)
	}
}
