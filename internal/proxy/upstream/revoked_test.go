package upstream

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// another asks for an additional connection.
func (s *testStore) another() error {
	return s.latestSession(s.accountID).Run(s.Context(), connpool.Need{Fresh: true}, func(*imapclient.Conn) error { return nil })
}

// TestTooManyConnections checks that Gmail's refusal of further connections does not count as a
// wrong password.
func TestTooManyConnections(t *testing.T) {
	full := false
	oddServer(t, "", func(command string) string {
		if full && strings.HasPrefix(command, "LOGIN") {
			return "$ NO [ALERT] Too many simultaneous connections. (Failure)\n"
		}
		return ""
	}, func(o *ServerOptions) { o.Trust = 0 }, func(s *testStore, st *scriptedServer) {
		s.login()
		st.set(func() { full = true })
		s.must(s.another()) // on the connection that it has
		_, err := s.LogInAs(s.Context(), "ada", "secret")
		s.kind(err, mailbox.Limit)
		st.set(func() { full = false })
		s.must(s.another())
		s.login()
	})
}

// A recordingHolder is a client that records why its credential has ended.
type recordingHolder struct{ err error }

func (h *recordingHolder) Revoked(why *mailbox.Error) { h.err = why }

// TestWaitingWithAnOldPassword checks sessions whose last watching connection ends after the server
// has begun to refuse the user's credentials. Sessions on this node must end, so that clients log
// in again. Sessions on other nodes go on. If the server refuses only the master user, all
// sessions go on, since a new login would not help.
func TestWaitingWithAnOldPassword(t *testing.T) {
	for name, c := range map[string]struct {
		answer string
		master *Master
		ends   bool
	}{
		"expired":          {"$ NO [AUTHENTICATIONFAILED] expired\n", nil, true},
		"without a reason": {"$ NO AUTHENTICATE failed.\n", nil, true},
		"master":           {"$ NO [AUTHENTICATIONFAILED] no\n", &Master{User: "root", Password: "toor", Separator: "*"}, false},
		"unavailable":      {"$ NO [UNAVAILABLE] later\n", nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			refuse := false
			oddServer(t, "", func(command string) string {
				if refuse && strings.HasPrefix(command, "LOGIN") && (c.master == nil || strings.Contains(command, "root")) {
					return c.answer
				}
				if strings.HasPrefix(command, "EXAMINE") {
					return "* 0 EXISTS\n* OK [UIDVALIDITY 7] valid\n* OK [UIDNEXT 10] next\n$ OK done\n"
				}
				return ""
			}, nil, func(s *testStore, st *scriptedServer) {
				s.master = c.master
				s.login()
				var client recordingHolder
				s.credential.Hold(&client)
				box := s.lookup("INBOX").ID
				defer s.Watch(box)()
				synctest.Sleep(time.Minute)
				st.set(func() {
					refuse = true
					for _, nc := range st.conns {
						nc.HangUp()
					}
				})
				synctest.Sleep(10 * time.Minute)
				same(t, "the client must log in again", client.err != nil, c.ends)
				if c.ends {
					s.kind(client.err, mailbox.NoPerm)
				}
				same(t, "published", s.published(), []string(nil))
				st.set(func() { refuse = false })
				s.login()
				s.lookup("INBOX")
				if c.ends {
					defer s.Watch(box)() // the client selects it again
				}
				synctest.Sleep(time.Minute)
				same(t, "followed again", s.Stats()[0].Watching, 1)
			})
		})
	}
}
