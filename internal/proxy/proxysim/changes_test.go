package proxysim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

const smallSize = 10

// A changeKind is the effect of a change.
type changeKind int

const (
	added changeKind = iota
	flagged
	expunged
)

// A change concerns one message.
type change struct {
	kind    changeKind
	place   place
	uid     int
	keyword string // that the message gets, if it is flagged
	at      time.Time
	// duringSeries is set if a client's commands leave no time for IDLE.
	duringSeries bool
	// node is the node through which the change was made, or -1.
	node int
	// response matches the line that tells a client of the change.
	response *regexp.Regexp
	// listeners has the clients that must be notified, with the positions of their next lines.
	listeners map[int]int

	// See webhooks_test.go.
	witnesses  map[int]bool
	disturbed  bool
	inHandover bool // a client has just left the mailbox, so its node and a successor may both publish
}

func (r *run) lastUID(at place) int { return r.uids[at][len(r.uids[at])-1] }

// appendCommand returns the command that adds the next message, which the caller must send.
func (r *run) appendCommand(at place, size int) string {
	uid := r.nextUID[at]
	r.nextUID[at]++
	r.uids[at] = append(r.uids[at], uid)
	text := fmt.Sprintf("Subject: message %d of %s\r\n\r\n%s\r\n", uid, at.account, strings.Repeat("x", size))
	return fmt.Sprintf("APPEND %s {%d+}\r\n%s", at.mailbox, len(text), text)
}

// beginChange returns a change, and the commands that make it. Clients other than writer listen. If
// only the large message is left, which stays, it is flagged instead of expunged.
func (r *run) beginChange(kind changeKind, at place, writer int) (*change, []string) {
	if kind == expunged && len(r.uids[at]) == 1 {
		kind = flagged
	}
	ch := &change{kind: kind, place: at, node: -1, listeners: map[int]int{}, witnesses: map[int]bool{}}
	for index, c := range r.online {
		if r.clients[index].place() == at && !r.busy[index] && index != writer {
			ch.listeners[index] = c.position()
		}
	}
	var commands []string
	var response string
	switch kind {
	case added:
		commands = []string{r.appendCommand(at, smallSize)}
		ch.uid = r.lastUID(at)
		response = fmt.Sprintf(`%d EXISTS`, len(r.uids[at]))
	case flagged:
		ch.uid = r.lastUID(at)
		ch.keyword = fmt.Sprint("Flag", len(r.changes), "x")
		commands = []string{fmt.Sprintf("UID STORE %d FLAGS.SILENT (%s)", ch.uid, ch.keyword)}
		response = fmt.Sprintf(`%d FETCH .*%s`, len(r.uids[at]), ch.keyword)
	case expunged:
		ch.uid = r.uids[at][1]
		r.uids[at] = slices.Delete(r.uids[at], 1, 2)
		commands = []string{fmt.Sprintf(`UID STORE %d +FLAGS.SILENT (\Deleted)`, ch.uid), "EXPUNGE"}
		response = `2 EXPUNGE`
	}
	ch.response = regexp.MustCompile(`^\* ` + response)
	r.addChange(ch)
	return ch, commands
}

var changeKinds = map[stepKind]changeKind{
	deliver:          added,
	deliverByNode:    added,
	upload:           added,
	flagAtBackend:    flagged,
	setFlag:          flagged,
	expungeAtBackend: expunged,
	expunge:          expunged,
}

// changeAtBackend makes a change that is no client's. It takes no time.
func (r *run) changeAtBackend(st step) *change {
	p := r.clients[st.client]
	ch, commands := r.beginChange(changeKinds[st.kind], p.place(), -1)
	writer := r.writers[p.secret.account()]
	writer.run("SELECT " + p.mailbox)
	for _, command := range commands {
		writer.run(command)
	}
	ch.at = time.Now()
	if st.kind == deliverByNode {
		ch.node = r.clients[st.other].node
		if r.cluster != nil {
			r.cluster.nodes[ch.node].store.Hint(p.secret.user)
		}
	}
	return ch
}

// overlap makes a second change while the nodes are reading a first one, or else a second later. Only the
// second change is observed, since one response may report both.
func (r *run) overlap(st step) {
	stalled, changed := make(chan struct{}), make(chan struct{})
	r.backend.locked(func() {
		r.backend.untilStall = st.position
		r.backend.duringStall = func() {
			close(stalled)
			<-changed
		}
	})
	r.changeAtBackend(st.during[0])
	select {
	case <-stalled:
	case <-after(time.Second):
		r.backend.locked(func() { r.backend.duringStall = nil })
	}
	second := r.changeAtBackend(st.during[1])
	r.disturbWebhook(second.place)
	elapse(2 * hop) // a hint overtakes the answer
	close(changed)
	r.observeChange(second)
}

// changeByClient lets a client make a change.
func (r *run) changeByClient(st step) *change {
	p := r.clients[st.client]
	at := p.place()
	if other := r.clients[st.other].place(); st.kind == upload && other.account == at.account {
		at = other
	}
	ch, commands := r.beginChange(changeKinds[st.kind], at, st.client)
	ch.node = p.node
	for _, command := range commands {
		ch.at = r.command(st.client, command)
	}
	return ch
}

// observeChange observes when the listeners are notified.
func (r *run) observeChange(ch *change) {
	for _, index := range r.onlineClients() {
		from, listens := ch.listeners[index]
		if !listens {
			continue
		}
		what := fmt.Sprintf("client %d: notified of %s of %s", index, ch.response, ch.at.Format("04:05.000"))
		o := observation{what: what, result: noAnswer}
		o.allowance, o.absolute = r.notificationAllowance(index, ch)
		if lines := r.online[index].await(from, ch.response.MatchString); lines != nil {
			o.result = "notified"
			o.took = lines[len(lines)-1].at.Sub(ch.at)
			ch.witnesses[index] = true
		}
		r.observations = append(r.observations, o)
	}
}
