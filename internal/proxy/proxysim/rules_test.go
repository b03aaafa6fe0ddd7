package proxysim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

var (
	phone  = secret{kind: password, text: "secret0", user: "ada"}
	laptop = secret{kind: password, text: "secret1", user: "ada"}
)

// backendKinds has the capabilities that each kind of backend lacks.
var backendKinds = map[string]string{"with QRESYNC": "", "with CONDSTORE": "QRESYNC", "without either": withoutExtensions}

// during returns a step in which another one of the same client happens.
func during(outer, inner stepKind, client int) step {
	return step{kind: outer, client: client, during: []step{{kind: inner, client: client}}, pause: time.Second}
}

// overlaps returns steps in which the mailbox of client 0 changes, and a second change happens at each
// point of the nodes' work on the first.
func overlaps(first stepKind, second step) (steps []step) {
	const longestResync = 10 // in lines
	stride := 1
	if testing.Short() {
		stride = 3
	}
	for position := 0; position < longestResync; position += stride {
		steps = append(steps, step{kind: overlap, during: []step{{kind: first}, second}, position: position, pause: time.Second})
	}
	return steps
}

// TestRules has a small scenario for each way in which a change reaches a client. Random ones meet some
// of these too seldom.
func TestRules(t *testing.T) {
	allChanges := func(outer stepKind) []step {
		return []step{during(outer, deliver, 0), during(outer, flagAtBackend, 0), during(outer, expungeAtBackend, 0)}
	}
	for name, s := range map[string]scenario{
		"hints overtake late reports": {
			nodes:       2,
			reportDelay: 5 * time.Second,
			clients:     []profile{{phone, 0, "INBOX"}, {laptop, 0, "INBOX"}, {laptop, 1, "INBOX"}, {phone, 1, "Work"}},
			steps: []step{
				{kind: setFlag}, {kind: upload}, {kind: expunge}, {kind: upload, other: 3},
				{kind: deliverByNode}, {kind: deliverByNode, client: 3},
			},
		},
		"hints reach polled mailboxes": {
			nodes:   2,
			limit:   2,
			hidden:  []string{"NOTIFY"},
			clients: []profile{{phone, 0, "Work"}, {laptop, 1, "INBOX"}, {laptop, 1, "Work"}},
			steps:   []step{{kind: setFlag}, {kind: upload}, {kind: expunge}, {kind: deliverByNode}},
		},
		"a loss of events is repaired": {
			nodes:       2,
			reportDelay: 5 * time.Second,
			clients:     []profile{{phone, 0, "INBOX"}, {laptop, 1, "INBOX"}},
			steps:       []step{during(loseEvents, setFlag, 0), during(loseEvents, deliverByNode, 0)},
		},
		"NOTIFY covers mailboxes without a connection": {
			nodes:   1,
			limit:   1,
			clients: []profile{{phone, 0, "INBOX"}, {phone, 0, "Work"}, {phone, 0, "Lists"}},
			steps:   []step{{kind: deliver, client: 1}, {kind: flagAtBackend, client: 2}, {kind: expungeAtBackend, client: 1}},
		},
		"changes during a command": {
			nodes:   1,
			clients: []profile{{phone, 0, "INBOX"}},
			steps:   allChanges(shortSearch),
		},
		"changes during a series of commands": {
			nodes:   1,
			clients: []profile{{phone, 0, "INBOX"}},
			steps:   allChanges(series),
		},
		"changes during a series of commands that selects the mailbox again": {
			nodes:   1,
			clients: []profile{{phone, 0, "INBOX"}},
			steps:   allChanges(seriesAfterStatus),
		},
		"changes during a resync": {
			nodes:   1,
			clients: []profile{{phone, 0, "INBOX"}},
			steps: slices.Concat(
				overlaps(flagAtBackend, step{kind: deliver}),
				overlaps(flagAtBackend, step{kind: flagAtBackend}),
				overlaps(flagAtBackend, step{kind: expungeAtBackend})),
		},
		"hints during a resync": {
			nodes:       1,
			reportDelay: 5 * time.Second,
			clients:     []profile{{phone, 0, "INBOX"}},
			steps:       overlaps(deliverByNode, step{kind: deliverByNode}),
		},
		"hints during a poll": {
			nodes:   1,
			hidden:  []string{"IDLE", "NOTIFY"},
			clients: []profile{{phone, 0, "INBOX"}, {phone, 0, "Work"}},
			steps:   overlaps(deliverByNode, step{kind: deliverByNode, client: 1}),
		},
		"a refused IDLE is tried again": {
			nodes:   1,
			clients: []profile{{phone, 0, "INBOX"}},
			steps:   []step{{kind: refuseIdle}, {kind: deliver}},
		},
		"refused logins disturb nobody": {
			nodes:   1,
			hidden:  []string{"NOTIFY"},
			refusal: "NO [AUTHENTICATIONFAILED] Login rate limit exceeded",
			clients: []profile{{phone, 0, "INBOX"}, {phone, 0, "Work"}},
			steps:   []step{during(wrongPassword, read, 0), during(brokenAccount, deliver, 1)},
		},
		"another node takes over the webhook": {
			nodes:   3,
			clients: []profile{{phone, 0, "INBOX"}, {laptop, 1, "INBOX"}, {laptop, 2, "INBOX"}},
			steps: []step{
				{kind: deliver, pause: 2 * publishTime},
				during(killNode, deliver, 0),
				during(stopNode, deliver, 1),
				{kind: wait, pause: publishTime},
				{kind: setFlag},
			},
		},
	} {
		for backend, hidden := range backendKinds {
			t.Run(name+" "+backend, func(t *testing.T) {
				s := s
				s.hidden = append(strings.Fields(hidden), s.hidden...)
				s.dovecot = true
				s.roundTrip = 10 * time.Millisecond
				steps := s.steps
				s.steps = nil
				s.connectAll()
				s.steps = append(s.steps, steps...)
				simulate(t, &s)
			})
		}
	}
}

// TestManyChangesDuringCommand: the backend reports more changes during one command than a node keeps for
// the mailbox's watcher. The client is told of all of them at once.
func TestManyChangesDuringCommand(t *testing.T) {
	if testing.Short() {
		t.Skip("thousands of messages are slow under the race detector")
	}
	const doublings = 13
	for backend, hidden := range backendKinds {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			s := &scenario{
				nodes:     1,
				hidden:    strings.Fields(hidden),
				dovecot:   true,
				roundTrip: 10 * time.Millisecond,
				clients:   []profile{{phone, 0, "INBOX"}},
			}
			r := newRun(t, s, true)
			writer := r.writers[phone.account()]
			writer.run("SELECT INBOX")
			for range doublings {
				writer.run("COPY 2:* INBOX")
			}
			r.connect(0)
			c := r.online[0]

			c.done()
			from := c.position()
			r.backend.locked(func() {
				r.backend.duringSearch = func() { writer.run(`STORE 1:* +FLAGS.SILENT (\Flagged)`) }
			})
			c.run("UID SEARCH UID 1 NOT BODY " + shortNeedle)
			c.idle()
			elapse(time.Second)
			for _, number := range []int{1, 1 + 1<<doublings} {
				if c.find(from, hasPrefix(fmt.Sprintf("* %d FETCH", number))) == nil {
					t.Errorf("%s: the client is not told of message %d", backend, number)
				}
			}
		})
	}
}
