package connpool_test

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
)

// TestRefusedLoginDelaysOnlyDials: anybody can cause a refused login, so it must not slow down the
// user's open connections. Further logins do wait.
func TestRefusedLoginDelaysOnlyDials(t *testing.T) {
	for _, refusal := range []string{
		"NO [UNAVAILABLE] Temporary authentication failure.",
		"NO [AUTHENTICATIONFAILED] Login rate limit exceeded",
		"NO Request is throttled. Suggested Backoff Time: 299961 milliseconds",
	} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			c := logIn(t, s, secret)
			f.set(func() { f.refusal = refusal })
			const attempts = 7
			began := time.Now()
			for range attempts {
				if _, err := s.Login(t.Context(), "ada", password("wrong")); err == nil {
					t.Fatal("a wrong password is accepted")
				}
			}
			if _, logins := f.count(); logins > attempts && time.Since(began) < time.Second {
				t.Errorf("%s: all logins were sent within %v, want a back-off", refusal, time.Since(began))
			}

			began = time.Now()
			c.mustRun()
			if took := time.Since(began); took != 0 {
				t.Errorf("%s: a command on the open connection waits for %v, want no delay", refusal, took)
			}
		})
	}
}
