package director

import (
	"slices"
	"testing"
)

// A council is a core whose voters the test plays.
type council struct {
	*core
	t *testing.T
}

// newCouncil returns a core with announced voters, whose sessions have begun at the instant 0.
func newCouncil(t *testing.T, voters ...string) council {
	c := council{&core{links: map[string]*link{}, users: map[uint64]*user{}, onLink: func(*link) {}}, t}
	c.configure(voters, shortTerms.Lease, shortTerms.Pause)
	c.adoptVoters()
	for range 2 {
		c.exchange(0, yes, voters...)
	}
	return c
}

// replyOf returns a reply with the same vote on all questions.
func replyOf(x *exchange, kind byte) *reply {
	return &reply{session: 1, votes: slices.Repeat([]vote{{kind: kind}}, len(x.tasks))}
}

// exchange lets voters answer their next request at once.
func (c council) exchange(now instant, kind byte, voters ...string) {
	for _, name := range voters {
		x := c.request(now, c.links[name])
		c.receive(now, c.links[name], x, replyOf(x, kind))
	}
}

// want asks for consents, and lets some voters give them.
func (c council) want(key uint64, voters ...string) *user {
	u := &user{key: key, server: &server{hash: serverA}, lost: make(chan struct{})}
	c.users[key] = u
	c.ask(u, askConsent)
	c.exchange(0, yes, voters...)
	return u
}

func (c council) check(subject string, got, want any) {
	c.t.Helper()
	if got != want {
		c.t.Errorf("%s: got %v, want %v", subject, got, want)
	}
}

func TestMajority(t *testing.T) {
	names := []string{"n1", "n2", "n3", "n4"}
	for size := 1; size <= len(names); size++ {
		for consents := range size + 1 {
			c := newCouncil(t, names[:size]...)
			u := c.want(ada, names[:consents]...)
			c.check("granted", c.grant(u), consents > size/2)
			c.check("the round has ended", u.done == nil, consents > size/2)
			c.exchange(0, later, names[consents:size]...)
			c.check("the round has ended with all votes", u.done == nil, true)

			for _, name := range names[consents:size] {
				c.lapse(c.links[name])
			}
			c.check("half of the voters say that nobody needs the list", c.unused(c.voters), consents*2 >= size)
		}
	}
}

func TestConsentAtEachInstant(t *testing.T) {
	end := instant(shortTerms.reliedOn())
	for now := range 2 * end {
		c := newCouncil(t, "n1")
		u := c.want(ada, "n1")
		c.grant(u)
		next := c.expire(now)
		c.check("granted", u.granted, now < end)
		c.check("expires next", next == end, now < end)

		c = newCouncil(t, "n1")
		l := c.links["n1"]
		c.lapse(l)
		x := c.request(0, l)
		c.receive(now, l, x, replyOf(x, yes))
		c.check("a late reply begins a session", c.live != 0, now < end)
	}
}

func TestUnusableReplies(t *testing.T) {
	for name, c := range map[string]struct {
		spoil       func(council, *link, *reply) *reply
		keepsLink   bool
		releasesDue int
	}{
		"none": {func(council, *link, *reply) *reply { return nil }, true, 1},
		"a restarted voter": {func(_ council, _ *link, r *reply) *reply {
			r.session++
			return r
		}, false, 0},
		"a silent voter": {func(_ council, _ *link, r *reply) *reply {
			r.session = 0
			return r
		}, false, 0},
		"after a lapse": {func(c council, l *link, r *reply) *reply {
			c.lapse(l)
			return r
		}, false, 0},
		"a removed link": {func(_ council, l *link, r *reply) *reply {
			l.removed = true
			return r
		}, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			council := newCouncil(t, "n1")
			council.withdraw(&user{key: bob})
			u := council.want(ada)
			l := council.links["n1"]
			x := council.request(0, l)
			council.receive(0, l, x, c.spoil(council, l, replyOf(x, yes)))
			council.check("granted", council.grant(u), false)
			council.check("the round has ended", u.done == nil, true)
			council.check("the session lasts", council.live != 0, c.keepsLink)
			council.check("releases to repeat", len(l.queue), c.releasesDue)
		})
	}
}

func TestReplyOfEarlierSessionEndsNothing(t *testing.T) {
	c := newCouncil(t, "n1")
	l := c.links["n1"]
	old := c.request(0, l)
	c.lapse(l)
	c.exchange(0, yes, "n1")
	c.receive(0, l, old, &reply{session: 2})
	c.check("the session lasts", c.live != 0, true)
}

func TestVoteOfEarlierRoundIsIgnored(t *testing.T) {
	c := newCouncil(t, "n1")
	u := c.want(ada)
	l := c.links["n1"]
	x := c.request(0, l)
	c.withdraw(u)
	c.receive(0, l, x, replyOf(x, yes))
	c.check("votes", u.votes, uint64(0))
}

// TestRefill: a voter that has not consented is asked again, but not at once, and only for such users.
func TestRefill(t *testing.T) {
	c := newCouncil(t, "n1", "n2", "n3")
	l := c.links["n3"]
	questions := func(now instant) int { return len(c.request(now, l).tasks) }
	c.want(bob, "n1", "n2", "n3")
	c.exchange(0, yes, "n3")
	c.users[3] = &user{key: 3}
	c.want(ada, "n1", "n2")
	c.exchange(0, later, "n3")
	c.check("at once", questions(0), 0)
	c.check("after the pause", questions(instant(shortTerms.Lease/8)), 1)
	c.check("without a further refusal", questions(instant(shortTerms.Lease/2)), 0)
	c.lapse(l)
	c.check("without a session", questions(instant(shortTerms.Lease/2)), 0)
}

func TestFullQueue(t *testing.T) {
	for queued, want := range map[int]bool{maxQuestions - 1: true, maxQuestions: false} {
		c := newCouncil(t, "n1")
		l := c.links["n1"]
		l.complete = false
		l.lacking = true
		l.queue = make([]task, queued)
		c.exchange(instant(shortTerms.Lease/2), yes, "n1")
		c.check("refilled", !l.lacking, want)
		c.check("complete", l.complete, want)
	}
}

func TestNewListWaitsForGrantedUsers(t *testing.T) {
	c := newCouncil(t, "n1")
	u := c.want(ada, "n1")
	c.grant(u)
	c.users[bob] = &user{key: bob}
	adopted := func() bool {
		c.adoptVoters()
		return slices.Equal(c.voters.names, []string{"n2"})
	}
	c.configure([]string{"n2"}, shortTerms.Lease, shortTerms.Pause)
	c.check("adopted without a session", adopted(), false)
	c.check("the old list suffices", c.suffice(u.votes), true)
	c.exchange(0, yes, "n2")
	c.check("adopted without the user's consent", adopted(), false)
	c.check("the old list still suffices", c.suffice(u.votes), false)
	c.exchange(0, yes, "n2")
	c.check("adopted", adopted(), true)
	c.check("granted before the voters know the list", c.grant(&user{votes: c.live}), false)
}

func TestUserNeedsListsOfOtherNodes(t *testing.T) {
	c := newCouncil(t, "n1")
	l := c.links["n1"]
	x := c.request(0, l)
	c.receive(0, l, x, &reply{session: 1, lists: [][]string{{"n1"}, {"n2"}}})
	c.review()
	c.check("other lists", len(c.others), 1)
	c.exchange(0, yes, "n2")
	u := &user{key: ada, server: new(server), lost: make(chan struct{}), votes: l.bit}
	c.users[ada] = u
	c.check("granted by the own list", c.grant(u), false)
	u.votes = c.live
	c.check("granted by both", c.grant(u), true)
	c.lapse(c.links["n2"])
	c.check("after a lapse in the other list", u.err, errNoMajority)
}

func TestListThatAppearsLaterEndsNoHold(t *testing.T) {
	c := newCouncil(t, "n1", "n2", "n3")
	u := c.want(ada, "n1", "n2", "n3")
	c.grant(u)
	c.others = []quorum{{names: []string{"n4"}}}
	c.lapse(c.links["n3"])
	c.check("granted", u.granted, true)
}

func TestListWithoutUsers(t *testing.T) {
	c := newCouncil(t, "n1")
	adopt := func(voters ...string) bool {
		c.configure(voters, shortTerms.Lease, shortTerms.Pause)
		c.adoptVoters()
		return slices.Equal(c.voters.names, voters)
	}
	adopt("n1")
	c.check("granted after the same list", c.grant(&user{votes: c.live}), true)
	c.check("a voter without a session is adopted", adopt("n2"), false)
	c.check("no voters are adopted", adopt(), true)
}

func TestUnusedListIsForgotten(t *testing.T) {
	c := newCouncil(t, "n1")
	l := c.links["n1"]
	c.receive(0, l, c.request(0, l), &reply{session: 1, lists: [][]string{{"n2"}}})
	c.exchange(0, yes, "n1")
	c.check("lists before its voter answers", len(c.others), 1)
	c.exchange(0, yes, "n2")
	c.check("lists afterwards", len(c.others), 0)
}

func TestFirstExchangeSettlesNothing(t *testing.T) {
	c := newCouncil(t, "n1")
	l := c.links["n1"]
	c.lapse(l)
	c.announced = false
	unannounced := c.request(0, l)
	c.exchange(0, yes, "n1")
	c.check("complete", l.complete, false)
	c.receive(0, l, unannounced, replyOf(unannounced, yes))
	c.check("granted before a request has named the list", c.grant(&user{votes: c.live}), false)
}

func TestOnlyRefusedConsentsAreLacking(t *testing.T) {
	for _, lacking := range []bool{false, true} {
		for _, wanted := range []bool{false, true} {
			for _, kind := range []byte{yes, later} {
				c := newCouncil(t, "n1")
				l := c.links["n1"]
				l.lacking = lacking
				c.count(l, task{u: &user{wanted: wanted}}, vote{kind: kind})
				c.check("lacking", l.lacking, lacking || wanted && kind == later)
			}
		}
	}
}
