package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
)

// This file explains why the users of a pool wait instead of failing over.

// criticalHang is longer than the grace period of an NFS server that has restarted.
const criticalHang = 2 * time.Minute

// PoolServer has the fields of director.PoolServer. It is zero outside of pools.
type PoolServer struct {
	HangsFor          time.Duration
	HasUnanswered     bool
	UsersWaitFor      time.Duration
	AwaitedFor        time.Duration
	Works, TakesUsers bool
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
	others := c.othersInPool(b)
	hasTarget := slices.ContainsFunc(others, canTakeOver)
	if b.HangsFor >= criticalHang && !slices.ContainsFunc(problems, isIMAPUnreachable) {
		isSymptom := func(p Problem) bool { return p.Kind == BackendFailing || p.Kind == BackendStuck }
		return append(slices.DeleteFunc(problems, isSymptom), hangProblem(b, hasTarget))
	}
	for i := range problems {
		p := &problems[i]
		switch {
		case p.Kind != BackendUnreachable && p.Kind != BackendFailing:
		case b.UsersWaitFor > 0:
			p.Impact = waitImpact(b.UsersWaitFor)
			p.Remedy += " " + waitRemedy(b)
		case b.HasUnanswered:
			p.Impact += " Users whose commands or mail it has not answered stay there."
			p.Remedy += fmt.Sprintf(` Once it is stopped for good, "imapd upstream down %s" moves them.`, b.name())
		case isIMAPUnreachable(*p) && !hasTarget:
			p.Impact = "Its users cannot log in, and their mail is deferred: no other backend of the pool takes them."
		}
	}
	if b.UsersWaitFor > 0 {
		problems = append(problems, waitProblem(b))
	} else if b.AwaitedFor > 0 {
		problems = append(problems, removalProblem(b))
	}
	return problems
}

func isIMAPUnreachable(p Problem) bool {
	return isUnreachable(p) && slices.Contains(p.protocols, "imap")
}

func hangProblem(b *BackendFacts, hasTarget bool) Problem {
	p := newProblem(BackendFailing, b.name(), "The backend %s has been hanging for %s, as it does if its mount hangs.", b.name(), Span(b.HangsFor))
	p.Impact = "Its users stay there and wait, because it will still do their work when its storage returns."
	p.Remedy = "Repair the storage, and leave the servers alone: no other backend of the pool works."
	if hasTarget {
		const remedy = `If the other backends reach the storage, stop this one with "kill -9" or reset its machine, ` +
			`and then run "imapd upstream down %s". Otherwise repair the storage.`
		p.Remedy = fmt.Sprintf(remedy, b.name())
	}
	p.protocols = protocolsOf(b.Services...)
	return p.affecting(b.Users...)
}

func waitProblem(b *BackendFacts) Problem {
	p := newProblem(ReturnDelayed, b.name(), "Users who have just moved can neither use the backend %s nor return to their earlier one yet.", b.name())
	p.Impact = waitImpact(b.UsersWaitFor)
	p.Remedy = "Wait. " + waitRemedy(b)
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

func waitRemedy(b *BackendFacts) string {
	return fmt.Sprintf(`"imapd upstream down %s" ends the wait, but these users can then lose mail on NFS.`, b.name())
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
