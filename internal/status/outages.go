package status

import (
	"slices"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// lastingOutages has the critical problems that were inferred from the failures of clients. These count for
// only clientstage.Window, so on a quiet site a problem would end before its alert has fired.
type lastingOutages map[problemKey]Problem

// hold adds the earlier outages that no success has ended, in place of weaker reports of them.
func (o *lastingOutages) hold(f *Facts, problems []Problem) []Problem {
	earlier := *o
	*o = make(lastingOutages)
	for _, p := range problems {
		if p.Severity == Critical && p.inferred && p.symptom != nil {
			(*o)[problemKey{p.Kind, p.Subject}] = p
		}
	}
	for key, outage := range earlier {
		replaces := func(p Problem) bool {
			return p.Severity == Critical && (p.isSameAs(&outage) || p.explains(outage.symptom))
		}
		if hasEnded(f, outage.symptom) || slices.ContainsFunc(problems, replaces) {
			continue
		}
		(*o)[key] = outage
		problems = slices.DeleteFunc(problems, func(p Problem) bool { return p.isSameAs(&outage) })
		problems = append(problems, outage)
	}
	return problems
}

// isSameAs reports whether p is about the same fault as an outage, with any severity.
func (p *Problem) isSameAs(outage *Problem) bool {
	return p.Subject == outage.Subject && (p.Kind == outage.Kind || outage.Kind == StageDown)
}

// hasEnded reports whether the operation of a symptom has since succeeded, or its last failure is old.
func hasEnded(f *Facts, s *clientstage.Symptom) bool {
	hasSucceeded := slices.ContainsFunc(f.Stages, func(c clientstage.Count) bool {
		return c.Protocol == s.Protocol && c.Stage == s.Stage && !c.LastSuccess[s.Operation].Before(s.At)
	})
	return hasSucceeded || f.Time.Sub(s.At) >= clientstage.OutageLife
}
