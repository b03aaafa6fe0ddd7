package connpool_test

import (
	"errors"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/proxy/connpool"
)

// TestLeavingAfterAMiss: the wait reveals something only if another password would have bypassed it.
func TestLeavingAfterAMiss(t *testing.T) {
	other := password("other")
	for name, c := range map[string]struct {
		trust   time.Duration
		account string
		login   connpool.Login
		want    bool
	}{
		"another password is trusted": {time.Hour, "ann", other, true},
		"no password is trusted":      {0, "ann", other, false},
		"the same password":           {0, "ann", secret, false},
		"an account without clients":  {time.Hour, "bob", other, false},
		"a verified password":         {time.Hour, "ann", connpool.Login{Auth: other.Auth, Verified: true}, false},
	} {
		slow := func(o *connpool.Options) {
			o.LoginInterval = 2 * admission.DepartureGrace
			o.LoginBurst = 1
			o.Trust = c.trust
		}
		bubble(t, slow, func(t *testing.T, _ *backend, s *connpool.Server) {
			logInAs(t, s, "ann", secret)
			_, err := s.Login(admission.WithClient(t.Context(), func() bool { return true }), c.account, c.login)
			missed := errors.Is(err, admission.ErrLeftAfterMiss)
			if !errors.Is(err, admission.ErrLeft) || missed != c.want {
				t.Errorf("%s: %v; after a miss: %v", name, err, missed)
			}
		})
	}
}
