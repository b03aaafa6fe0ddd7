package status

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// A busyNode has the stages and the status of one node in TestHalfAnHourOfNormalTraffic.
type busyNode struct {
	stages  clientstage.Recorder
	monitor Monitor
}

func (n *busyNode) record(a clientstage.Attempt, at clientstage.Stage, took time.Duration, outcome clientstage.Outcome) {
	result := clientstage.Result{Outcome: outcome, User: a.User}
	a.Stage = at
	if at == clientstage.Accept || at == clientstage.TLS {
		a.User = ""
	}
	n.stages.Record(a, took, result)
}

// TestHalfAnHourOfNormalTraffic: users make mistakes, guessers and scanners come from many addresses,
// and the nodes are restarted in turn. Nothing raises an alert, but an outage afterwards does.
func TestHalfAnHourOfNormalTraffic(t *testing.T) {
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			nodes := []*busyNode{{}, {}, {}}
			const restartAt, restartGap = 15 * 60, 60
			for second := range 30 * 60 {
				if turn := (second - restartAt) / restartGap; second >= restartAt && second%restartGap == 0 && turn < len(nodes) {
					nodes[turn] = new(busyNode)
				}
				visit(nodes[random.IntN(len(nodes))], random, clientstage.OK)
				attack(nodes[random.IntN(len(nodes))], random)
				time.Sleep(time.Second)
				if second%10 == 0 {
					if alerts := alertsOf(nodes); alerts != nil {
						t.Fatalf("seed %d, second %d: %+v", seed, second, alerts)
					}
				}
			}
			for range 60 {
				visit(nodes[random.IntN(len(nodes))], random, clientstage.Refused)
				time.Sleep(time.Second)
			}
			alerts := alertsOf(nodes)
			if len(alerts) == 0 || alerts[0].Subject != "imap login" {
				t.Errorf("seed %d, all passwords are refused: %+v", seed, alerts)
			}
		})
	}
}

const siteUsers = 40

// visit records the session of a user, whose login with the right password has this outcome.
func visit(n *busyNode, random *rand.Rand, login clientstage.Outcome) {
	i := random.IntN(siteUsers)
	a := clientstage.Attempt{Protocol: "imap", Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), User: fmt.Sprint("user", i), Password: "right"}
	rarely := func() bool { return random.IntN(50) == 0 }
	n.record(a, clientstage.Accept, 0, clientstage.OK)
	if rarely() {
		n.record(a, clientstage.TLS, time.Minute, clientstage.Refused)
		return
	}
	n.record(a, clientstage.TLS, 0, clientstage.OK)
	if i == 0 || rarely() { // a forgotten device, or a typo
		a.Password = "wrong"
		login = clientstage.Refused
	}
	n.record(a, clientstage.Login, 0, login)
	if login != clientstage.OK {
		return
	}
	for _, a.Operation = range []string{"SELECT", "FETCH", "APPEND"} {
		switch {
		case i == 1: // a broken mailbox
			n.record(a, clientstage.Command, 0, clientstage.Failed)
		case rarely():
			n.record(a, clientstage.Command, 0, clientstage.Refused)
		default:
			n.record(a, clientstage.Command, 0, clientstage.OK)
		}
	}
}

// attack records a guesser who knows the names of users, or a scanner.
func attack(n *busyNode, random *rand.Rand) {
	a := clientstage.Attempt{
		Protocol: []string{"imap", "pop3", "submission"}[random.IntN(3)],
		Address:  netip.AddrFrom4([4]byte{192, 0, 2, byte(random.IntN(200))}),
	}
	n.record(a, clientstage.Accept, 0, clientstage.OK)
	if random.IntN(2) == 0 {
		n.record(a, clientstage.TLS, 0, clientstage.Refused)
		return
	}
	a.User = fmt.Sprint("user", random.IntN(2*siteUsers))
	a.Password = fmt.Sprint("guess", random.Int())
	if a.Protocol != "submission" { // there, the wrong passwords have come through other nodes
		n.record(a, clientstage.Login, 5*time.Second, clientstage.Refused)
	}
	n.record(a, clientstage.Login, 10*time.Second, clientstage.Failed)
}

// alertsOf returns the problems that the packaged alerts select, without their delays.
func alertsOf(nodes []*busyNode) (list []Problem) {
	for _, n := range nodes {
		for _, p := range n.monitor.Update(&Facts{Time: time.Now(), Symptoms: n.stages.Symptoms()}).Problems {
			if p.Severity != Note && !p.Isolated {
				list = append(list, p)
			}
		}
	}
	return list
}
