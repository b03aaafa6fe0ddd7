package gate

import (
	"context"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestDrainWaitsForAllVisits: a migration may begin exactly when no visit of its user is left, in
// whichever order visits begin and end.
func TestDrainWaitsForAllVisits(t *testing.T) {
	type visit struct {
		*Visit
		ctx   context.Context
		users []string // nil after its end
		ended bool
	}
	users := []string{"ada", "bob"}
	rapid.Check(t, func(rt *rapid.T) {
		type step struct {
			visit int
			user  string // that the visit enters for; "": it ends
		}
		steps := rapid.SliceOfN(rapid.Custom(func(rt *rapid.T) step {
			return step{rapid.IntRange(0, 2).Draw(rt, "visit"), rapid.SampledFrom(append(users, "")).Draw(rt, "user")}
		}), 4, 12).Draw(rt, "steps")

		inBubble(t, func(t *testing.T, s *site) {
			visits := make([]visit, 3)
			for i := range visits {
				visits[i].ctx, visits[i].Visit = s.Delivery(t.Context())
			}
			for _, st := range steps {
				v := &visits[st.visit]
				if st.user == "" {
					v.End()
					v.users = nil
					v.ended = true
				} else if err := Enter(v.ctx, st.user); err != nil {
					t.Fatal(err)
				} else if !v.ended {
					v.users = append(v.users, st.user)
				}
				for _, user := range users {
					isBusy := slices.ContainsFunc(visits, func(v visit) bool { return slices.Contains(v.users, user) })
					ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
					err := s.Drain(ctx, []string{user}, "id", func(Session) {})
					cancel()
					if (err != nil) != isBusy {
						t.Fatalf("%v, after %v: Drain of %s returns %v", steps, st, user, err)
					}
				}
			}
		})
	})
}
