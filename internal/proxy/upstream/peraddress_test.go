package upstream

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestFewPerAddress logs in more users than the server allows connections from one address. All
// must be able to watch and read. The server must not count as down, and the log must say why more
// mailboxes are polled.
func TestFewPerAddress(t *testing.T) {
	const allowed, users = 4, 7
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		log := &logLines{times: map[string]int{}}
		st := newLoginServer(t, "", nil)
		st.most = allowed
		s := &testStore{T: t}
		s.Store, s.bus = openWithBus(t, StoreOptions{Servers: []ServerOptions{options(st.o.Dialer)}, Log: zerolog.New(log)})
		defer s.Close()
		var logins []auth.Login
		for i := range users {
			name := fmt.Sprint("user", i)
			u, err := s.LogInAs(s.Context(), name, "secret")
			s.must(err)
			logins = append(logins, u)
			s.use(u)
			s.Cleanup(s.Watch(s.lookup("INBOX").ID))
			synctest.Sleep(time.Second)
		}
		for range 20 {
			for _, u := range logins {
				s.use(u)
				s.lookup("INBOX")
				synctest.Wait() // a watcher that has lost its connection must not race with the next user
			}
			synctest.Sleep(time.Minute)
		}
		if open, _ := st.count(); open > allowed {
			t.Errorf("%d connections", open)
		}
		same(t, "down", s.Stats()[0].Down, false)
		if log.count("backend limits the connections from this node's address: users share them, and more mailboxes are polled") != 1 || log.count("backend cannot be reached") != 0 {
			t.Errorf("log: %v", log.times)
		}
	})
}
