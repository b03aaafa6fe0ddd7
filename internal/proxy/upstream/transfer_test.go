package upstream

import (
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// every returns n UIDs from 4,000,000,000 on, with a given distance.
func every(n int, apart imap.UID) (set imap.UIDSet) {
	for i := range imap.UID(n) {
		uid := 4_000_000_000 + apart*i
		set = append(set, imap.UIDRange{Start: uid, Stop: uid})
	}
	return set
}

// A copyServer copies messages until it refuses a command.
type copyServer struct {
	there   imap.UIDSet
	caps    string
	refuses string   // prefix of the commands that it refuses
	first   int      // number of these commands that it accepts before
	next    imap.UID // UID of the next copy
	copies  []string // the sets copied
	verbs   []string
	deleted imap.UIDSet // messages with \Deleted
	expunge bool        // another client expunges when this one's EXPUNGE is refused
}

func (c *copyServer) reply(command string) string {
	verb, rest, _ := strings.Cut(strings.TrimPrefix(command, "UID "), " ")
	c.verbs = append(c.verbs, verb)
	if c.refuses != "" && strings.HasPrefix(command, c.refuses) {
		if c.first--; c.first < 0 {
			if c.expunge && verb == "EXPUNGE" {
				c.there, c.deleted = uidset.Subtract(c.there, c.deleted), nil
			}
			return "$ NO [OVERQUOTA] that will do\n"
		}
	}
	switch verb {
	case "SEARCH":
		if strings.HasPrefix(rest, "UID 100") { // the copies, after their EXPUNGE
			return "* SEARCH\n$ OK done\n"
		}
		if strings.HasSuffix(rest, " DELETED") {
			return "* SEARCH " + strings.ReplaceAll(c.deleted.String(), ",", " ") + "\n$ OK done\n"
		}
		return "* SEARCH " + strings.ReplaceAll(c.there.String(), ",", " ") + "\n$ OK done\n"
	case "COPY", "MOVE":
		set, _, _ := strings.Cut(rest, " ")
		c.copies = append(c.copies, set)
		if !strings.Contains(c.caps, "UIDPLUS") {
			return ""
		}
		from := uidset.Intersect(setOfText(set), c.there)
		n := imap.UID(uidset.Count(from))
		c.next += n
		return fmt.Sprintf("* OK [COPYUID 7 %s %d:%d] done\n$ OK done\n", from, c.next-n, c.next-1)
	case "STORE":
		set, flags, _ := strings.Cut(rest, " ")
		uids := uidset.Intersect(setOfText(set), c.there)
		c.deleted = uidset.Subtract(c.deleted, uids)
		if strings.HasPrefix(flags, "+") {
			c.deleted.AddSet(uids)
		}
	}
	return ""
}

// TestManyUIDsAreCopied: Copy copies all messages or none, even if it needs several commands.
func TestManyUIDsAreCopied(t *testing.T) {
	const many = 1500
	for name, c := range map[string]struct {
		copier copyServer
		uids   imap.UIDSet
		move   bool
		kind   mailbox.Kind // 0: no error
		verbs  string
		copies int // number of successful commands
	}{
		"every second": {copyServer{there: every(2*many, 1), caps: "UIDPLUS"}, every(many, 2), false, 0, "COPY COPY COPY", 3},
		"refused": {copyServer{there: every(2*many, 1), caps: "UIDPLUS", refuses: "UID COPY", first: 2}, every(many, 2), false, mailbox.OverQuota,
			"COPY COPY COPY SELECT STORE EXPUNGE SEARCH SEARCH", 2},
		"refused immediately": {copyServer{there: every(2*many, 1), caps: "UIDPLUS", refuses: "UID COPY"}, every(many, 2), false, mailbox.OverQuota, "COPY", 0},
		"refused, and the copies stay": {copyServer{there: every(2*many, 1), caps: "UIDPLUS", refuses: "UID", first: 2}, every(many, 2), false, mailbox.Unknown,
			"COPY COPY COPY SELECT STORE", 2},
		"refused without UIDPLUS": {copyServer{there: every(2*many, 1), refuses: "UID COPY", first: 2}, every(many, 2), false, mailbox.Unknown, "COPY COPY COPY", 2},
		"a move that cannot mark": {copyServer{there: every(3, 2), caps: "UIDPLUS", refuses: "UID STORE 4"}, every(3, 2), true, mailbox.OverQuota,
			"SEARCH SEARCH COPY STORE STORE SEARCH SEARCH SELECT STORE EXPUNGE SEARCH SEARCH", 1},
		"a move that cannot expunge": {copyServer{there: every(3, 2), deleted: every(1, 2), caps: "UIDPLUS", refuses: "UID EXPUNGE 4"}, every(3, 2), true, mailbox.OverQuota,
			"SEARCH SEARCH COPY STORE EXPUNGE STORE SEARCH SEARCH SELECT STORE EXPUNGE SEARCH SEARCH", 1},
		"a move after which all commands fail": {copyServer{there: every(3, 2), caps: "UIDPLUS", refuses: "UID", first: 4}, every(3, 2), true, mailbox.Unknown,
			"SEARCH SEARCH COPY STORE EXPUNGE STORE SEARCH SEARCH", 1},
		"a move while others expunge": {copyServer{there: every(3, 2), caps: "UIDPLUS", refuses: "UID EXPUNGE 4", expunge: true}, every(3, 2), true, mailbox.Unknown,
			"SEARCH SEARCH COPY STORE EXPUNGE STORE SEARCH SEARCH", 1},
		"a move in pieces": {copyServer{there: every(2*many, 1), caps: "UIDPLUS MOVE", refuses: "UID MOVE", first: 1}, every(many, 2), true, mailbox.Unknown, "MOVE MOVE", 1},
	} {
		t.Run(name, func(t *testing.T) {
			o := &c.copier
			o.next = 100
			marked := o.deleted.String()
			oddServer(t, o.caps, o.reply, nil, func(s *testStore, st *scriptedServer) {
				s.login()
				from, to := s.lookup("INBOX").ID, s.lookup("Other").ID
				st.came()
				o.verbs = nil
				transfer := s.Copy
				if c.move {
					transfer = s.Move
				}
				done, err := transfer(s.Context(), from, to, c.uids)
				verbs := strings.TrimPrefix(strings.Join(o.verbs, " "), "SELECT ")
				if (err != nil || c.kind != 0) && mailbox.KindOf(err) != c.kind || verbs != c.verbs || len(o.copies) != c.copies {
					t.Errorf("%v: %s, %d copied", err, verbs, len(o.copies))
				}
				if err != nil && mailbox.KindOf(err) != mailbox.Unknown && o.deleted.String() != marked {
					t.Errorf("the next EXPUNGE would remove %s", o.deleted)
				}
				var copied imap.UIDSet
				for _, set := range o.copies {
					copied = append(copied, setOfText(set)...)
				}
				if err == nil && fmt.Sprint(uidset.Intersect(copied, o.there)) != fmt.Sprint(c.uids) {
					t.Errorf("other messages were copied: %s", copied)
				}
				if (err == nil || mailbox.KindOf(err) == mailbox.Unknown) != (len(done.Source) > 0) {
					t.Errorf("%v, and %s", err, done.Source)
				}
				for _, line := range st.came() {
					moved := c.move && line == "UID EXPUNGE "+c.uids.String()
					if strings.HasPrefix(line, "UID EXPUNGE") && !moved && line != fmt.Sprintf("UID EXPUNGE 100:%d", o.next-1) {
						t.Errorf("%.100s", line)
					}
				}
			})
		})
	}
}
