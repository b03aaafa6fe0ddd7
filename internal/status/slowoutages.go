package status

import (
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// explainedOutages has the slow outages whose last failure has had a checked cause. The check shows the repair, so
// the outage ends with its cause, unless further clients fail.
type explainedOutages map[string]bool

// addSlowOutages adds a warning for each slow outage that no other problem covers.
func (e *explainedOutages) addSlowOutages(f *Facts, causes recentCauses, problems []Problem) []Problem {
	earlier := *e
	*e = make(explainedOutages)
	for i := range f.SlowOutages {
		s := &f.SlowOutages[i]
		key := fmt.Sprint(stageName(s), s.Groups, s.At.UnixNano())
		if earlier[key] || causes.hadCheckedCause(s) {
			(*e)[key] = true
			continue
		}
		covers := func(p Problem) bool {
			isSame := p.Subject == stageName(s) && (p.Kind == StageDown || p.Kind == StageFailing) && !p.Isolated
			return p.Severity != Note && (isSame || p.explains(s))
		}
		if slices.ContainsFunc(problems, covers) {
			continue
		}
		problems = slices.DeleteFunc(problems, func(p Problem) bool { return p.Subject == stageName(s) && p.Kind == StageFailing })
		problems = append(problems, slowOutageProblem(f.Node, s))
	}
	return problems
}

// hadCheckedCause is like explained, for the problems that the node finds without any client.
func (causes recentCauses) hadCheckedCause(s *clientstage.Symptom) bool {
	checked := []Kind{StoreUnavailable, BackendUnreachable, UpstreamUnused, QuorumLost}
	for _, p := range causes {
		isChecked := slices.Contains(checked, p.Kind) && !p.inferred || p.probed
		if isChecked && p.explains(s) && s.At.Sub(p.last) < Interval {
			return true
		}
	}
	return false
}

func slowOutageProblem(node string, s *clientstage.Symptom) Problem {
	s.Impact = "No login has succeeded since these failures began."
	if s.Stage == clientstage.Command {
		s.Impact = "No recipient has been accepted since these failures began."
	}
	if s.Remedy == "" {
		s.Remedy = likelyRemedy(s, nil)
	}
	return symptomProblem(node, s)
}
