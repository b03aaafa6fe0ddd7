package connpool_test

import (
	"testing"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestMalformedCommand: it runs once, and costs its connection only if the server then discards a line.
func TestMalformedCommand(t *testing.T) {
	for _, row := range []struct {
		greeting, command string
		times, logins     int
	}{
		{"hi", "XSKIP", 1, 2},
		{"hi", "XMALFORMED", 1, 1},
		{"Dovecot ready.", "XMALFORMED", 10, 1},
	} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.greeting = row.greeting })
			a := mustLogin(t, s)
			defer a.Release()
			session := connpool.Session{Credential: a.CredentialOf(secret)}
			runs := 0
			for range row.times {
				err := session.Run(t.Context(), connpool.Need{}, func(c *imapclient.Conn) error {
					runs++
					return c.Do(t.Context(), &imapclient.Raw{Command: row.command})
				})
				if err == nil || imapclient.IgnoreRefusal(err) != nil {
					t.Errorf("%+v: got %v, want BAD", row, err)
				}
			}
			err := session.Run(t.Context(), connpool.Need{}, func(c *imapclient.Conn) error {
				return c.Do(t.Context(), &imapclient.Noop{})
			})
			open, logins := f.count()
			if err != nil || runs != row.times || open != 1 || logins != row.logins {
				t.Errorf("%+v: %d runs, %d connections after %d logins, and then %v", row, runs, open, logins, err)
			}
		})
	}
}
