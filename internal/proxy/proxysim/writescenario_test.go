package proxysim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// A writeKind is a writing command of a client.
type writeKind string

// Writes that need a selected mailbox.
const (
	storeFlag    writeKind = "STORE"
	copyMail     writeKind = "COPY"
	moveMail     writeKind = "MOVE"
	expungeMail  writeKind = "EXPUNGE"
	closeMailbox writeKind = "CLOSE"
	download     writeKind = "FETCH"
)

// Writes that need none.
const (
	appendMail    writeKind = "APPEND"
	createMailbox writeKind = "CREATE"
	renameMailbox writeKind = "RENAME"
	deleteMailbox writeKind = "DELETE"
	subscribe     writeKind = "SUBSCRIBE"
)

var (
	selectedWrites = []writeKind{storeFlag, copyMail, moveMail, expungeMail, closeMailbox, download}
	sideWrites     = []writeKind{appendMail, appendMail, appendMail, createMailbox, renameMailbox, deleteMailbox, subscribe}
)

// An interference is a change that is made directly at the backend.
type interference string

const (
	noInterference interference = ""
	newMail        interference = "new mail"
	markRead       interference = "mark as read"
	markUnread     interference = "mark as unread"
	// replaceMailbox renames a mailbox, and creates another one with its name. That happens when the
	// write has reached the backend, so that no earlier answer can show it.
	replaceMailbox interference = "replace a mailbox"
)

// A departure is the way in which a client leaves its mailbox, right after a write.
type departure string

const (
	stays       departure = ""
	logsOut     departure = "LOGOUT"
	unselects   departure = "UNSELECT"
	renames     departure = "renames its mailbox"
	hangsUp     departure = "hangs up"
	stopsItself departure = "its node stops"
)

// A writeStep is one write. A client that is not connected logs in first.
type writeStep struct {
	client       int
	selects      string // the mailbox that the client selects first; may be empty
	kind         writeKind
	target       string // of APPEND, COPY and MOVE
	choice       int    // chooses the message, or the mailbox to replace
	interference interference
	departure    departure
	pause        time.Duration // before the next step
}

// A writeScenario has the clients of one account, most of which share their connections.
type writeScenario struct {
	scenario
	writes []writeStep
}

func newWriteScenario(seed uint64) *writeScenario {
	r := rand.New(rand.NewPCG(seed, 1))
	s := &writeScenario{
		nodes:       pick(r, 1, 1, 2),
		hidden:      strings.Fields("OBJECTID " + pick(r, "", "", "QRESYNC", "MOVE", "IDLE NOTIFY", "QRESYNC CONDSTORE NOTIFY MOVE")),
		dovecot:     pick(r, true, false),
		noWebhooks:  seed%4 == 0,
		noTrust:     pick(r, false, false, true),
		roundTrip:   pick(r, time.Millisecond, 10*time.Millisecond, 30*time.Millisecond),
		reportDelay: pick(r, 0, 500*time.Millisecond, 5*time.Second),
	}
	if seed%5 == 2 {
		s.jitter = 100 * time.Millisecond
		s.jitterSeed = seed
	}
	for range 2 + r.IntN(3) {
		s.clients = append(s.clients, profile{secret: pick(r, phone, phone, phone, laptop), node: pick(r, 0, 0, r.IntN(s.nodes))})
	}
	if r.IntN(5) == 0 {
		s.limit = s.mostSessionsOfUser()
	}
	for range 12 {
		s.writes = append(s.writes, randomWrite(r, len(s.clients)))
	}
	return s
}

func randomWrite(r *rand.Rand, clients int) writeStep {
	st := writeStep{
		client:       r.IntN(clients),
		selects:      pick(r, "", pick(r, mailboxes...)),
		kind:         pick(r, pick(r, selectedWrites...), pick(r, sideWrites...)),
		target:       pick(r, mailboxes...),
		choice:       r.IntN(100),
		interference: pick(r, noInterference, newMail, markRead, markUnread, replaceMailbox, replaceMailbox),
		departure:    pick(r, stays, stays, stays, stays, logsOut, logsOut, unselects, hangsUp),
		pause:        pick(r, 0, 0, 50*time.Millisecond, time.Second),
	}
	if r.IntN(40) == 0 {
		st.departure = stopsItself
	}
	return st
}

func (s *writeScenario) String() string {
	return fmt.Sprintf("%v\nwithout trust %t, writes: %+v", &s.scenario, s.noTrust, s.writes)
}
