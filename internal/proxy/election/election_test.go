package election

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// moment is enough for a few round trips.
const moment = 20 * time.Millisecond

// elapse lets fake time pass.
func elapse(d time.Duration) { time.Sleep(d) }

// withHome returns a mailbox whose home is n.
func withHome(n *node) mailbox.ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		box := mailbox.NewID()
		if n.homeOf(box) == n.name {
			return box
		}
	}
}

// watchInTurn makes the first node the leader, and the others standbys.
func watchInTurn(box mailbox.ID, nodes ...*node) {
	for _, n := range nodes {
		n.Watch(box, 0)
		elapse(moment)
	}
}

// wantPublishers checks who publishes a change within a time.
func wantPublishers(t *testing.T, w *network, change mailbox.ModSeq, within time.Duration, want ...string) {
	t.Helper()
	elapse(within)
	if got := w.publishers(change); !slices.Equal(got, want) {
		t.Errorf("change %d was published by %v, want %v", change, got, want)
	}
}

// A scene has a mailbox with its home, its leader and a standby.
type scene struct {
	*network
	box                   mailbox.ID
	home, leader, standby *node
	other                 *node // has nothing to do with the mailbox
}

func inScene(t *testing.T, f func(*testing.T, scene)) {
	synctest.Test(t, func(t *testing.T) {
		w, nodes := newNetwork(t, 1, 4)
		s := scene{network: w, box: withHome(nodes[0]), home: nodes[0], leader: nodes[1], standby: nodes[2], other: nodes[3]}
		watchInTurn(s.box, s.leader, s.standby)
		f(t, s)
	})
}

func TestFirstClaimWins(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		if !s.leader.Leads(s.box) || s.standby.Leads(s.box) || s.home.Leads(s.box) {
			t.Error("the first node is not the only leader")
		}
		s.other.Watch(s.box, 0) // it finds the change before its claim is decided
		wantPublishers(t, s.network, s.change(s.box, s.other, s.standby, s.leader), moment, s.leader.name)
	})
}

func TestRequestsAreFew(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		if n := s.countRequests(func() {}); n != 0 {
			t.Errorf("%d requests without a change", n)
		}
		if n := s.countRequests(func() { s.change(s.box, s.leader, s.standby) }); n != 1 {
			t.Errorf("%d requests for a change", n)
		}
		if len(s.other.leaders)+len(s.other.candidacies) > 0 {
			t.Error("an uninvolved node knows the mailbox")
		}
	})
}

func TestLeaderResigns(t *testing.T) {
	for name, resign := range map[string]func(scene){
		"unwatch":  func(s scene) { s.leader.Unwatch(s.box) },
		"not able": func(s scene) { s.leader.SetAble(s.box, false) },
		"killed":   func(s scene) { s.kill(s.leader) },
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(t *testing.T, s scene) {
				resign(s)
				elapse(moment)
				if !s.standby.Leads(s.box) {
					t.Error("the standby has not taken over")
				}
				wantPublishers(t, s.network, s.change(s.box, s.standby), 0, s.standby.name)
			})
		})
	}
}

// A leader may resign after its confirmation, before the backend has told it of the new message.
func TestConfirmedMessageIsNotLost(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		added := func(uid imap.UID) mailbox.Event {
			return mailbox.ChangeEvent(&mailbox.Change{Mailbox: s.box, ModSeq: mailbox.ModSeq(uid), Added: imap.UIDSetNum(uid)})
		}
		s.standby.Observe(added(1)) // before the standby has found it
		for uid := imap.UID(1); uid <= 3; uid++ {
			s.standby.Submit(added(uid))
		}
		elapse(moment)
		s.standby.Observe(added(2))
		s.leader.Unwatch(s.box)
		wantPublishers(t, s.network, 3, moment, s.standby.name)
		wantPublishers(t, s.network, 2, 0)
		wantPublishers(t, s.network, 1, 0)
	})
}

// A leader that is cut off from the backend confirms changes until its connection times out.
func TestLeaderDoesNotPublish(t *testing.T) {
	const line = 7
	for name, c := range map[string]mailbox.Change{
		"new message": {Line: 1, Added: imap.UIDSetNum(9)},
		"flags":       {Line: line},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(t *testing.T, s scene) {
				box := withHome(s.home)
				for _, n := range []*node{s.leader, s.standby} {
					n.Watch(box, line)
					elapse(moment)
				}
				c.Mailbox, c.Prev, c.ModSeq = box, 1, 2
				event := mailbox.ChangeEvent(&c)
				s.standby.Submit(event)
				wantPublishers(t, s.network, 2, takeover-moment)
				wantPublishers(t, s.network, 2, 3*moment, s.standby.name)

				s.leader.Observe(event)
				if s.leader.Submit(event) { // it reaches the backend again
					t.Error("the replaced leader repeats the change")
				}
				wantPublishers(t, s.network, 2, time.Minute, s.standby.name)
			})
		})
	}
}

// A leader whose watcher recovers finds the changes that a successor has published meanwhile. It may
// submit them before or after it reports the recovery.
func TestRecoveredLeaderRepeatsNothing(t *testing.T) {
	for _, reportsFirst := range []bool{false, true} {
		inScene(t, func(t *testing.T, s scene) {
			s.leader.SetAble(s.box, false)
			elapse(moment)
			change := s.change(s.box, s.standby)
			wantPublishers(t, s.network, change, moment, s.standby.name)
			s.leader.mu.Lock()
			s.leader.candidacies[s.box].role = leader // it has not learnt of its successor
			s.leader.mu.Unlock()

			if reportsFirst {
				s.leader.SetAble(s.box, true)
			}
			if s.leader.Submit(mailbox.ChangeEvent(&mailbox.Change{Mailbox: s.box, ModSeq: change})) {
				t.Error("the recovered leader repeats the change")
			}
			s.leader.SetAble(s.box, true)
			wantPublishers(t, s.network, change, time.Minute, s.standby.name)
		})
	}
}

// A leader that publishes a little later than a standby finds the change stays.
func TestLateLeaderStays(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		for uid := imap.UID(1); uid < 10; uid++ {
			event := mailbox.ChangeEvent(&mailbox.Change{Mailbox: s.box, ModSeq: mailbox.ModSeq(uid), Added: imap.UIDSetNum(uid)})
			s.standby.Submit(event)
			elapse(takeover * 3 / 4)
			s.standby.Observe(event)
		}
		elapse(time.Minute)
		if s.standby.Leads(s.box) {
			t.Error("the standby has taken over")
		}
	})
}

// A node without webhooks leads only others without them, whichever node is the home.
func TestSeparateNodes(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		first, second := s.start(t, "separate1"), s.start(t, "separate2")
		elapse(takeover)
		for _, home := range []*node{first, second, s.leader, s.home} {
			box := withHome(home)
			watchInTurn(box, first, second, s.leader, s.standby)
			change := s.change(box, first, second, s.leader, s.standby)
			wantPublishers(t, s.network, change, moment, first.name, s.leader.name)
		}
	})
}

// The change that reveals a hanging leader must not be lost, and the leader must yield afterwards.
func TestLeaderHangs(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		watchInTurn(s.box, s.other)
		s.locked(func() { s.leader.hangs = true })
		change := s.change(s.box, s.standby, s.other)
		elapse(takeover + moment)
		successor := s.publishers(change)
		if len(successor) != 1 {
			t.Fatalf("published by %v", successor)
		}
		s.locked(func() { s.leader.hangs = false })
		elapse(3 * takeover)
		wantPublishers(t, s.network, s.change(s.box, s.leader, s.standby, s.other), moment, successor...)
	})
}

func TestHomeHangs(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		s.locked(func() { s.home.hangs = true })
		wantPublishers(t, s.network, s.change(s.box, s.leader, s.standby), moment, s.leader.name)

		box := withHome(s.home)
		s.other.Watch(box, 0)
		if !s.other.Leads(box) {
			t.Error("a new mailbox has no leader")
		}
		wantPublishers(t, s.network, s.change(box, s.other), takeover+moment, s.other.name)
	})
}

func TestHomeIsReplaced(t *testing.T) {
	for name, replace := range map[string]func(*testing.T, scene){
		"killed":    func(_ *testing.T, s scene) { s.kill(s.home) },
		"restarted": func(t *testing.T, s scene) { s.start(t, s.home.name) },
		"older":     func(_ *testing.T, s scene) { s.changeMembers(func() { s.home.older = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(t *testing.T, s scene) {
				replace(t, s)
				elapse(takeover)
				watchInTurn(s.box, s.other)
				wantPublishers(t, s.network, s.change(s.box, s.leader, s.standby, s.other), moment, s.leader.name)
			})
		})
	}
}

func TestNobodyIsAble(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		requests := s.countRequests(func() {
			s.standby.SetAble(s.box, false)
			s.leader.SetAble(s.box, false)
		})
		if requests > 10 {
			t.Errorf("%d requests", requests)
		}
		wantPublishers(t, s.network, s.change(s.box, s.standby), moment, s.standby.name)
		s.leader.SetAble(s.box, true)
		s.standby.SetAble(s.box, true)
		elapse(moment)
		wantPublishers(t, s.network, s.change(s.box, s.leader, s.standby), moment, s.leader.name)
	})
}

func TestHeldChangesAreNotLost(t *testing.T) {
	for name, end := range map[string]func(scene){
		"unwatch": func(s scene) {
			s.standby.Unwatch(s.box)
			elapse(takeover + moment)
		},
		"close": func(s scene) { s.standby.Close() },
		"overflow": func(s scene) {
			for range maxHeld {
				s.change(s.box, s.standby)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(t *testing.T, s scene) {
				s.locked(func() { s.leader.hangs = true })
				change := s.change(s.box, s.standby)
				end(s)
				wantPublishers(t, s.network, change, moment, s.standby.name)
			})
		})
	}
}

// A confirmation says nothing about a change that was found after the check was sent.
func TestConfirmationCoversEarlierChanges(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		s.change(s.box, s.leader, s.standby)
		elapse(1500 * time.Microsecond) // the answer is on its way
		s.locked(func() { s.leader.hangs = true })
		wantPublishers(t, s.network, s.change(s.box, s.standby), takeover+moment, s.standby.name)
	})
}

func TestChangeBeforeLeadersWatch(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		box := withHome(s.home)
		s.other.Watch(box, 0)
		change := s.change(box, s.other)
		elapse(time.Microsecond)
		s.home.Watch(box, 0) // its claim arrives first
		wantPublishers(t, s.network, change, moment, s.other.name)
	})
}

func TestOutdatedRequest(t *testing.T) {
	inScene(t, func(t *testing.T, s scene) {
		release := request{instance: s.leader.instance, number: 1, entries: []entry{{op: opRelease, box: s.box}}}
		_, err := s.home.Answer(s.leader.name, release.encode())
		if mailbox.KindOf(err) != mailbox.Unavailable || len(s.home.leaders) != 1 {
			t.Errorf("error %v, leaders %v", err, s.home.leaders)
		}
	})
}

// TestHistories checks that no change is lost while requests fail and nodes restart, that each
// mailbox has one leader afterwards, and that nothing remains at the end.
func TestHistories(t *testing.T) {
	for seed := range uint64(50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playHistory(t, seed) })
		})
	}
}

func playHistory(t *testing.T, seed uint64) {
	w, nodes := newNetwork(t, seed, 5)
	random := rand.New(rand.NewPCG(seed, 1))
	boxes := []mailbox.ID{{1}, {2}, {3}}
	watchers := map[mailbox.ID][]*node{}
	remove := func(box mailbox.ID, n *node) {
		watchers[box] = slices.DeleteFunc(watchers[box], func(other *node) bool { return other == n })
	}

	w.locked(func() { w.faults = 0.3 })
	for range 200 {
		box := boxes[random.IntN(len(boxes))]
		i := random.IntN(len(nodes))
		n := nodes[i]
		switch action := random.IntN(20); {
		case action == 0:
			w.kill(n)
			elapse(time.Millisecond)
			nodes[i] = w.start(t, n.name)
			for _, box := range boxes {
				remove(box, n)
			}
		case action < 10 && len(watchers[box]) > 0:
			w.change(box, watchers[box]...)
		case slices.Contains(watchers[box], n):
			n.Unwatch(box)
			remove(box, n)
		default:
			n.Watch(box, 0)
			watchers[box] = append(watchers[box], n)
		}
		elapse(time.Duration(random.IntN(300)) * time.Millisecond)
	}
	w.locked(func() { w.faults = 0 })
	elapse(10 * takeover)

	for change := range w.last {
		if len(w.publishers(change+1)) == 0 {
			t.Errorf("change %d is lost", change+1)
		}
	}
	for box, finders := range watchers {
		change := w.change(box, finders...)
		elapse(moment)
		if got := w.publishers(change); len(got) != min(len(finders), 1) {
			t.Errorf("mailbox %d: published by %v", box[0], got)
		}
		for _, n := range finders {
			n.Unwatch(box)
		}
	}
	elapse(takeover)
	for _, n := range nodes {
		n.Close()
		if len(n.candidacies)+len(n.leaders)+len(n.links) > 0 {
			t.Errorf("%s keeps %v, %v, %v", n.name, n.candidacies, n.leaders, n.links)
		}
	}
}

func FuzzRequest(f *testing.F) {
	f.Add([]byte{})
	f.Add(request{instance: 1, number: 2, entries: []entry{{op: opClaim, node: "n1"}, {op: 9}}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeRequest(b)
		if err != nil {
			return
		}
		again, err := decodeRequest(r.encode())
		if err != nil || again.number != r.number || !slices.Equal(again.entries, r.entries) {
			t.Errorf("%v became %v, %v", r, again, err)
		}
	})
}
