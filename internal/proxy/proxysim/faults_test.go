package proxysim

import (
	"fmt"
	"time"
)

// backoffMax is the longest pause of a node after a refusal, with the spread that it adds.
const backoffMax = 10 * time.Second

// expire makes the backend refuse a secret. Its sessions continue.
func (r *run) expire(s secret) {
	if r.expired[s.text] {
		return
	}
	r.expired[s.text] = true
	r.backend.locked(func() { delete(r.backend.secrets, s.text) })
	for key, clients := range r.sessions() {
		if key.secret == s.text && s.kind == password && clients > 1 {
			r.excusedFailures += clients - 1 // a node learns of the change when it opens further connections
		}
	}
}

// failLogins lets a stranger fail to log in at a client's node, with the client's name or with that of a
// broken account.
func (r *run) failLogins(st step) {
	p := r.clients[st.client]
	user := brokenUser
	if st.kind == wrongPassword {
		user = p.secret.user
	}
	for range 6 {
		stranger := r.dial(p.node)
		result := stranger.run("LOGIN " + user + " wrong")
		r.observe(st.client, string(st.kind), fmt.Sprint("admitted: ", result == "OK"), 0, 0)
		stranger.HangUp()
	}
	r.throttled = user
	r.takeAll(st.during)
	r.throttled = ""
	elapse(backoffMax + r.loginDelay)
}

// refuseOne makes the backend refuse a command once, and waits until that should be forgotten.
func (r *run) refuseOne(index int, command, refusal string) {
	r.backend.locked(func() { r.backend.refuseNext[command] = refusal })
	r.disturbAllWebhooks()
	c := r.online[index]
	c.done()
	c.run("NOOP") // the watcher then begins another IDLE
	c.idle()
	elapse(pollInterval + time.Second)
	r.backend.locked(func() { clear(r.backend.refuseNext) })
	elapse(backoffMax)
}

// excuseLastResyncs allows a login for each of these clients, which have left and whose connections to the
// backend end. The event of a last change is worth it.
func (r *run) excuseLastResyncs(clients []int) {
	for _, index := range clients {
		r.excusedLogins++
		if r.expired[r.clients[index].secret.text] {
			r.excusedFailures++
		}
	}
}

// restart restarts the backend. Clients that lose their connections log in again if they can.
func (r *run) restart() {
	r.disturbAllWebhooks()
	r.excuseLastResyncs(r.justLeft())
	r.backend.restart(3 * time.Second)
	elapse(15*time.Second + 3*r.loginDelay)
	if r.lacks("IDLE") {
		elapse(pollInterval + backoffMax)
	}
	sessions := map[sessionKey]bool{}
	for _, index := range r.onlineClients() {
		c, p := r.online[index], r.clients[index]
		switch {
		case r.expired[p.secret.text]:
			r.observe(index, "ended with its secret", fmt.Sprint(c.Closed()), 0, 0)
			sessions[p.session()] = true
		case r.cluster != nil && p.secret.kind == password:
			result := "OK, OK" // a client that stays is as good as one that has connected again
			if c.Closed() {
				result = "disconnected"
			}
			r.observe(index, "connect", result, 0, 0)
			continue
		}
		// A node opens no further connections with a token, so these clients get theirs back by a login.
		r.excusedLogins++
		r.disconnect(index)
		r.connect(index)
	}
	r.excusedFailures += len(sessions) // only a login can tell a restart from a kick
}

// takeElsewhere takes those of some steps that do not need a node.
func (r *run) takeElsewhere(steps []step, node int) {
	for _, st := range steps {
		if st.kind == deliver || r.clients[st.client].node != node {
			r.take(st)
		}
	}
}

// pauseNode cuts a client's node off from the other nodes.
func (r *run) pauseNode(st step) {
	if r.limit > 0 {
		return // the node might have to make room
	}
	r.pausedNode = r.clients[st.client].node
	r.disturbAllWebhooks()
	if r.cluster != nil {
		r.cluster.pause(r.cluster.nodes[r.pausedNode], slowness)
	}
	r.takeElsewhere(st.during, r.pausedNode)
	elapse(slowness + time.Second)
	r.pausedNode = -1
}

// loseEvents drops the events of a change. The nodes learn of the loss a second later.
func (r *run) loseEvents(st step) {
	inner := st.during[0]
	if inner.kind != deliverByNode && r.online[inner.client] == nil {
		return
	}
	r.disturbAllWebhooks()
	end := func() {}
	if r.cluster != nil {
		end = r.cluster.loseEvents()
	}
	var ch *change
	if inner.kind == deliverByNode {
		ch = r.changeAtBackend(inner)
	} else {
		ch = r.changeByClient(inner)
	}
	elapse(time.Second)
	end()
	r.lastLoss = time.Now()
	ch.at = time.Now()
	r.observeChange(ch)
}

// replaceNode ends a client's node, and starts it again later. Its clients then connect again.
func (r *run) replaceNode(st step) {
	node := r.clients[st.client].node
	var clients []int
	for _, index := range r.onlineClients() {
		if r.clients[index].node == node {
			clients = append(clients, index)
		}
	}
	r.disturbAllWebhooks()
	switch {
	case r.cluster == nil:
	case st.kind == stopNode:
		if time.Since(r.lastLoss) < time.Second { // the stop cuts off the repairs, and so closes their connections
			r.excuseLastResyncs(clients)
		}
		r.cluster.leave(node)
	default:
		r.cluster.kill(node)
	}
	for _, index := range clients {
		r.disconnect(index)
	}

	r.takeElsewhere(st.during, node)
	elapse(failureDetection)
	if r.cluster != nil {
		r.cluster.setMember(node, nil)
		elapse(time.Second)
		r.cluster.join(node)
	}
	r.disturbAllWebhooks()
	for _, index := range clients {
		r.connect(index)
	}
}
