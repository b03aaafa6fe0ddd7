package upstream_test

import (
	"strings"
	"testing"
	"time"
)

// restartWithout ends all connections. The server then lacks some capabilities.
func (s *site) restartWithout(capabilities string) {
	s.set(func() { s.hidden = capabilities })
	s.kick()
}

// answerNamespace replaces the server's namespaces.
func (s *site) answerNamespace(namespaces string) {
	s.set(func() {
		s.intercept = func(command string) string {
			if command == "NAMESPACE" {
				return "* NAMESPACE " + namespaces + "\r\n$ OK done"
			}
			return ""
		}
	})
}

func offers(c *siteClient, capability string) bool {
	return strings.Contains(c.ok("CAPABILITY"), " "+capability)
}

func TestRestartWithOtherCapabilities(t *testing.T) {
	for name, tt := range map[string]struct {
		lackedBefore, lacksAfter string
		ends                     bool
	}{
		"none":                  {},
		"REPLACE":               {lacksAfter: "REPLACE", ends: true},
		"QRESYNC":               {lacksAfter: "QRESYNC", ends: true},
		"OBJECTID":              {lacksAfter: "OBJECTID", ends: true},
		"one that is passed on": {lacksAfter: "LIST-METADATA", ends: true},
		"emulated ones":         {lacksAfter: "THREAD=REFERENCES NOTIFY"},
		"one that is not used":  {lacksAfter: "CATENATE"},
		"gained REPLACE":        {lackedBefore: "REPLACE"},
		"gained QRESYNC":        {lackedBefore: "QRESYNC"},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 1, nil, func(s *site) {
				s.hidden = tt.lackedBefore
				c := s.client(0, "secret", "SELECT INBOX")
				thunderbird := s.client(0, "secret", `ID ("name" "Thunderbird")`)
				elapse(2 * time.Second)
				s.restartWithout(tt.lacksAfter)
				elapse(5 * time.Second)

				if !tt.ends {
					s.direct().ok(appendTo("INBOX", "new"))
					c.ok("NOOP", "* 1 EXISTS")
					thunderbird.ok("NOOP")
					return
				}
				if text := c.received(); !strings.Contains(text, "* BYE [UNAVAILABLE]") || !c.Closed() {
					t.Errorf("the client has got %q, want BYE", text)
				}
				if text := thunderbird.received(); strings.Contains(text, "BYE") || !thunderbird.Closed() {
					t.Errorf("Thunderbird has got %q, want an end without BYE", text)
				}
				if offers(s.client(0, "secret", "SELECT INBOX"), tt.lacksAfter) {
					t.Error("a new login is offered the capability")
				}
			})
		})
	}
}

func TestRestartWithOtherNamespaces(t *testing.T) {
	for namespaces, ends := range map[string]bool{
		`(("" ".")) NIL NIL`:               true,
		`(("INBOX/" "/")) NIL NIL`:         true,
		`(("" "/")("Old/" "/")) NIL NIL`:   true,
		`(("" "/")) NIL (("Public/" "/"))`: false,
		`NIL NIL NIL`:                      false, // LIST gives the same delimiter
	} {
		onSite(t, 1, nil, func(s *site) {
			c := s.client(0, "secret", "SELECT INBOX")
			s.answerNamespace(namespaces)
			s.kick()
			elapse(5 * time.Second)
			if text := c.received(); c.Closed() != ends {
				t.Errorf("%s: the client has got %q, want an end: %t", namespaces, text, ends)
			}
		})
	}
}

// TestFirstUseAfterRestart: the pool has not replaced the connections yet.
func TestFirstUseAfterRestart(t *testing.T) {
	for name, use := range map[string]func(*site, *siteClient){
		"command": func(s *site, c *siteClient) {
			c.ends("REPLACE 1 INBOX {5+}\r\ndraft")
			if s.heard("UID REPLACE") > 0 {
				s.Error("the server has got the command")
			}
		},
		"login": func(s *site, c *siteClient) {
			next := s.client(0, "secret", "SELECT INBOX")
			elapse(time.Minute)
			if offers(next, "REPLACE") || !c.Closed() {
				s.Error("a client still has the old capabilities")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 1, nil, func(s *site) {
				s.direct().ok(appendTo("INBOX", "draft"))
				c := s.client(0, "secret", "SELECT INBOX")
				s.set(func() { s.down = true })
				s.restartWithout("REPLACE")
				elapse(time.Minute) // the pauses between the attempts grow
				s.set(func() { s.down = false })
				use(s, c)
			})
		})
	}
}

func TestLostMoveIsEmulated(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.hidden = "IMAP4rev2" // which implies MOVE
		s.direct().ok(appendTo("INBOX", "old"))
		c := s.client(0, "secret", "CREATE Other", "SELECT INBOX")
		s.restartWithout("IMAP4rev2 MOVE")
		elapse(5 * time.Second)
		c.ok("MOVE 1 Other", "* 1 EXPUNGE")
		if s.heard("UID MOVE") > 0 {
			t.Error("the server has got a command that it lacks")
		}
	})
}

// TestOtherServerBesideOpenConnection: several servers may share an address. The clients end only with the
// last connection to the one that they know.
func TestOtherServerBesideOpenConnection(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		first := s.client(0, "secret", "CREATE Other", "SELECT INBOX")
		s.set(func() { s.hidden = "REPLACE" })
		second := s.client(0, "secret", "SELECT Other")
		elapse(time.Minute)
		first.ok("NOOP")
		second.ok("NOOP")
	})
}

// TestReplacedServerWithoutReset: the old connection only hangs, and ends after its successor's login.
func TestReplacedServerWithoutReset(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		c := s.client(0, "secret", "SELECT INBOX")
		elapse(2 * time.Second)
		s.suspendConnections()
		s.set(func() { s.hidden = "REPLACE" })
		s.nodes[0].store.Hint("ada")
		elapse(time.Minute)
		if text := c.received(); !c.Closed() {
			t.Errorf("the client stays after %q", text)
		}
	})
}
