package director

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// configureVoters changes only the list of voters.
func (c council) configureVoters(names ...string) {
	c.configure(names, shortTerms.Lease, shortTerms.Pause)
}

// TestFormerListStillCounts: other nodes may rely on it, until its voters say that none does.
func TestFormerListStillCounts(t *testing.T) {
	c := newCouncil(t, "n1")
	former := c.links["n1"]
	x := c.request(0, former)
	c.receive(0, former, x, &reply{session: 1, lists: [][]string{{"n1"}}})
	c.configureVoters("n2")
	c.exchange(0, yes, "n2")
	next := c.links["n2"]
	c.adoptVoters()
	c.check("announced", c.announced, true)
	c.check("the new list suffices", c.suffice(next.bit), false)
	c.check("both lists suffice", c.suffice(next.bit|former.bit), true)

	c.exchange(0, yes, "n1")
	c.check("the new list suffices later", c.suffice(next.bit), true)
	c.check("the former voter's link has ended", former.removed, true)
}

// TestAdoptedListCountsOnce: this node has first heard of the list from another node.
func TestAdoptedListCountsOnce(t *testing.T) {
	c := newCouncil(t, "n1")
	l := c.links["n1"]
	c.receive(0, l, c.request(0, l), &reply{session: 1, lists: [][]string{{"n2"}}})
	c.exchange(0, yes, "n2")
	c.configureVoters("n2")
	c.adoptVoters()
	c.check("among the other lists", c.isOther([]string{"n2"}), false)
}

// TestMemberThatDoesNotVote: it has a link for the lists, and its consents count only while it is in one.
func TestMemberThatDoesNotVote(t *testing.T) {
	c := newCouncil(t, "n1")
	c.members = []string{"n1", "n2"}
	c.configureVoters("n1")
	l := c.links["n2"]
	c.exchange(0, yes, "n2")
	c.configureVoters("n1", "n2")
	c.check("its session counts", c.live&l.bit != 0, true)

	u := c.want(ada, "n1", "n2")
	c.configureVoters("n1")
	c.check("its bit", l.bit, uint64(0))
	c.check("votes", u.votes, c.links["n1"].bit)
	c.check("sessions", c.live, c.links["n1"].bit)
}

// TestUnannouncedListGrantsNobody: other nodes must know the list before anybody relies on it.
func TestUnannouncedListGrantsNobody(t *testing.T) {
	c := council{&core{links: map[string]*link{}, users: map[uint64]*user{}, onLink: func(*link) {}}, t}
	c.configureVoters("n1", "n2", "n3")
	c.adoptVoters()
	c.check("granted", c.grant(&user{votes: c.voters.mask}), false)
	silent := c.links["n3"]
	<-silent.wake
	c.exchange(0, yes, "n1", "n2")
	c.check("a request with the list is due", len(silent.wake), 1)
}

// TestEachRoundBeginsAnew: a consent to one server must not count for another.
func TestEachRoundBeginsAnew(t *testing.T) {
	c := newCouncil(t, "n1", "n2", "n3")
	u := c.want(ada, "n1")
	late := c.links["n2"]
	x := c.request(0, late)
	c.ask(u, askConsent)
	c.receive(0, late, x, replyOf(x, yes))
	c.check("votes", u.votes, uint64(0))

	c.exchange(0, yes, "n1", "n2")
	c.check("granted", c.grant(u), true)
	c.withdraw(u)
	c.check("granted after the release", u.granted, false)
	c.check("votes after the release", u.votes, uint64(0))
}

// TestNoExchangeRevivesLapsedSession: as after a suspension, no timer has run at the end of the lease.
func TestNoExchangeRevivesLapsedSession(t *testing.T) {
	end := instant(shortTerms.reliedOn())
	for name, exchange := range map[string]func(council, *link){
		"a late request": func(c council, l *link) { c.request(end, l) },
		"a late reply": func(c council, l *link) {
			x := c.request(end-1, l)
			c.receive(end, l, x, replyOf(x, yes))
		},
	} {
		c := newCouncil(t, "n1")
		u := c.want(ada, "n1")
		c.grant(u)
		member := &user{granted: true, lost: make(chan struct{})}
		u.members = map[*user]bool{member: true}
		exchange(c, c.links["n1"])
		c.check(name, u.err, errNoMajority)
		c.check(name+": leaving", u.leaving, true)
		c.check(name+": a user of the domain", member.err, errNoMajority)
	}
}

// TestNewSessionGetsAllUsers: otherwise the next lapse of another voter would end their sessions.
func TestNewSessionGetsAllUsers(t *testing.T) {
	c := newCouncil(t, "n1", "n2", "n3")
	u := c.want(ada, "n1", "n2", "n3")
	c.grant(u)
	c.lapse(c.links["n3"])
	for range 3 {
		c.exchange(0, yes, "n3")
	}
	c.check("the voter is told that it has all", c.request(0, c.links["n3"]).terms.Complete, true)
	c.lapse(c.links["n1"])
	c.check("granted", u.granted, true)
}

// TestHeldReadsTheClock has a clock that jumps, as after a suspension, while no timer runs.
func TestHeldReadsTheClock(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n1", voters("n1"))
		var jump atomic.Int64
		clock := func() time.Duration { return bubbleClock() + time.Duration(jump.Load()) }
		d := mustNew(t, Options{Settings: n.settings["n1"], Peers: peers{n, "n1"}, Clock: clock})
		n.change(func() { n.nodes["n1"] = d })
		time.Sleep(2 * lease)
		h := d.mustHold(t, "ada")
		synctest.Wait()
		jump.Store(int64(lease))
		if err := h.Held(); err != errNoMajority {
			t.Errorf("got %v, want %v", err, errNoMajority)
		}
	})
}

// TestLoginWhileUserLeaves: it gets the new server as soon as the last session has left the old one.
func TestLoginWhileUserLeaves(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n1", func(s *Settings) { s.Pools[0].ByDomain = true })
		d := n.startAll("n1")[0]
		stays, old := d.mustHold(t, "ada@example.org"), d.mustHold(t, "bob@example.org")
		old.Release()
		d.mu.Lock()
		members := len(stays.u.domain.members)
		d.mu.Unlock()
		if members != 1 {
			t.Errorf("the domain has %d users, want 1", members)
		}

		to := testServers[(slices.Index(testServers, stays.Address())+1)%len(testServers)]
		d.Decide(t.Context(), Moved+"pool/@example.org", "pool/"+to)
		time.AfterFunc(time.Second, stays.Release)
		if got := holdWithin(t, lease/2, d, "ada@example.org").Address(); got != to {
			t.Errorf("got %s, want %s", got, to)
		}
	})
}

// TestMoveDuringVote: the consents are for a server that the user must not get any more.
func TestMoveDuringVote(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1", "n2", "n3")[0]
		from, _, err := d.ServerOf(t.Context(), "pool", "ada")
		must(t, err)
		to := testServers[(slices.Index(testServers, from)+1)%len(testServers)]
		n.suspend("n2")
		n.suspend("n3")
		got := make(chan string)
		go func() { got <- holdWithin(t, lease, d, "ada").Address() }()
		synctest.Wait()
		go d.Decide(t.Context(), Moved+"pool/ada", "pool/"+to)
		synctest.Wait()
		n.resume("n2")
		n.resume("n3")
		if server := <-got; server != to {
			t.Errorf("got %s, want %s", server, to)
		}
	})
}

// TestDrainLetsUserLogIn: a user who waits for the turn to leave is not sent away by a further login.
func TestDrainLetsUserLogIn(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		n.configure("n1", func(s *Settings) { s.Rate = 1 })
		d := n.startAll("n1")[0]
		holds := holdAll(t, d, 30)
		server := holds[0].Address()
		d.Decide(t.Context(), State+"pool/"+server, Draining)
		synctest.Wait()
		i := slices.IndexFunc(holds, func(h *Hold) bool { return h.Address() == server && !mustLeave(h) })
		if got := holdWithin(t, time.Millisecond, d, holds[i].u.name).Address(); got != server {
			t.Errorf("got %s, want %s", got, server)
		}
	})
}
