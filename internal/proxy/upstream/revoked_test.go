package upstream

import (
	"strings"
	"testing"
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

// TestWaitingWithAnOldPassword checks sessions whose last watching connection ends after the server
// has begun to refuse the user's credentials. Sessions on this node must end, so that clients log
// in again. Sessions on other nodes go on. If the server refuses only the master user, all
// sessions go on, since a new login would not help.
func TestWaitingWithAnOldPassword(t *testing.T) {
	for name, c := range map[string]struct {
		answer string
		master *Master
		want   int // number of events
	}{
		"expired":          {"$ NO [AUTHENTICATIONFAILED] expired\n", nil, 1},
		"without a reason": {"$ NO AUTHENTICATE failed.\n", nil, 1},
		"master":           {"$ NO [AUTHENTICATIONFAILED] no\n", &Master{User: "root", Password: "toor", Separator: "*"}, 0},
		"unavailable":      {"$ NO [UNAVAILABLE] later\n", nil, 0},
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
				var told []mailbox.Event
				s.o.Here = func(events []mailbox.Event) { told = append(told, events...) }
				s.login()
				box := s.lookup("INBOX").ID
				defer s.Watch(box)()
				pass(time.Minute)
				st.set(func() {
					refuse = true
					for _, nc := range st.conns {
						nc.HangUp()
					}
				})
				pass(10 * time.Minute)
				if len(told) != c.want || c.want > 0 && (told[0].Mailbox != box || told[0].Kind != mailbox.EventUIDValidityChanged) {
					t.Errorf("events on this node: %+v", told)
				}
				same(t, "published", s.published(), []string(nil))
				st.set(func() { refuse = false })
				s.login()
				s.lookup("INBOX")
				pass(time.Minute)
				same(t, "followed again", s.Stats()[0].Watching, 1)
			})
		})
	}
}
