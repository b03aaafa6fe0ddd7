package lmtp

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestUnfinishedMail: the server may still store the mail of each recipient for whom this node has given up.
func TestUnfinishedMail(t *testing.T) {
	for name, tt := range map[string]struct {
		replies []string
		end     func(server net.Conn, lost chan struct{})
		want    string
	}{
		"two replies":          {replies: []string{"354 DATA", "250 saved\r\n451 4.2.0 error"}},
		"no reply":             {replies: []string{"354 DATA"}, want: "alice carol"},
		"one reply":            {replies: []string{"354 DATA", "250 saved"}, want: "carol"},
		"the mail is not sent": {},
		"the route is lost":    {[]string{"354 DATA"}, func(_ net.Conn, lost chan struct{}) { close(lost) }, "alice carol"},
		"the server crashes":   {[]string{"354 DATA"}, func(server net.Conn, _ chan struct{}) { server.Close() }, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			unfinished := map[string]bool{}
			lost := make(chan struct{})
			near, far := net.Pipe()
			go replyAndFallSilent(far, append([]string{"220 x", "250 LHLO", "250 MAIL", "250 RCPT", "250 RCPT"}, tt.replies...))
			s := newPipedSession(t, withRoute(func(user string, r *Route) {
				user, _, _ = strings.Cut(user, "@")
				r.Lost = lost
				r.Dial = func(context.Context) (net.Conn, string, error) { return near, "", nil }
				r.Sent = func() func(bool) {
					unfinished[user] = true
					return func(abandoned bool) {
						if !abandoned {
							delete(unfinished, user)
						}
					}
				}
			}))
			defer s.conn.Close()
			s.say("RCPT TO:<alice>", "250 ")
			s.say("RCPT TO:<carol>", "250 ")
			s.say("DATA", "354 ")
			s.send("text\r\n.\r\n")
			synctest.Wait()
			if tt.end != nil {
				tt.end(far, lost)
			}
			s.expect("")
			s.expect("")
			if got := strings.Join(slices.Sorted(maps.Keys(unfinished)), " "); got != tt.want {
				t.Errorf("%s: got %q, want %q", name, got, tt.want)
			}
		})
	}
}

// TestHangingServerHoldsNoOtherServersUser: one mail has recipients on two servers.
func TestHangingServerHoldsNoOtherServersUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var released atomic.Bool
		s := newPipedSession(t, withRoute(func(name string, r *Route) {
			if !strings.HasPrefix(name, "carol") {
				return
			}
			r.Address = "working"
			r.Done = func() { released.Store(true) }
			r.Dial = func(context.Context) (net.Conn, string, error) {
				near, far := net.Pipe()
				go replyAndFallSilent(far, []string{"220 x", "250 LHLO", "250 MAIL", "250 RCPT", "354 DATA", "250 saved", "221 bye"})
				return near, "", nil
			}
		}, "250 RCPT", "354 DATA"))
		defer s.conn.Close()
		s.say("RCPT TO:<alice>", "250 ")
		s.say("RCPT TO:<carol>", "250 ")
		s.say("DATA", "354 ")
		s.send("text\r\n.\r\n")
		time.Sleep(2 * time.Second)
		if !released.Load() {
			t.Error("carol is still held")
		}
		s.expect("451 ")
		s.expect("250 ")
	})
}
