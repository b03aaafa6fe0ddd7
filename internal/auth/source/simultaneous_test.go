package source

import (
	"bytes"
	"errors"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
)

// TestSimultaneousLoginsGetTheirOwnVerdicts: only equal credentials share a question to the source.
func TestSimultaneousLoginsGetTheirOwnVerdicts(t *testing.T) {
	const ann, bob = "ann@example.org", "bob@example.org"
	type login struct {
		user, password string
		want           error
	}
	logins := []login{{ann, "secret", nil}, {ann, "guess", auth.ErrCredentials}, {bob, "secret", nil}}
	for _, first := range logins {
		synctest.Test(t, func(t *testing.T) {
			s, backend, _, _ := newTestSet(t, new(bytes.Buffer))
			backend.users = map[string]string{ann: ann, bob: bob}
			backend.wait = time.Second
			var clients sync.WaitGroup
			defer clients.Wait()
			for _, l := range append([]login{first}, logins...) {
				clients.Go(func() {
					u, err := s.Verify(t.Context(), netip.Addr{}, l.user, l.password)
					if !errors.Is(err, l.want) || err == nil && u.Name != l.user {
						t.Errorf("%v during %v: user %q, error %v", l, first, u.Name, err)
					}
				})
				synctest.Wait()
			}
		})
	}
}
