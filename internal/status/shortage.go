package status

import (
	"slices"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// A node that lacks CPU time or files sees slow backends and failing clients. This file lists the shortage
// before these problems, since the line for Nagios has room for only one.

// exhaustedFilesPercent of the limit count as all, because each failed attempt frees a few files.
const exhaustedFilesPercent = 95

// isShortage reports whether p is about the node's CPU time or files.
func (p *Problem) isShortage() bool {
	return p.Kind == FewFilesLeft || p.Kind == LoginsQueued && p.Remedy != loginIntervalRemedy
}

// order returns the position of p among the problems of its severity.
func (p *Problem) order() int {
	if p.isShortage() {
		return -1
	}
	return rank(p.Kind)
}

// escalateShortages makes each shortage as severe as the problems that it may have caused.
func escalateShortages(f *Facts, problems []Problem) {
	hasFilesLeft := f.OpenFiles < f.MaxFiles/100*exhaustedFilesPercent
	for i := range problems {
		shortage := &problems[i]
		if !shortage.isShortage() || shortage.Kind == FewFilesLeft && hasFilesLeft {
			continue
		}
		for _, p := range problems {
			if urgency(p.Severity) > urgency(shortage.Severity) && mayFollowFromShortage(f, &p) {
				shortage.Severity = p.Severity
			}
		}
	}
}

func mayFollowFromShortage(f *Facts, p *Problem) bool {
	switch p.Kind {
	case BackendSlow, BackendStuck, StageSlow, StageFailing, StageDown:
		return !p.Isolated
	case BackendUnreachable, BackendFailing, BackendFull: // unless the backend has refused
		return slices.ContainsFunc(f.Backends, func(b BackendFacts) bool {
			return b.name() == p.Subject && slices.ContainsFunc(b.statuses(), hasTimedOut)
		})
	}
	return false
}

func hasTimedOut(s health.Status) bool { return s.Outcome == health.Timeout || isSilent(s) }

func (c *checker) checkLocalPorts(b *BackendFacts) {
	err := b.Symptoms.PortsExhausted
	if err == nil {
		return
	}
	p := newProblem(PortsExhausted, b.name(), "Node %s has no free local port for connections to %s.", c.Node, b.name())
	p = p.jointly("Nodes NODES have no free local port for connections to %s.", b.name())
	p.upstream = b.Upstream
	c.add(p.because(err.Error()))
}
