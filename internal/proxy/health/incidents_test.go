package health

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func expectIncident(t *testing.T, s *Server, kind Incident, want bool) {
	t.Helper()
	if _, got := s.Symptoms().Incidents[kind]; got != want {
		t.Errorf("%s has the problem %q: got %t, want %t", s.Address(), kind, got, want)
	}
}

// TestIncidents: those of all nodes count together, until a success on the same server or their expiry.
func TestIncidents(t *testing.T) {
	for kind, rule := range incidentRules {
		withPool(t, func(t *testing.T, a, b *Server) {
			elsewhere := new(Monitor).Pin("pool", "a")
			reportAll := func() {
				synctest.Sleep(time.Second)
				for i := range rule.minAccounts - 1 {
					a.Report(kind, fmt.Sprint("user", i), failed.Err)
				}
				expectIncident(t, a, kind, false)
				elsewhere.Report(kind, "ada", failed.Err)
				for _, q := range a.monitor.Questions(time.Now()) {
					a.monitor.Learn(q, time.Now(), elsewhere.monitor.Answer(q))
				}
			}
			reportAll()
			synctest.Sleep(forgetAfter - time.Second)
			b.Performed(Commands, rule.endedBy, "bob", OK)
			expectIncident(t, a, kind, true)
			synctest.Sleep(time.Second)
			expectIncident(t, a, kind, false)

			reportAll()
			a.Performed(Commands, rule.endedBy, "bob", OK)
			expectIncident(t, a, kind, false)
		})
	}
}

func TestReplacedInboxes(t *testing.T) {
	withPool(t, func(t *testing.T, a, b *Server) {
		open := func(s *Server, validity uint32, want bool) {
			t.Helper()
			synctest.Sleep(time.Second)
			for _, account := range []string{"ada", "bob", "cat"} {
				s.OpenedInbox(account, validity)
			}
			serve(s, IMAP, ok, "ada")
			serve(s, LMTP, ok, "ada")
			expectIncident(t, s, InboxReplaced, want)
		}
		open(b, 100, false)
		open(a, 100, false)
		open(a, 200, true)  // the mount is gone
		open(b, 100, false) // the users have failed over
		open(a, 200, true)
		open(a, 100, false)                                   // the mount is back
		open(a.monitor.Server("pool", "outside"), 300, false) // a migration
	})
}

// TestLowerValidity: a lower UIDVALIDITY means a new INBOX only if the old value was no time of creation.
func TestLowerValidity(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		before, after time.Duration // from now
		replaced      bool
	}{
		"created in bulk":                     {before: time.Minute, replaced: true},
		"imported":                            {before: 50 * year, replaced: true},
		"node started during the outage":      {before: -time.Minute, after: -time.Hour},
		"likewise, with a fast backend clock": {before: time.Minute, after: -year},
	} {
		t.Run(name, func(t *testing.T) {
			withPool(t, func(t *testing.T, a, _ *Server) {
				now := time.Now()
				open := func(offset time.Duration, want bool) {
					t.Helper()
					synctest.Sleep(time.Second)
					for _, account := range []string{"ada", "bob", "cat"} {
						a.OpenedInbox(account, uint32(now.Add(offset).Unix()))
					}
					expectIncident(t, a, InboxReplaced, want)
				}
				open(c.before, false)
				open(c.after, c.replaced)
				open(c.before, !c.replaced)
			})
		})
	}
}

// TestReplacedInboxesThroughAnotherNode: only the node that is asked knows the old mailboxes.
func TestReplacedInboxesThroughAnotherNode(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		elsewhere := new(Monitor).Pin("pool", "a")
		for _, account := range []string{"ada", "bob", "cat"} {
			elsewhere.OpenedInbox(account, 100)
			a.OpenedInbox(account, uint32(time.Now().Unix()))
		}
		expectIncident(t, a, InboxReplaced, false)
		for _, q := range a.monitor.Questions(time.Now()) {
			a.monitor.Learn(q, time.Now(), elsewhere.monitor.Answer(q))
		}
		expectIncident(t, a, InboxReplaced, true)
	})
}

// TestInboxesOnTwoNodes: neither a RENAME nor the order in which nodes learn of a change misleads them.
func TestInboxesOnTwoNodes(t *testing.T) {
	for steps, want := range map[string]bool{
		"p opens, p renames, p opens":                              false,
		"p renames, p opens, q opens, loss, p opens, q opens":      true,
		"q opens, p renames, p asks, q opens":                      false,
		"q opens, p renames, q opens, p asks":                      false,
		"q opens, p renames, q asks, p opens":                      false,
		"q opens, p renames, p opens, p asks, q opens":             false,
		"p opens, q opens, loss, p opens, q opens, p asks, q asks": true,
		"p opens, loss, q opens, q asks, return, p opens, q asks":  false,
	} {
		t.Run(steps, func(t *testing.T) {
			withPool(t, func(t *testing.T, p, _ *Server) {
				q := new(Monitor).Pin("pool", "a")
				playInboxSteps(t, p, q, steps)
				for _, s := range []*Server{p, q} {
					expectIncident(t, s, InboxReplaced, want)
					if failures := s.OwnFailures(); !want && len(failures) > 0 {
						t.Errorf("users would fail over: %v", failures)
					}
				}
			})
		})
	}
}

// playInboxSteps lets three accounts use one server through two nodes.
func playInboxSteps(t *testing.T, p, q *Server, steps string) {
	accounts := []string{"ada", "bob", "cat"}
	validity := uint32(time.Now().Unix())
	for step := range strings.SplitSeq(steps, ", ") {
		synctest.Sleep(100 * time.Millisecond)
		node, other := p, q
		if strings.HasPrefix(step, "q ") {
			node, other = q, p
		}
		switch step {
		case "loss":
			validity++
		case "return":
			validity--
		case "p opens", "q opens":
			for _, account := range accounts {
				node.OpenedInbox(account, validity)
			}
		case "p renames":
			validity++
			for _, account := range accounts {
				node.RenamedInbox(account)
			}
		case "p asks", "q asks":
			for _, question := range node.monitor.Questions(time.Now()) {
				node.monitor.Learn(question, time.Now(), other.monitor.Answer(question))
			}
		default:
			t.Fatalf("unknown step %q", step)
		}
	}
}
