package upstream

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// A failure is the way in which a twoMailboxes fails a command.
type failure string

const (
	refusesCommand  failure = "refuses"
	refusesFromNow  failure = "refuses this and all later commands"
	stopsHalfWay    failure = "refuses after half of the messages"
	othersExpunge   failure = "refuses, while another client expunges"
	hangsUpBefore   failure = "hangs up before"
	hangsUpAfter    failure = "hangs up after"
	skipsOneMessage failure = "leaves out a message"
)

// A storedMessage is a message of a twoMailboxes.
type storedMessage struct {
	original imap.UID // in INBOX
	deleted  bool
}

// A twoMailboxes is a server that keeps messages in INBOX and Other, and fails one command.
type twoMailboxes struct {
	boxes    map[string]map[imap.UID]storedMessage
	selected string
	next     imap.UID // in Other
	uidPlus  bool
	ignored  string // a command that has no effect in INBOX

	failure   failure
	untilFail int // number of commands with UIDs before the failing one
}

func (m *twoMailboxes) reply(command string) string {
	fields := strings.Fields(command)
	if fields[0] == "SELECT" || fields[0] == "EXAMINE" {
		m.selected = strings.Trim(fields[1], `"`)
	}
	if fields[0] != "UID" {
		return ""
	}
	const refusal = "$ NO [OVERQUOTA] that will do\n"
	verb := fields[1]
	set := fields[2]
	if verb == "SEARCH" {
		set = fields[slices.Index(fields[2:], "UID")+3]
	}
	uids := m.existing(setOfText(set))

	if verb == m.ignored && m.selected == mailbox.Inbox {
		return "$ OK ignored\n"
	}
	m.untilFail--
	switch {
	case m.untilFail < 0 && m.failure == refusesFromNow:
		return refusal
	case m.untilFail != -1:
	case m.failure == hangsUpBefore:
		return "\x00"
	case m.failure == hangsUpAfter:
		m.run(verb, command, uids)
		return "\x00"
	case m.failure == othersExpunge:
		maps.DeleteFunc(m.boxes[mailbox.Inbox], func(_ imap.UID, message storedMessage) bool { return message.deleted })
		return refusal
	case m.failure == stopsHalfWay && (verb != "COPY" || m.uidPlus): // RFC 9738
		return m.run(verb, command, uids[:len(uids)/2]) + refusal
	case m.failure == skipsOneMessage && verb == "COPY":
		uids = uids[1:]
	case m.failure != skipsOneMessage:
		return refusal
	}
	return m.run(verb, command, uids) + "$ OK done\n"
}

func (m *twoMailboxes) existing(set imap.UIDSet) []imap.UID {
	box := m.boxes[m.selected]
	return slices.DeleteFunc(uidset.List(set), func(uid imap.UID) bool { return box[uid].original == 0 })
}

// run applies a command to some messages, and returns the untagged responses.
func (m *twoMailboxes) run(verb, command string, uids []imap.UID) string {
	box := m.boxes[m.selected]
	first := m.next
	var found strings.Builder
	for _, uid := range uids {
		message := box[uid]
		if verb == "COPY" || verb == "MOVE" {
			m.boxes["Other"][m.next] = message
			m.next++
		}
		switch {
		case verb == "MOVE", verb == "EXPUNGE" && message.deleted:
			delete(box, uid)
		case verb == "STORE":
			message.deleted = strings.Contains(command, "+FLAGS")
			box[uid] = message
		case verb == "SEARCH" && (message.deleted || !strings.Contains(command, "DELETED")):
			fmt.Fprint(&found, " ", uid)
		}
	}
	switch {
	case verb == "SEARCH":
		return "* SEARCH" + found.String() + "\n"
	case m.next > first && m.uidPlus:
		return fmt.Sprintf("* OK [COPYUID 7 %s %d:%d] done\n", uidset.Of(uids...), first, m.next-1)
	}
	return ""
}

// count returns how often each message is in a mailbox, unless the next EXPUNGE would remove it.
func (m *twoMailboxes) count(name string) map[imap.UID]int {
	counts := map[imap.UID]int{}
	for _, message := range m.boxes[name] {
		if !message.deleted {
			counts[message.original]++
		}
	}
	return counts
}

// TestFailedTransferLosesNothing: after any failure at any step of COPY or MOVE, each message is in at
// least one mailbox, and the result tells the truth.
func TestFailedTransferLosesNothing(t *testing.T) {
	uids := every(800, 2) // they need two commands
	failures := []failure{refusesCommand, refusesFromNow, stopsHalfWay, othersExpunge, hangsUpBefore, hangsUpAfter, skipsOneMessage}
	for _, c := range []struct {
		move bool
		caps string
	}{{false, "UIDPLUS"}, {false, ""}, {true, "UIDPLUS MOVE"}, {true, "MOVE"}, {true, "UIDPLUS"}} {
		for _, how := range failures {
			for step, wasReached := 0, true; wasReached; step++ {
				m := &twoMailboxes{next: 100, uidPlus: strings.Contains(c.caps, "UIDPLUS"), failure: how, untilFail: step}
				m.boxes = map[string]map[imap.UID]storedMessage{mailbox.Inbox: {}, "Other": {}}
				for _, uid := range uidset.List(uids) {
					m.boxes[mailbox.Inbox][uid] = storedMessage{original: uid}
				}
				t.Run(fmt.Sprintf("move %t with %q: %s at step %d", c.move, c.caps, how, step), func(t *testing.T) {
					oddServer(t, c.caps, m.reply, nil, func(s *testStore, _ *scriptedServer) {
						s.login()
						transfer := s.Copy
						if c.move {
							transfer = s.Move
						}
						_, err := transfer(s.Context(), s.lookup("INBOX").ID, s.lookup("Other").ID, uids)
						m.check(s.T, uids, c.move, err)
					})
				})
				wasReached = m.untilFail < 0
			}
		}
	}
}

// TestMoveWithoutRights: at a server without MOVE, a user who may not remove messages gets a refusal, and
// both mailboxes stay as they were.
func TestMoveWithoutRights(t *testing.T) {
	rights := func(letters string) string { return "* MYRIGHTS INBOX " + letters + "\n$ OK done\n" }
	for name, c := range map[string]struct {
		myRights string // the answer; empty: the server lacks ACL
		ignored  string
		copies   bool
		old      bool // the server has only the rights of RFC 2086
	}{
		"STORE is ignored":    {ignored: "STORE", copies: true},
		"EXPUNGE is ignored":  {ignored: "EXPUNGE", copies: true},
		"no t":                {myRights: rights("lrsied"), ignored: "STORE"},
		"no e":                {myRights: rights(`"lrsitd"`), ignored: "EXPUNGE"},
		"neither":             {myRights: rights("lrsi"), ignored: "STORE"},
		"both":                {myRights: rights("lrte"), copies: true},
		"RFC 2086":            {myRights: rights("lrd"), old: true, copies: true},
		"Courier without x":   {myRights: rights("acilrsw"), old: true, copies: true},
		"MYRIGHTS is refused": {myRights: "$ NO not now\n", copies: true},
		"no rights are named": {myRights: "$ OK done\n", copies: true},
		"another response":    {myRights: "* QUOTAROOT INBOX x\n$ OK done\n", copies: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := &twoMailboxes{next: 100, uidPlus: true, ignored: c.ignored, untilFail: -1}
			m.boxes = map[string]map[imap.UID]storedMessage{mailbox.Inbox: {1: {original: 1}, 2: {original: 2}}, "Other": {}}
			caps := "UIDPLUS"
			if c.myRights != "" {
				caps += " ACL"
			}
			if c.myRights != "" && !c.old {
				caps += " RIGHTS=texk"
			}
			reply := func(command string) string {
				if command == `MYRIGHTS "INBOX"` {
					return c.myRights
				}
				return m.reply(command)
			}
			oddServer(t, caps, reply, nil, func(s *testStore, _ *scriptedServer) {
				s.login()
				_, err := s.Move(s.Context(), s.lookup("INBOX").ID, s.lookup("Other").ID, uidRange(1, 2))
				if c.ignored == "" {
					s.must(err)
				} else {
					s.kind(err, mailbox.NoPerm)
				}
				m.check(s.T, uidRange(1, 2), true, err)
				same(t, "copies were made", m.next > 100, c.copies)
			})
		})
	}
}

// check compares the mailboxes with the result of a transfer.
func (m *twoMailboxes) check(t testing.TB, uids imap.UIDSet, move bool, err error) {
	source, dest := m.count(mailbox.Inbox), m.count("Other")
	// A server's own MOVE may stop half way, and need not say so (RFC 6851 §3.3).
	isSilent := move && !m.uidPlus && m.failure == stopsHalfWay
	for _, uid := range uidset.List(uids) {
		var isRight bool
		switch {
		case isSilent, err == nil && m.failure == skipsOneMessage, mailbox.KindOf(err) == mailbox.Unknown:
			isRight = source[uid]+dest[uid] > 0 && dest[uid] <= 1
		case err == nil:
			isRight = dest[uid] == 1 && (source[uid] == 0) == move
		default:
			isRight = source[uid] == 1 && dest[uid] == 0
		}
		if !isRight {
			t.Fatalf("after the result %v, UID %d is %d times in the source and %d times in the destination", err, uid, source[uid], dest[uid])
		}
	}
}

func TestMoveRepeatsASkippedExpunge(t *testing.T) {
	m := &twoMailboxes{next: 100, uidPlus: true, ignored: "EXPUNGE", untilFail: -1}
	m.boxes = map[string]map[imap.UID]storedMessage{mailbox.Inbox: {1: {original: 1}, 2: {original: 2}}, "Other": {}}
	reply := func(command string) string {
		answer := m.reply(command)
		if strings.HasPrefix(command, "UID EXPUNGE") {
			m.ignored = ""
		}
		return answer
	}
	oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		_, err := s.Move(s.Context(), s.lookup("INBOX").ID, s.lookup("Other").ID, uidRange(1, 2))
		s.must(err)
		m.check(s.T, uidRange(1, 2), true, err)
	})
}

// TestMoveThatRemovesOnlySomeMessages: at a server without MOVE, the copies stay as soon as one message is
// gone from the source.
func TestMoveThatRemovesOnlySomeMessages(t *testing.T) {
	for _, removable := range []imap.UIDSet{uidRange(1, 1), uidRange(1, 2)} {
		t.Run(removable.String(), func(t *testing.T) {
			m := &twoMailboxes{next: 100, uidPlus: true, ignored: "EXPUNGE", untilFail: -1}
			inbox := map[imap.UID]storedMessage{1: {original: 1}, 2: {original: 2}, 3: {original: 3}}
			m.boxes = map[string]map[imap.UID]storedMessage{mailbox.Inbox: inbox, "Other": {}}
			reply := func(command string) string {
				if strings.HasPrefix(command, "UID EXPUNGE") {
					maps.DeleteFunc(inbox, func(uid imap.UID, _ storedMessage) bool { return removable.Contains(uid) })
				}
				return m.reply(command)
			}
			oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, _ *scriptedServer) {
				s.login()
				_, err := s.Move(s.Context(), s.lookup("INBOX").ID, s.lookup("Other").ID, uidRange(1, 3))
				s.kind(err, mailbox.Unknown)
				m.check(s.T, uidRange(1, 3), true, err)
				same(t, "messages that stay in the source", len(m.count(mailbox.Inbox)), len(inbox))
			})
		})
	}
}
