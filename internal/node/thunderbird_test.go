package node

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A thunderbirdEnd is an operation, and the last response that Thunderbird gets.
type thunderbirdEnd struct {
	edits     []edit
	operation func(*endingSite)
	status    string
	reason    frontend.Reason
}

func inBothModes(rows map[string]thunderbirdEnd) map[string]thunderbirdEnd {
	both := map[string]thunderbirdEnd{}
	for name, row := range rows {
		both[name] = row
		row.edits = append([]edit{inRelayMode}, row.edits...)
		both[name+" in relay mode"] = row
	}
	return both
}

func (s *endingSite) logInWith(program string) *endingClient {
	c := s.logIn(config.ProtocolIMAP, "ada")
	c.run(exchange{fmt.Sprintf(`i ID ("name" %q "version" "153.0")`, program), "i OK"})
	return c
}

// expectOnly waits for the end of the connection, before which exactly one response must come.
func (c *endingClient) expectOnly(status string, reason frontend.Reason) {
	c.t.Helper()
	var responses []string
	line, err := c.ReadLine()
	for ; err == nil; line, err = c.ReadLine() {
		if !strings.Contains(line, "Still working") {
			responses = append(responses, line)
		}
	}
	if os.IsTimeout(err) || len(responses) != 1 {
		c.t.Fatalf("got %q and %v, want one response and a closed connection", responses, err)
	}
	if !strings.HasPrefix(responses[0], "* "+status) || !strings.Contains(responses[0], string(reason)) {
		c.t.Errorf("got %q, want %s with %q", responses[0], status, reason)
	}
}

// TestThunderbirdInIdle: only the desktop program gets no BYE, and only at a planned end.
func TestThunderbirdInIdle(t *testing.T) {
	t.Parallel()
	migrate := func(s *endingSite) {
		s.addMigrant(migrant)
		s.must(s.mustReserve(migrant, placement.LocalName).step(migrationplan.Pause, testTimeout))
	}
	rebalance := func(s *endingSite) {
		for range 2 {
			testwait.Until(s.t, "a client is silent enough", func() bool { return s.connections.Release(s.t.Context(), "", 1) > 0 })
		}
	}
	runAtOnce(t, inBothModes(map[string]thunderbirdEnd{
		"reload":            {nil, reloading(otherLogin), "OK", frontend.Moved},
		"upstream drain":    {[]edit{inPool}, markingServer(director.Draining), "OK", frontend.Moved},
		"upstream move":     {nil, moveToOther, "OK", frontend.Moved},
		"migration":         {[]edit{withStore}, migrate, "OK", frontend.Moved},
		"cluster drain":     {nil, beginNodeDrain, "OK", frontend.Drained},
		"cluster rebalance": {nil, rebalance, "OK", frontend.Rebalanced},
		"shutdown":          {nil, beginShutdown, "OK", frontend.Shutdown},
		"upstream down":     {[]edit{inPool}, markingServer(director.Down), "BYE", frontend.Moved},
		"kick":              {nil, kickAda, "BYE", frontend.Kicked},
	}), func(t *testing.T, test thunderbirdEnd) {
		s := runEndingSite(t, test.edits...)
		desktop := s.logInWith("Thunderbird")
		android := s.logInWith("Thunderbird for Android")
		desktop.run(exchange{"w IDLE", "+"})
		android.run(exchange{"w IDLE", "+"})
		test.operation(s)
		desktop.expectOnly(test.status, test.reason)
		android.expectOnly("BYE", test.reason)
	})
}

// TestThunderbirdWithUnansweredUpload: without BYE, Thunderbird would store the mail a second time.
func TestThunderbirdWithUnansweredUpload(t *testing.T) {
	t.Parallel()
	withTimeout := withKey(`server.shutdown_timeout = "1s"`)
	runAtOnce(t, inBothModes(map[string]thunderbirdEnd{
		"reload":           {[]edit{withShortGrace}, reloading(otherIMAP), "BYE", frontend.Moved},
		"shutdown":         {[]edit{withShortGrace}, beginShutdown, "BYE", frontend.Shutdown},
		"shutdown_timeout": {[]edit{withTimeout}, beginShutdown, "BYE", frontend.Shutdown},
		"kick":             {nil, kickAda, "BYE", frontend.Kicked},
	}), func(t *testing.T, test thunderbirdEnd) {
		s := runEndingSite(t, test.edits...)
		c := s.logInWith("Thunderbird")
		s.must(c.WriteLine("w APPEND " + slowWrite + " {4+}\r\nmail"))
		testwait.Until(t, "the backend has the write", func() bool { return s.writes.Load() > 0 })
		test.operation(s)
		c.expectOnly(test.status, test.reason)
	})
}
