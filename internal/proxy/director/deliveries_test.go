package director

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// loseMount reports enough replaced INBOXes for a verdict.
func (d *Director) loseMount(address string) {
	for i := range 3 {
		account := fmt.Sprint("emptied on ", address, i)
		d.healthOf(address).OpenedInbox(account, 1)
		d.healthOf(address).OpenedInbox(account, 2)
	}
	synctest.Sleep(time.Second)
}

// TestReplacedInboxes: the recipient moves without further proof, but only to a healthier server.
func TestReplacedInboxes(t *testing.T) {
	for others, tt := range map[string]struct {
		change func(d *Director, address string)
		moves  bool
	}{
		"are healthy":           {func(*Director, string) {}, true},
		"have not helped":       {func(d *Director, address string) { d.healthOf(address).FailedOver("ada", "SELECT") }, true},
		"are drained":           {func(d *Director, address string) { d.Decide(d.ctx, State+"pool/"+address, Draining) }, false},
		"have lost their mount": {(*Director).loseMount, false},
	} {
		inBubble(t, 0, func(t *testing.T, n *network) {
			nodes := n.startAll("n1", "n2")
			d := nodes[0]
			d.Decide(t.Context(), Weight+"pool/a", "1000000")
			ada, bob := connect(t, nodes[1], "ada"), connect(t, d, "bob")
			tt.change(d, "b")
			tt.change(d, "c")
			nodes[1].loseMount("a")
			err := d.AdmitRecipient(d.mustHold(t, "ada"))
			synctest.Sleep(time.Second)
			if (err != nil) != tt.moves || mustLeave(ada) != tt.moves || mustLeave(bob) {
				t.Errorf("the others %s: got %v; ada leaves: %t, bob: %t", others, err, mustLeave(ada), mustLeave(bob))
			}
		})
	}
}

// A serverFault is the way in which the server "a" of a deliverySim is broken.
type serverFault string

const (
	returnsErrors serverFault = "errors"
	hangs         serverFault = "hanging mount"
	lacksMount    serverFault = "lost mount"
)

// A deliverySim has an MTA that sends mail to connected users while one server is broken.
type deliverySim struct {
	t     *testing.T
	nodes []*Director
	fault serverFault
}

// send repeats a mail at one node after the other, until it is delivered or ctx ends.
func (s *deliverySim) send(ctx context.Context, name string, node int, retry time.Duration) {
	for ; ctx.Err() == nil; node++ {
		delivered := s.attempt(ctx, s.nodes[node%len(s.nodes)], name)
		if delivered {
			return
		}
		sleep(ctx, retry, nil)
	}
	s.t.Errorf("the mail for %s is not delivered in time", name)
}

func (s *deliverySim) attempt(ctx context.Context, d *Director, name string) (delivered bool) {
	h, err := d.Hold(ctx, "pool", name)
	if err != nil {
		return false
	}
	defer h.Release()
	if err := d.AdmitRecipient(h); err != nil {
		return false
	}
	h.Connected(health.LMTP)
	server := d.healthOf(h.Address())
	switch {
	case h.Address() != "a":
		if d.InUse("pool/a") && slices.ContainsFunc(s.nodes, func(d *Director) bool { return d.healthOf("a").HasAbandoned(name) }) {
			s.t.Errorf("%s has failed over from a mail that may still be stored", name)
		}
		server.Served(health.LMTP, name, resultOK)
		return true
	case s.fault == returnsErrors:
		server.Served(health.LMTP, name, resultFailed)
	case s.fault == lacksMount:
		s.t.Errorf("the mail for %s is on the server's own disk", name)
	case s.fault == hangs:
		answered := server.Waiting(health.LMTP, name, true)
		defer answered()
		defer server.SentMail(name)(true)
		session := beginSession(h, ending.Writing|ending.Delivering)
		defer session.Close()
		for timeout := time.Now().Add(time.Minute); time.Now().Before(timeout) && !session.work.Ended(); {
			sleep(s.t.Context(), time.Second, nil)
		}
	}
	return false
}

func (s *deliverySim) run(r *rand.Rand) {
	const limit = 7 * time.Minute // the users of a hanging server wait for the operator
	anyNode := func() *Director { return s.nodes[r.IntN(len(s.nodes))] }
	anyNode().Decide(s.t.Context(), Weight+"pool/a", "400")
	var clients []*Hold
	for i := range 16 {
		h := connect(s.t, anyNode(), fmt.Sprintf("user%d@domain%d.example", i, i/2))
		h.d.healthOf(h.Address()).Served(health.LMTP, h.u.name, resultOK)
		clients = append(clients, h)
	}
	switch s.fault {
	case returnsErrors:
		anyNode().failFor(health.LMTP, "a")
	case hangs:
		anyNode().failFor(health.Commands, "a")
		operator := time.AfterFunc(5*time.Minute, func() { s.nodes[0].Decide(s.t.Context(), State+"pool/a", Down) })
		defer operator.Stop()
	case lacksMount:
		anyNode().loseMount("a")
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	var queued atomic.Int32
	for _, h := range clients {
		arrival := time.Duration(r.IntN(40)) * time.Second
		retry := time.Duration(5+r.IntN(40)) * time.Second
		node := r.IntN(len(s.nodes))
		queued.Add(1)
		time.AfterFunc(arrival, func() {
			defer queued.Add(-1)
			s.send(ctx, h.u.name, node, retry)
		})
	}
	for queued.Load() > 0 {
		anyNode().healthOf("b").Served(health.LMTP, "another user", resultOK) // the proof that a domain needs
		exchangeEvidence(s.nodes)
		synctest.Sleep(time.Second)
	}
	for _, h := range clients {
		if h.Address() != "a" && mustLeave(h) {
			s.t.Errorf("%s is disconnected from a healthy server", h.u.name)
		}
	}
}

// TestDeliverySimulation is the opposite of TestFailoverSimulation: mail that a healthy server would accept
// is delivered within a bounded time after the verdict.
func TestDeliverySimulation(t *testing.T) {
	seeds := uint64(16)
	if testing.Short() || !testhost.Thorough() {
		seeds = 2
	}
	names := []string{"n1", "n2", "n3"}
	for seed := range cmp.Or(*moreSeeds, seeds) {
		for _, fault := range []serverFault{returnsErrors, hangs, lacksMount} {
			t.Run(fmt.Sprint(fault, ", seed ", seed), func(t *testing.T) {
				inBubble(t, seed, func(t *testing.T, n *network) {
					for _, name := range names {
						n.configure(name, func(s *Settings) { s.Pools[0].ByDomain = seed%2 == 1 })
					}
					s := deliverySim{t: t, nodes: n.startAll(names...), fault: fault}
					s.run(rand.New(rand.NewPCG(seed, 3)))
				})
			})
		}
	}
}
