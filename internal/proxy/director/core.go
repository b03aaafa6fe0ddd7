package director

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// An instant is a reading of Options.Clock.
type instant time.Duration

func (i instant) add(d time.Duration) instant { return i + instant(d) }

// A core counts the consents that this node has. It has no clock, lock or network: the caller passes
// the time, sends the result of request, and hands the outcome to receive.
//
// Invariant: each granted user has the consent of a majority of voters. A user who has had a majority
// of a list in others still has it. So two nodes never connect one user to two servers if they have
// the same list, or one of them knows the other's.
type core struct {
	lease, pause time.Duration

	// configured is the list in the settings. It becomes voters as soon as all granted users have a
	// majority of it, so a reload ends no connection.
	configured, voters quorum
	// announced is set once a majority of voters has answered. Only then do requests name the list, so
	// a node with wrong names hinders no other node.
	announced bool
	// others are the lists that other nodes may rely on. A list stays until half of its voters say that
	// no node does: a node that comes later then learns this node's list from one of them.
	others []quorum

	members []string         // the nodes that can be asked now, with this one
	links   map[string]*link // to all members and all voters of any list; none if there is no list
	onLink  func(*link)      // is called with each new link
	live    uint64           // the bits of the links with a session
	users   map[uint64]*user // by key
}

// A quorum is a list of voters.
type quorum struct {
	names []string // sorted
	mask  uint64   // the bits of their links
}

// metBy reports whether the voters with these bits are more than half of the list.
func (q quorum) metBy(votes uint64) bool { return 2*bits.OnesCount64(votes&q.mask) > len(q.names) }

// A link is this node's session with the voter of one node.
type link struct {
	name string
	wake chan struct{} // gets a value when a request is due

	// bit stands for the voter in masks. It is 0 if the voter is in no list: the link then asks about
	// no user, and only exchanges lists.
	bit uint64
	// id names the session in requests. It changes at each lapse, so the voter forgets the old consents
	// without being told.
	id     uint64
	number uint64 // of the last request

	// session is reply.session, or 0 after a lapse. While it is 0, no user has the voter's bit in
	// votes, and the fields of this group are zero.
	session  uint64
	until    instant    // consents count until then, which is earlier than the voter's session.until
	lists    [][]string // of the last reply
	queue    []task     // not sent yet, in order
	complete bool       // terms.Complete

	lacking    bool    // some user may want the voter's consent, and has no question in queue
	nextRefill instant // when these users may be asked for again
	uninformed bool    // no request has been tried since voters was announced: no user is granted
	removed    bool    // no longer in core.links
}

// A task is a question in the queue of a link. The vote counts only while u is in this round.
type task struct {
	question
	u     *user // nil for askRelease and askKeep
	round int
}

// configure changes the settings.
func (c *core) configure(voters []string, lease, pause time.Duration) {
	c.lease, c.pause = lease, pause
	c.configured.names = slices.Sorted(slices.Values(voters))
	c.arrangeLinks()
	c.review()
}

// arrangeLinks creates and removes links after a change of the members or of a list.
func (c *core) arrangeLinks() {
	lists := []*quorum{&c.voters, &c.configured}
	for i := range c.others {
		lists = append(lists, &c.others[i])
	}
	var taken, needed uint64
	for _, l := range c.links {
		taken |= l.bit
	}
	keep := map[*link]bool{}
	linkTo := func(name string) *link {
		if c.links[name] == nil {
			c.links[name] = &link{name: name, id: rand.Uint64(), wake: make(chan struct{}, 1)}
			c.onLink(c.links[name])
		}
		keep[c.links[name]] = true
		return c.links[name]
	}
	for _, q := range lists {
		q.mask = 0
		for _, name := range q.names {
			l := linkTo(name)
			if l.bit == 0 { // beyond 64 voters it stays 0, and the voter never counts
				l.bit = lowestFreeBit(taken)
				taken |= l.bit
				l.lacking, l.nextRefill = true, 0
			}
			q.mask |= l.bit
		}
		needed |= q.mask
	}
	if needed != 0 {
		for _, name := range c.members {
			linkTo(name)
		}
	}
	for name, l := range c.links {
		if l.bit&^needed != 0 { // the voter is in no list any more
			c.lapse(l)
			l.bit = 0
		}
		if l.session != 0 {
			c.live |= l.bit
		}
		if !keep[l] {
			l.removed = true
			delete(c.links, name)
		}
		pause.Wake(l.wake)
	}
}

// lowestFreeBit returns the lowest bit that is not set in taken, or 0 if all are.
func lowestFreeBit(taken uint64) uint64 { return ^taken & (taken + 1) }

// review announces this node's list, and brings others up to date with the last replies.
func (c *core) review() {
	if !c.announced && c.voters.metBy(c.live) {
		c.announced = true
		for _, l := range c.links {
			l.uninformed = true
			pause.Wake(l.wake)
		}
	}
	before := len(c.others)
	for _, l := range c.links {
		for _, list := range l.lists {
			if !slices.Equal(list, c.voters.names) && !c.isOther(list) {
				c.others = append(c.others, quorum{names: list})
			}
		}
	}
	added := len(c.others) > before
	if added || slices.ContainsFunc(c.others, c.unused) {
		c.others = slices.DeleteFunc(c.others, c.unused)
		c.arrangeLinks()
	}
}

func (c *core) isOther(list []string) bool {
	return slices.ContainsFunc(c.others, func(q quorum) bool { return slices.Equal(q.names, list) })
}

// unused reports whether no node relies on a list any more.
func (c *core) unused(q quorum) bool {
	for _, l := range c.links {
		if hasList(l.lists, q.names) {
			return false
		}
	}
	return 2*bits.OnesCount64(c.live&q.mask) >= len(q.names)
}

// adoptVoters lets the configured list replace voters, if this ends no user's hold.
func (c *core) adoptVoters() {
	next := c.configured
	if slices.Equal(next.names, c.voters.names) {
		return
	}
	if c.announced && len(next.names) > 0 && !next.metBy(c.live) { // no user could log in
		return
	}
	for _, u := range c.users {
		if u.granted && !next.metBy(u.votes) {
			return
		}
	}
	c.others = slices.DeleteFunc(c.others, func(q quorum) bool { return slices.Equal(q.names, next.names) })
	if c.announced {
		c.others = append(c.others, c.voters)
	}
	c.voters, c.announced = next, false
	c.arrangeLinks()
	c.review()
}

// suffice reports whether the voters with these bits are a majority of each list that counts now.
func (c *core) suffice(votes uint64) bool {
	if c.configured.metBy(c.live) && !c.configured.metBy(votes) { // otherwise it could never be adopted
		return false
	}
	unmet := func(q quorum) bool { return !q.metBy(votes) }
	return c.voters.metBy(votes) && !slices.ContainsFunc(c.others, unmet)
}

// ask begins a round of questions about u, and returns a channel that closes at its end.
func (c *core) ask(u *user, kind byte) <-chan struct{} {
	done := make(chan struct{})
	u.round++
	u.asked = kind
	u.wanted = kind != askServer && kind != askOutdated
	u.votes, u.inUse, u.keptOn = 0, 0, 0
	u.outdatedFor = 0
	u.previous = nil
	u.answered = ^c.live // voters without a session will not answer
	u.done = done
	c.send(task{question{kind, u.key, u.server.hash}, u, u.round})
	c.endRound(u)
	return done
}

// withdraw ends a round or a hold, and releases the consents that this node may have.
func (c *core) withdraw(u *user) {
	u.round++
	u.wanted, u.granted = false, false
	u.votes = 0
	u.done = nil
	c.send(task{kind: askRelease, user: u.key})
}

// send queues a task for all voters with a session. The others are asked when they have one.
func (c *core) send(t task) {
	for _, l := range c.links {
		if l.bit&c.live != 0 {
			l.queue = append(l.queue, t)
			pause.Wake(l.wake)
		}
	}
}

// grant reports whether the node may connect u now. The caller has just called expire.
func (c *core) grant(u *user) bool {
	for _, l := range c.links {
		if l.uninformed {
			return false
		}
	}
	u.granted = c.announced && c.suffice(u.votes)
	if u.granted {
		u.asked = askConsent // a remaining voter has missed a part of the history
		for _, server := range u.previous {
			c.send(task{kind: askPrevious, user: u.key, server: server})
		}
	}
	return u.granted
}

// An exchange is a request that is on its way.
type exchange struct {
	request
	tasks []task // one for each question
	sent  instant
}

// request returns the next request of a link.
func (c *core) request(now instant, l *link) *exchange {
	c.expire(now)
	if l.lacking && l.bit&c.live != 0 && now >= l.nextRefill && len(l.queue) < maxQuestions {
		l.lacking, l.nextRefill = false, now.add(c.lease/8)
		for _, u := range c.users {
			if u.wanted && u.votes&l.bit == 0 {
				l.queue = append(l.queue, task{question{u.asked, u.key, u.server.hash}, u, u.round})
			}
		}
	}
	n := min(len(l.queue), maxQuestions)
	l.number++
	x := &exchange{tasks: l.queue[:n:n], sent: now}
	l.queue = l.queue[n:]
	x.request = request{terms: c.terms(), node: l.id, number: l.number, questions: make([]question, n)}
	x.terms.Complete = l.complete
	for i, t := range x.tasks {
		x.questions[i] = t.question
	}
	return x
}

func (c *core) terms() terms {
	t := terms{Lease: c.lease, Pause: c.pause}
	if c.announced {
		t.Voters = c.voters.names
	}
	return t
}

// receive counts the votes of a reply, which is nil if the request has failed.
func (c *core) receive(now instant, l *link, x *exchange, r *reply) {
	c.expire(now)
	if c.announced && slices.Equal(x.terms.Voters, c.voters.names) {
		l.uninformed = false
	}
	if r != nil && x.node == l.id && l.session != 0 && r.session != l.session {
		c.lapse(l) // the voter has restarted
	}
	until := x.sent.add(x.terms.reliedOn())
	if r == nil || r.session == 0 || x.node != l.id || until <= now || l.removed {
		c.fail(l, x)
		return
	}
	if !l.complete {
		l.complete = l.session != 0 && len(x.tasks) < maxQuestions
		pause.Wake(l.wake)
	}
	l.session, l.until, l.lists = r.session, until, r.lists
	c.live |= l.bit
	c.review() // before the votes, which may not suffice any more
	for i, t := range x.tasks {
		if t.u != nil && x.node == l.id {
			c.count(l, t, r.votes[i])
		}
	}
}

// fail handles an exchange without a usable reply: its questions get no consent, and its releases
// are sent again.
func (c *core) fail(l *link, x *exchange) {
	var releases []task
	for _, t := range x.tasks {
		if t.u != nil {
			c.count(l, t, vote{kind: later})
		} else if x.node == l.id {
			releases = append(releases, t)
		}
	}
	l.queue = append(releases, l.queue...)
}

// count adds a vote to the round that has asked for it.
func (c *core) count(l *link, t task, v vote) {
	u := t.u
	if u.round != t.round {
		return
	}
	u.answered |= l.bit
	switch v.kind {
	case yes:
		u.votes |= l.bit
		if v.value != 0 && !slices.Contains(u.previous, v.value) {
			u.previous = append(u.previous, v.value)
		}
	case inUse:
		u.inUse = v.value
	case kept:
		u.keptOn = v.value
	case outdated:
		u.outdatedFor = time.Duration(v.value)
	case none: // the voter would consent to the server
		if t.kind == askServer || t.kind == askOutdated {
			u.votes |= l.bit
		}
	}
	l.lacking = l.lacking || u.wanted && v.kind != yes
	c.endRound(u)
}

// endRound ends the round of u if its result is clear.
func (c *core) endRound(u *user) {
	if u.done != nil && (c.suffice(u.votes) || !c.suffice(u.votes|^u.answered)) {
		close(u.done)
		u.done = nil
	}
}

// expire lets the sessions lapse that were not renewed in time. It returns when the next one will.
func (c *core) expire(now instant) (next instant) {
	next = math.MaxInt64
	for _, l := range c.links {
		if l.session != 0 && l.until <= now {
			c.lapse(l)
		} else if l.session != 0 {
			next = min(next, l.until)
		}
	}
	return next
}

// lapse ceases to count on a voter's consents.
func (c *core) lapse(l *link) {
	queue := l.queue
	l.id = rand.Uint64()
	l.session, l.until = 0, 0
	l.lists, l.queue = nil, nil
	l.complete = false
	l.lacking, l.nextRefill = true, 0
	if c.live&l.bit == 0 {
		return
	}
	c.live &^= l.bit
	for _, t := range queue {
		if t.u != nil {
			c.count(l, t, vote{kind: later})
		}
	}
	for _, u := range c.users {
		had := u.votes
		u.votes &^= l.bit
		lost := func(q quorum) bool { return q.metBy(had) && !q.metBy(u.votes) }
		if u.granted && (lost(c.voters) || slices.ContainsFunc(c.others, lost)) {
			u.lose(errNoMajority)
		}
	}
}
