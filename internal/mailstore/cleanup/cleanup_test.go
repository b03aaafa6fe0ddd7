package cleanup

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

var noon = time.Date(2026, time.June, 1, 12, 0, 0, 0, time.UTC)

func TestRoleOf(t *testing.T) {
	for name, c := range map[string]struct {
		owner, other History
		silent       time.Duration
		want         Role
	}{
		"same":             {History{"a", 1, 5, ""}, History{"a", 1, 5, ""}, 0, Owner},
		"advanced":         {History{"a", 1, 5, "x"}, History{"a", 1, 6, "x"}, 0, Owner},
		"foreign":          {History{"a", 1, 5, "x"}, History{"b", 1, 9, "x"}, 9 * LineWait, OtherStore},
		"older":            {History{"a", 1, 5, "x"}, History{"a", 1, 4, "y"}, 9 * LineWait, OlderCopy},
		"embedded backup":  {History{"a", 1, 5, ""}, History{"a", 2, 9, ""}, 9 * LineWait, OtherCopy},
		"restart":          {History{"a", 1, 5, "x"}, History{"a", 1, 5, "y"}, ServerWait - 1, Candidate},
		"restart, later":   {History{"a", 1, 5, "x"}, History{"a", 1, 5, "y"}, ServerWait, Successor},
		"restore":          {History{"a", 1, 5, "x"}, History{"a", 2, 1, "x"}, LineWait - 1, Candidate},
		"restore, later":   {History{"a", 1, 5, "x"}, History{"a", 2, 1, "x"}, LineWait, Successor},
		"earlier version":  {History{"a", 1, 0, ""}, History{"a", 1, 0, "y"}, LineWait - 1, Candidate},
		"upgrade finished": {History{"a", 1, 0, ""}, History{"a", 1, 0, "y"}, LineWait, Successor},
	} {
		r := Record{History: c.owner, Renewed: noon}
		if got := r.RoleOf(c.other, noon.Add(c.silent)); got != c.want {
			t.Errorf("%s: role %d, want %d", name, got, c.want)
		}
	}
}

func TestUnusualNumberOfOrphans(t *testing.T) {
	for _, c := range []struct {
		orphans, blobs int
		stops          bool
	}{{5, 5, false}, {6, 6, true}, {6, 119, true}, {6, 120, false}, {1000, 1e6, false}, {1001, 1e6, true}} {
		s := Survey{Blobs: c.blobs, Orphans: make([]blob.Info, c.orphans)}
		var r Record
		if stops := r.objection(s) != ""; stops != c.stops {
			t.Errorf("%d of %d: stops is %v", c.orphans, c.blobs, stops)
		}
		s.Confirmed = true
		if objection := r.objection(s); objection != "" {
			t.Errorf("%d of %d, confirmed: %s", c.orphans, c.blobs, objection)
		}
	}
}

func TestClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	type step struct {
		at     time.Duration // after noon
		jumped bool
	}
	for name, steps := range map[string][]step{
		"running":   {{maxGap, false}, {2 * maxGap, false}},
		"corrected": {{year, true}, {year + time.Hour, true}, {2 * time.Hour, false}},
		"downtime":  {{year, true}, {year + maxGap, true}, {year + jumpWait, false}},
		"twice":     {{year, true}, {2 * year, true}, {2*year + maxGap, true}, {time.Hour, false}},
		"back":      {{-year, false}, {0, true}},
	} {
		clock := Clock{}.advance(noon)
		for i, s := range steps {
			clock = clock.advance(noon.Add(s.at))
			if clock.Jumped() != s.jumped {
				t.Errorf("%s, step %d: %+v", name, i, clock)
			}
		}
	}
}

// TestProbation checks that only a restart or failover under a running node needs no quarantine.
func TestProbation(t *testing.T) {
	for name, c := range map[string]struct {
		successor History
		sameNode  bool
		want      bool
	}{
		"failover": {History{"a", 1, 5, "y"}, true, false},
		"clone":    {History{"a", 1, 5, "y"}, false, true},
		"restore":  {History{"a", 2, 3, "x"}, true, true},
	} {
		records := &memoryRecord{record: &Record{History: owner, Renewed: time.Now().Add(-LineWait)}}
		cleaner := New(nil, records, zerolog.Nop())
		if c.sameNode {
			if _, err := cleaner.Claim(t.Context(), owner); err != nil {
				t.Fatal(err)
			}
		}
		r, err := cleaner.Claim(t.Context(), c.successor)
		if r == nil || r.Probation.After(time.Now()) != c.want {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
		// Other nodes, and this one after a restart, know only the saved record.
		r, err = New(nil, records, zerolog.Nop()).Claim(t.Context(), c.successor)
		if r == nil || r.Probation.After(time.Now()) != c.want {
			t.Errorf("%s, at another node: %+v, %v", name, r, err)
		}
	}
}
