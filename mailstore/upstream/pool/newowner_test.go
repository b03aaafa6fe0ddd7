package pool_test

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A lookup accepts each login, unless it has an error.
type lookup struct{ err error }

func (l lookup) Accepts(context.Context) (bool, error) { return l.err == nil, l.err }

// TestNameMayHaveNewOwner: a login with another password shares the account of an earlier login
// only if that one is still valid. If this is unknown, the earlier client gets no further
// connections.
func TestNameMayHaveNewOwner(t *testing.T) {
	for failure, shared := range map[error]bool{nil: true, errors.New("the lookup is down"): false} {
		bubble(t, nil, func(t *testing.T, _ *backend, s *pool.Server) {
			logIn := func(l pool.Login) *pool.Account {
				l.Pool, l.Verified, l.Verifier = &secret.Auth, true, lookup{failure}
				a, err := s.Login(t.Context(), "ada", l)
				if err != nil {
					t.Fatal(err)
				}
				return a
			}
			earlier, later := logIn(password("old")), logIn(password("new"))
			defer earlier.Release()
			defer later.Release()
			l, err := earlier.Get(t.Context(), pool.Want{})
			if err == nil {
				l.Release()
			}
			if (err == nil) != shared {
				t.Errorf("the lookup's error is %v, and that of the earlier client is %v", failure, err)
			}
			get(t, later, pool.Want{}).Release()
		})
	}
}
