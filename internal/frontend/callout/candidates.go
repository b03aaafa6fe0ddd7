package callout

import (
	"slices"
	"time"
)

// LatestCandidates is the number of the latest recipients with whom a callout begins.
const LatestCandidates = 3

// A Candidate is a recipient who has received mail.
type Candidate struct {
	Name      string
	Server    string    // of the last delivery
	Delivered time.Time // its time
	Refused   bool      // a delivery has just failed
}

// Candidates sorts recipients for the callout of a server, the best first. Refused ones come later, so
// that a few removed users cannot fail one callout after the other. Those of other servers come last.
// Recipients whom an administrator has dismissed are left out until their next delivery.
func (t *Tracker) Candidates(server string, recipients []Candidate) []Candidate {
	t.mu.Lock()
	s, stored := t.load(server)
	t.mu.Unlock()

	var own, ownRefused, others, othersRefused []Candidate
	for _, c := range recipients {
		isOwn := server == ThisNode || c.Server == server
		refused := c.Refused || slices.Contains(s.failure.Refused, c.Name)
		switch {
		case stored.Dismissed && c.Delivered.Before(stored.At):
		case isOwn && refused:
			ownRefused = append(ownRefused, c)
		case isOwn:
			own = append(own, c)
		case refused:
			othersRefused = append(othersRefused, c)
		default:
			others = append(others, c)
		}
	}
	list := slices.Concat(spread(own), spread(ownRefused), spread(others), spread(othersRefused))
	if stored.Verdict != nil {
		for _, name := range stored.Verdict.Recipients { // a node that has restarted may know no others
			list = append(list, Candidate{Name: name, Server: server})
		}
	}
	return list
}

// spread puts the latest candidates first, and then earlier ones at equal distances, from the earliest on.
// The latest ones may all belong to one customer who has left.
func spread(list []Candidate) []Candidate {
	const samples = 4
	slices.SortFunc(list, func(a, b Candidate) int { return b.Delivered.Compare(a.Delivered) })
	out := slices.Clone(list[:min(len(list), LatestCandidates)])
	earlier := list[len(out):]
	slices.Reverse(earlier)
	distance := max(len(earlier)/samples, 1)
	for first := range distance {
		for i := first; i < len(earlier); i += distance {
			out = append(out, earlier[i])
		}
	}
	return out
}
