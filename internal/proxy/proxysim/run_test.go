package proxysim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A run plays a scenario.
type run struct {
	*scenario
	outcome
	backend         *backend
	cluster         *cluster           // nil if the clients connect directly
	writers         map[string]*client // by account; they bypass the gates
	online          map[int]*client    // by their indexes in scenario.clients; all wait in IDLE, unless busy
	busy            map[int]bool       // with a slow command
	expired         map[string]bool    // secrets
	uids            map[place][]int
	nextUID         map[place]int
	ids             map[place]mailbox.ID // that the nodes use
	changes         []*change
	lastDisturbance time.Time         // see disturbAllWebhooks
	lastLoss        time.Time         // when the nodes have last learnt of lost events
	left            map[int]time.Time // when each client has last left

	// The faults that last at present.
	pausedNode int    // -1: none
	throttled  string // user whose dials wait, after refused logins
}

// largeSize exceeds the buffers between the backend and a client.
const largeSize = 100_000

// newRun starts the backend and the nodes. It must be called in a synctest bubble.
func newRun(t *testing.T, s *scenario, proxied bool) *run {
	t.Cleanup(func() { elapse(2 * slowness) }) // until the gates have ended
	r := &run{
		scenario:   s,
		backend:    newBackend(t, s),
		writers:    map[string]*client{},
		online:     map[int]*client{},
		busy:       map[int]bool{},
		expired:    map[string]bool{},
		uids:       map[place][]int{},
		nextUID:    map[place]int{},
		ids:        map[place]mailbox.ID{},
		left:       map[int]time.Time{},
		pausedNode: -1,
	}
	r.fillMailboxes()
	if proxied {
		r.cluster = newCluster(t, r.backend)
		elapse(2 * time.Second) // until the nodes know each other
	}
	return r
}

// play runs a scenario in a synctest bubble.
func play(t *testing.T, s *scenario, proxied bool) outcome {
	r := newRun(t, s, proxied)
	for _, st := range s.steps {
		r.take(st)
		elapse(st.pause)
	}
	r.finish()
	if proxied {
		r.checkWebhook(t)
	}
	return r.outcome
}

// fillMailboxes gives each mailbox a large message with the UID 1, and a small one.
func (r *run) fillMailboxes() {
	for _, p := range r.clients {
		at := p.place()
		if r.writers[at.account] == nil {
			w := newClient()
			r.backend.server.Offer(w.Conn)
			w.run("LOGIN " + at.account + " any")
			r.writers[at.account] = w
		}
		if r.nextUID[at] == 0 {
			r.nextUID[at] = 1
			r.writers[at.account].run("CREATE " + at.mailbox)
			r.writers[at.account].run(r.appendCommand(at, largeSize))
			r.writers[at.account].run(r.appendCommand(at, smallSize))
		}
	}
}

// onlineClients returns the indexes of the connected clients, in order.
func (r *run) onlineClients() []int { return slices.Sorted(maps.Keys(r.online)) }

func (r *run) take(st step) {
	if *trace && r.cluster != nil {
		fmt.Println(time.Now().Format("04:05.000"), "step:", st.kind, st.client, r.clients[st.client])
	}
	switch st.kind {
	case deliver, deliverByNode, flagAtBackend, expungeAtBackend:
		r.observeChange(r.changeAtBackend(st))
	case overlap:
		r.overlap(st)
	case wait:
		elapse(70 * time.Second) // until spare connections are closed
	case wrongPassword, brokenAccount:
		r.failLogins(st)
	case restart:
		r.restart()
	case pauseNode:
		r.pauseNode(st)
	case loseEvents:
		r.loseEvents(st)
	case stopNode, killNode:
		r.replaceNode(st)
	case connect:
		r.connect(st.client)
	default:
		if r.online[st.client] != nil && !r.busy[st.client] {
			r.takeOnline(st)
		}
	}
}

func (r *run) takeAll(steps []step) {
	for _, st := range steps {
		r.take(st)
	}
}

// takeOnline takes a step of a connected client.
func (r *run) takeOnline(st step) {
	p := r.clients[st.client]
	switch st.kind {
	case logOut:
		r.online[st.client].done()
		r.online[st.client].run("LOGOUT")
		r.disconnect(st.client)
	case read:
		r.command(st.client, fmt.Sprintf("UID FETCH %d BODY.PEEK[HEADER]", r.lastUID(p.place())))
	case setFlag, expunge, upload:
		r.observeChange(r.changeByClient(st))
	case shortSearch:
		r.shortSearch(st)
	case series, seriesAfterStatus:
		r.series(st)
	case slowSearch, slowDownload:
		r.slowCommand(st)
	case expire:
		r.expire(p.secret)
	case refuseIdle:
		r.refuseOne(st.client, "IDLE", "NO [UNAVAILABLE] Temporary failure, try again later")
	case refuseStatus:
		r.refuseOne(st.client, "STATUS", "NO [UNAVAILABLE] Request is throttled")
	}
}

// dial returns a new connection to a node, or else to the backend.
func (r *run) dial(node int) *client {
	c := newClient()
	if r.cluster != nil {
		r.cluster.nodes[node].listener.Offer(c.Conn)
	} else {
		r.backend.accept(&gate{outer: c.Conn})
	}
	return c
}

func (r *run) connect(index int) {
	p := r.clients[index]
	if r.online[index] != nil || r.expired[p.secret.text] {
		return
	}
	r.backend.takeCommands()
	began := time.Now()
	c := r.dial(p.node)
	result := c.run("LOGIN "+p.secret.user+" "+p.secret.text) + ", " + c.run("SELECT "+p.mailbox)
	r.observe(index, "connect", result, time.Since(began), r.loginAllowance(index))
	if r.cluster != nil {
		n := r.cluster.nodes[p.node]
		r.ids[p.place()] = n.mailboxID(n.latestCredential(), p.secret.user, p.mailbox)
	}
	c.idle()
	r.online[index] = c
	r.expired[p.secret.text] = p.secret.kind == oneTime
	r.disturbWebhook(p.place())
	elapse(time.Second + r.loginDelay) // until the mailbox has a connection
}

// disconnect ends a client's connection, if that is still open.
func (r *run) disconnect(index int) {
	r.online[index].HangUp()
	delete(r.online, index)
	r.loseWitness(index)
	r.left[index] = time.Now()
}

// justLeft returns the clients whose mailboxes may still be in their last resync.
func (r *run) justLeft() (indexes []int) {
	for index, at := range r.left {
		if time.Since(at) < time.Second {
			indexes = append(indexes, index)
		}
	}
	return indexes
}

// command lets a client interrupt its IDLE for a command. It returns the time of the answer.
func (r *run) command(index int, command string) (answered time.Time) {
	c := r.online[index]
	r.backend.takeCommands()
	began := time.Now()
	c.done()
	result := c.run(command)
	answered = time.Now()
	r.observe(index, command, result, answered.Sub(began), r.commandAllowance(index))
	c.idle()
	return answered
}

// shortSearch lets the client's mailbox change while the backend runs its command.
func (r *run) shortSearch(st step) {
	changed := make(chan *change, 1)
	r.backend.locked(func() {
		r.backend.duringSearch = func() { changed <- r.changeAtBackend(st.during[0]) }
	})
	c := r.online[st.client]
	c.done()
	result := c.run("UID SEARCH UID 1 NOT BODY " + shortNeedle)
	c.idle()
	if len(changed) == 0 {
		r.observe(st.client, string(st.kind), "not sent to the backend: "+result, 0, 0)
		r.backend.locked(func() { r.backend.duringSearch = nil })
		changed <- r.changeAtBackend(st.during[0])
	} else {
		r.observe(st.client, string(st.kind), lastStatus(result), 0, 0) // the change may be among the facts
	}
	r.observeChange(<-changed)
}

// seriesPause is the time between the commands of a series.
const seriesPause = 40 * time.Millisecond

// series lets the client's mailbox change while its commands leave no time for IDLE.
func (r *run) series(st step) {
	const duration = 2 * time.Second // before the change, and after it
	c := r.online[st.client]
	sendCommands := func() {
		for began := time.Now(); time.Since(began) < duration; elapse(seriesPause) {
			c.run("UID SEARCH UID 1 NOT BODY " + shortNeedle)
		}
	}
	c.done()
	if st.kind == seriesAfterStatus {
		c.run(`LIST "" * RETURN (STATUS (MESSAGES UNSEEN))`)
		elapse(seriesPause - r.roundTrip/2) // so the watcher's request becomes overdue during a command
	}
	sendCommands()
	ch := r.changeAtBackend(st.during[0])
	ch.duringSeries = true
	sendCommands()
	c.idle()
	r.observeChange(ch)
}

// slowCommand lets all but one of the clients with a secret run slow commands.
func (r *run) slowCommand(st step) {
	var slow []int
	spared := st.during[0].client
	for _, index := range r.onlineClients() {
		if r.clients[index].secret != r.clients[st.client].secret || index == spared {
			continue
		}
		if len(slow) > 0 && (r.limit > 0 || r.expired[r.clients[index].secret.text]) {
			break // further ones would take turns, for longer than clients wait
		}
		r.online[index].done()
		slow = append(slow, index)
	}
	var requests []request
	for _, index := range slow {
		r.busy[index] = true
		requests = append(requests, startSlow(st.kind, r.online[index]))
	}
	elapse(2 * time.Second)
	r.takeAll(st.during)
	for i, index := range slow {
		c := r.online[index]
		r.observe(index, string(st.kind), c.answer(requests[i]), 0, 0)
		c.run("NOOP")
		c.idle()
	}
	clear(r.busy)
	elapse(time.Second) // until the watchers have their connections back
}

func startSlow(kind stepKind, c *client) request {
	if kind == slowSearch {
		return c.send("UID SEARCH UID 1 NOT BODY " + slowNeedle)
	}
	c.SetStuck(true)
	time.AfterFunc(slowness, func() { c.SetStuck(false) })
	return c.send("UID FETCH 1 (BODY.PEEK[] BODY.PEEK[TEXT])")
}

// finish observes each client's last picture of its mailbox, and the backend's counts.
func (r *run) finish() {
	elapse(3 * time.Minute) // until the connections of clients that have left are closed
	for _, index := range r.onlineClients() {
		r.observe(index, "picture", r.online[index].describe(), 0, 0)
		r.command(index, "UID FETCH 1:* (FLAGS)")
	}
	r.backend.locked(func() {
		r.logins = r.backend.logins
		r.failedLogins = r.backend.failedLogins
		r.excess = len(r.backend.gates) - len(r.online)
	})
	for _, c := range r.online {
		c.HangUp()
	}
	for _, c := range r.writers {
		c.HangUp()
	}
}
