package upstream

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestStats checks that events are counted for the right server.
func TestStats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		st := newLoginServer(t, "", func(command string) string {
			if command == `LOGIN "ada" "wrong"` {
				return "$ NO [AUTHENTICATIONFAILED] no\n"
			}
			return ""
		})
		a, b := options(st.o.Dialer), options(st.o.Dialer)
		a.Name, a.Serves, b.Name = "a", func(name string) bool { return name == "ada" }, "b"
		s := Open(StoreOptions{Log: zerolog.Nop(), Servers: []ServerOptions{a, b}})
		defer s.Close()
		show := func(password string) error {
			_, err := s.LogInAs(t.Context(), "ada", password)
			return err
		}
		expect := func(when string, want mailstore.UpstreamStats) {
			t.Helper()
			want.Name = "a"
			list := s.Stats()
			if list[0] != want || list[1] != (mailstore.UpstreamStats{Name: "b"}) {
				t.Errorf("%s: %+v\nwant %+v", when, list, want)
			}
		}
		if err := show("wrong"); err == nil {
			t.Error("a wrong password was accepted")
		}
		expect("refused", mailstore.UpstreamStats{Refused: 1})
		for range 2 {
			if err := show("secret"); err != nil {
				t.Fatal(err)
			}
		}
		expect("two logins", mailstore.UpstreamStats{Refused: 1, Users: 1, Idle: 1, Opened: 1, Trusted: 1})

		st.set(func() {
			st.down = true
			for _, nc := range st.conns {
				nc.HangUp()
			}
		})
		time.Sleep(time.Hour)
		failLogin := func() {
			if err := show("secret"); err == nil {
				t.Error("logged in to a server that is down")
			}
		}
		failLogin()
		var together sync.WaitGroup // only one of them tries the server
		together.Go(failLogin)
		together.Go(failLogin)
		together.Wait()
		expect("down", mailstore.UpstreamStats{Down: true, Refused: 1, Users: 1, Opened: 1, Trusted: 1, Failed: 2, Turned: 1, Broken: 1})
	})
}
