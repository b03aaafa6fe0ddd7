package election

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// maxHeld limits the changes of a mailbox that wait for a confirmation. More are published.
const maxHeld = 256

// A role says what a node does with the changes that it finds in a mailbox.
type role uint8

const (
	undecided role = iota // holds them until its claim is decided
	leader                // publishes them
	standby               // holds them until the leader has confirmed that it leads
)

// A candidacy is this node's state for a mailbox that it watches. Election.mu guards it, and is
// held during all functions of this file.
//
// Invariant: while changes are held, a question is open, and each answer or failure either opens
// the next one or disposes of the changes.
type candidacy struct {
	box      mailbox.ID
	watches  int32     // 0 while only held changes keep the candidacy
	since    time.Time // the mailbox was watched without a break
	able     bool
	role     role
	home     string   // the node that got the last claim
	rival    string   // the leader according to the home, if that is another node
	question uint64   // number of the open claim or check; 0: none. Answers to others are outdated.
	standbys []string // nodes that rely on this one

	held    []heldChange
	covered int // number of held changes that were found before the open check

	backup
}

// A heldChange waits for a confirmation.
type heldChange struct {
	event mailbox.Event
	found time.Time
}

// serves reports whether other nodes may rely on this one.
func (c *candidacy) serves() bool { return c.watches > 0 && c.able && c.role == leader }

// claim asks the home who leads. If that is nobody, or the node named replace, this node wins.
func (e *Election) claim(c *candidacy, replace string) {
	home := e.homeOf(c.box)
	if c.home != "" && c.home != home {
		e.send(c.home, entry{op: opRelease, box: c.box})
	}
	c.home = home
	e.ask(c, home, entry{op: opClaim, box: c.box, node: replace})
}

// doubtLead makes a leader that was not able claim again. A successor may have published the changes
// that it finds now.
func (e *Election) doubtLead(c *candidacy) {
	c.role = undecided
	e.claim(c, "")
}

// check asks the rival whether it leads.
func (e *Election) check(c *candidacy) {
	c.covered = len(c.held)
	e.ask(c, c.rival, entry{op: opCheck, box: c.box})
}

func (e *Election) ask(c *candidacy, to string, question entry) {
	e.serial++
	c.question = e.serial
	question.question = e.serial
	e.send(to, question)
}

// asker returns the candidacy that waits for the answer to an entry, or nil.
func (e *Election) asker(sent entry) *candidacy {
	c := e.candidacies[sent.box]
	if c == nil || sent.question == 0 || c.question != sent.question {
		return nil
	}
	return c
}

// answered handles the answer to an entry.
func (e *Election) answered(sent entry, a answer) {
	c := e.asker(sent)
	if c == nil {
		return
	}
	c.question = 0
	switch {
	case sent.op == opClaim && (a.leader == e.self || a.leader == ""):
		e.setRole(c, leader)
	case sent.op == opClaim:
		c.rival = a.leader
		e.check(c)
	case a.leader == c.rival:
		e.leaveToRival(c, time.Now().Add(-a.watched))
		e.setRole(c, standby)
	case c.able:
		e.claim(c, c.rival)
	default: // two nodes that are not able would replace each other for ever
		e.setRole(c, leader)
	}
	e.settle(c)
}

// leaveToRival disposes of the changes that a confirmation covers. The rival cannot find those that
// are older than its watch.
func (e *Election) leaveToRival(c *candidacy, watchedSince time.Time) {
	for _, change := range c.held[:c.covered] {
		if change.found.Before(watchedSince) {
			e.publish(change.event)
		} else {
			c.keep(change.event)
		}
	}
	c.held = append([]heldChange(nil), c.held[c.covered:]...)
}

// unanswered handles an entry whose request to a node has failed.
func (e *Election) unanswered(to string, sent entry) {
	switch sent.op {
	case opCheck:
		e.answered(sent, answer{})
	case opClaim:
		c := e.asker(sent)
		if c == nil {
			return
		}
		if e.homeOf(c.box) == to { // otherwise the next home decides in a moment
			e.setRole(c, leader)
		}
		e.claim(c, sent.node)
		e.settle(c)
	default:
		e.sendAgain(to, sent)
	}
}

func (e *Election) setRole(c *candidacy, r role) {
	if (c.role == standby) != (r == standby) {
		e.changed = append(e.changed, c.box)
		pause.Wake(e.wake)
	}
	c.role = r
	if r == leader {
		e.publishHeld(c)
	}
}

func (e *Election) publishHeld(c *candidacy) {
	e.publishKept(c)
	for _, change := range c.held {
		e.publish(change.event)
	}
	c.held = nil
	c.covered = 0
}

func (e *Election) publish(event mailbox.Event) {
	e.outbox = append(e.outbox, event)
	pause.Wake(e.wake)
}

// settle sends the messages that a change of c makes necessary, and removes c when it has ended.
func (e *Election) settle(c *candidacy) {
	if e.candidacies[c.box] != c { // an answer of this node itself has ended it
		return
	}
	if !c.serves() {
		for _, node := range c.standbys {
			e.send(node, entry{op: opReclaim, box: c.box})
		}
		c.standbys = nil
	}
	e.awaitLeader(c)
	switch {
	case len(c.held) > 0 && c.question == 0:
		e.check(c)
	case len(c.held) == 0 && c.watches == 0:
		delete(e.candidacies, c.box)
		e.send(c.home, entry{op: opRelease, box: c.box})
	}
}

// confirm answers a check of another node.
func (e *Election) confirm(from string, box mailbox.ID) answer {
	c := e.candidacies[box]
	if c == nil || !c.serves() {
		return answer{}
	}
	if !slices.Contains(c.standbys, from) {
		c.standbys = append(c.standbys, from)
	}
	return answer{leader: e.self, watched: time.Since(c.since)}
}
