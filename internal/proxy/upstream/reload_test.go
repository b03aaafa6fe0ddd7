package upstream_test

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// TestNewLimitsKeepClients: new limits and intervals reach the clients that are connected.
func TestNewLimitsKeepClients(t *testing.T) {
	var o upstream.ServerOptions
	configure := func(first *upstream.ServerOptions) {
		first.MaxWatchers = 1
		first.PollMin, first.PollMax = time.Minute, time.Minute
		o = *first
	}
	onSite(t, 1, configure, func(s *site) {
		s.hidden = "NOTIFY"
		direct := s.direct()
		clients := make(map[string]*siteClient)
		for _, name := range []string{"A", "B", "C"} {
			direct.ok("CREATE " + name)
			clients[name] = s.client(0, "secret", "SELECT "+name)
		}
		// reload reports whether mailboxes are polled often afterwards.
		reload := func() bool {
			s.nodes[0].store.SetServers([]upstream.ServerOptions{o})
			elapse(2 * time.Minute)
			s.heard("")
			elapse(10 * time.Second)
			return s.heard("STATUS") >= 10
		}

		if reload() {
			t.Error("the same options have made polls frequent")
		}
		o.PollMin, o.PollMax = time.Second, time.Second
		if !reload() {
			t.Error("a shorter interval has not made polls frequent")
		}
		o.MaxWatchers = 3
		if reload() {
			t.Error("mailboxes are polled, although each may have a connection")
		}
		for name, c := range clients {
			direct.ok(appendTo(name, "new"))
			if answer := c.ok("NOOP", "* 1 EXISTS"); strings.Contains(answer, "BYE") {
				t.Errorf("the client in %s got %q", name, answer)
			}
		}
	})
}
