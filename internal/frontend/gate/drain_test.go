package gate

import (
	"context"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestDrainWaitsForAllOperations: a migration may begin exactly when no operation of its user is left, in
// whichever order operations begin and end.
func TestDrainWaitsForAllOperations(t *testing.T) {
	type operation struct {
		*Operation
		ctx   context.Context
		users []string // nil after its end
		ended bool
	}
	users := []string{"ada", "bob"}
	rapid.Check(t, func(rt *rapid.T) {
		type step struct {
			operation int
			user      string // that the operation enters for; "": it ends
		}
		steps := rapid.SliceOfN(rapid.Custom(func(rt *rapid.T) step {
			return step{rapid.IntRange(0, 2).Draw(rt, "operation"), rapid.SampledFrom(append(users, "")).Draw(rt, "user")}
		}), 4, 12).Draw(rt, "steps")

		inBubble(t, func(t *testing.T, s *site) {
			operations := make([]operation, 3)
			for i := range operations {
				operations[i].ctx, operations[i].Operation = s.Delivery(t.Context())
			}
			for _, st := range steps {
				v := &operations[st.operation]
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
					isBusy := slices.ContainsFunc(operations, func(v operation) bool { return slices.Contains(v.users, user) })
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
