package imapimport_test

import (
	"context"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// TestRefusals checks that the import is only delayed if the server limits requests, restarts or
// loses connections.
func TestRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		command, answer string
		times           int
	}{
		"login refused for now":         {"LOGIN", "$ NO [UNAVAILABLE] later\r\n", 20},
		"too many connections":          {"LOGIN", "* BYE [LIMIT] too many connections\r\n" + hangUp, 20},
		"throttled LIST":                {"LIST", "$ NO Server Unavailable. 15\r\n", 10},
		"throttled EXAMINE":             {"EXAMINE", "$ NO [LIMIT] slow down\r\n", 20},
		"throttled FETCH":               {"UID FETCH 1:*", "$ NO [ALERT] Account exceeded command or bandwidth limits\r\n", 10},
		"bodies refused without a code": {"UID FETCH ", "$ NO Request is throttled. Suggested Backoff Time: 60000 milliseconds\r\n", 10},
		"throttled bodies":              {"UID FETCH 1:3", "$ NO [LIMIT] slow down\r\n", 20},
		"BYE before bodies":             {"UID FETCH 1:3", "* BYE going down\r\n" + hangUp, 1},
		"hangs up within a message":     {"UID FETCH 1:3", "* 1 FETCH (UID 1 FLAGS () INTERNALDATE \"" + farDate + "\" BODY[] {500}\r\nSubject: half" + hangUp, 1},
		"OK, but leaves two out":        {"UID FETCH 1:3", "* 1 FETCH (UID 9 FLAGS ())\r\n$ NO busy\r\n", 1},
	} {
		t.Run(name, func(t *testing.T) {
			server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c")}}
			times := c.times
			server.override = func(command string) string {
				flags := strings.HasPrefix(command, "UID FETCH 1:*") // the request for the flags of all messages, not for bodies
				if strings.HasPrefix(command, c.command) && flags == (c.command == "UID FETCH 1:*") && times > 0 {
					times--
					return c.answer
				}
				return ""
			}
			bring(t, server, func(n *localAccount) {
				begin := time.Now()
				n.whole()
				n.has("INBOX: a, b, c")
				if times != 0 || c.times > 2 && time.Since(begin) < time.Minute {
					t.Errorf("the server was asked %d times in %v", c.times-times, time.Since(begin))
				}
			})
		})
	}
}

// TestWrongPassword checks that the import gives up after few failed logins, since the server might
// lock out the user.
func TestWrongPassword(t *testing.T) {
	for answer, most := range map[string]int{"$ NO [AUTHENTICATIONFAILED] no\r\n": 1, "$ NO Login failed.\r\n": 2} {
		server := &oldServer{override: func(string) string { return answer }}
		bring(t, server, func(n *localAccount) {
			if _, err := n.sync(); err == nil {
				t.Error("no error for a wrong password")
			}
			if newCommands := server.newCommands(); len(newCommands) != most {
				t.Errorf("%s: %d attempts", answer, len(newCommands))
			}
		})
	}
}

// TestBrokenMessage: the server cannot send some messages. The import counts them and names them in
// warnings, imports the others, and tries again in the next run.
func TestBrokenMessage(t *testing.T) {
	for name, answer := range map[string]string{
		"hangs up": hangUp,
		"refuses":  "$ NO [SERVERBUG] Internal error occurred.\r\n",
		"left out": "",
		"no text":  "* 2 FETCH (UID 2 FLAGS () INTERNALDATE \"" + farDate + "\" BODY[] NIL)\r\n$ OK done\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c", "d"), newBox("Work", "", "w")}}
			broken := true
			server.override = func(command string) string {
				set, ok := strings.CutPrefix(command, "UID FETCH ")
				set, items, _ := strings.Cut(set, " ")
				if !ok || !broken || !strings.Contains(items, "BODY") || !within(set, 2) {
					return ""
				}
				if answer == "" { // respond with all other messages
					return server.uid("FETCH 1,3:4 (FLAGS BODY)", server.boxes[0]) + "$ OK done\r\n"
				}
				return answer
			}
			bring(t, server, func(n *localAccount) {
				r, err := n.sync()
				if err != nil || r.Complete() {
					t.Errorf("%+v %v", r, err)
				}
				n.has("INBOX: a, c, d", "Work: w")
				c := r.Report[0]
				if c.Found != 4 || c.Imported != 3 || len(c.Skipped) != 1 || c.Skipped[0].Messages != 1 {
					t.Errorf("%+v", c)
				}
				if !slices.ContainsFunc(n.warned, func(w string) bool { return strings.Contains(w, "INBOX: message with UID 2 is not imported") }) {
					t.Errorf("no warning about UID 2 in %q", n.warned)
				}
				broken = false
				n.whole()
				n.has("INBOX: a, c, d, b", "Work: w")
			})
		})
	}
}

// TestKeywordRefused checks that a message is imported even if the store refuses its keywords.
func TestKeywordRefused(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c")}}
	server.boxes[0].flag(1, `\Seen `+strings.Repeat("long", 100))
	bring(t, server, func(n *localAccount) {
		if r, err := n.sync(); err != nil || r.Complete() || r.Report[0].Imported != 3 {
			t.Errorf("%+v %v", r, err)
		}
		n.has(`INBOX: a, b \Seen, c`)
		n.whole() // the warning is not repeated
		server.boxes[0].flag(2, strings.Repeat("long", 100))
		if r, err := n.sync(); err != nil || r.Complete() {
			t.Errorf("%+v %v", r, err)
		}
		n.has(`INBOX: a, b \Seen, c`)
	})
}

// TestStoreFails checks that the result counts the missing messages if the store fails.
func TestStoreFails(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b")}}
	bring(t, server, func(n *localAccount) {
		whole := n.store
		n.store = full{n.store}
		r, err := n.sync()
		if mailbox.KindOf(err) != mailbox.OverQuota || len(r.Report) != 1 || r.Report[0].Found != 2 || r.Complete() {
			t.Errorf("%+v %v", r, err)
		}
		n.store = whole
		n.whole()
		n.has("INBOX: a, b")
	})
}

// full is a store that cannot store messages, because it is full.
type full struct{ imapimport.Store }

func (full) Append(context.Context, mailbox.ID, iter.Seq2[transfer.Message, error]) ([]imap.UID, error) {
	return nil, &mailbox.Error{Kind: mailbox.OverQuota, Op: "append"}
}

// TestRefusedFolder: the server always refuses to open one of the folders. The import must continue
// after a few seconds, and import the other folders.
func TestRefusedFolder(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("Broken", "", "x"), newBox("INBOX", "", "a"), newBox("Work", "", "b")}}
	server.override = func(command string) string {
		if command == `EXAMINE "Broken"` {
			return "$ NO Unable to open this mailbox.\r\n"
		}
		return ""
	}
	bring(t, server, func(n *localAccount) {
		begin := time.Now()
		r, err := n.sync()
		if err != nil || r.Complete() || len(r.Report) != 3 {
			t.Errorf("%+v %v", r, err)
		}
		n.has("INBOX: a", "Work: b")
		if !slices.ContainsFunc(n.warned, func(w string) bool { return strings.Contains(w, "Broken: ") && strings.Contains(w, "repair") }) {
			t.Errorf("no warning with the folder and the remedy in %q", n.warned)
		}
		if took := time.Since(begin); took > 20*time.Second {
			t.Errorf("the import took %v, which is too long", took)
		}
		if _, err := n.account().Inventory(n.Context()); err == nil || !strings.HasPrefix(err.Error(), "Broken: ") || !strings.Contains(err.Error(), "repair") {
			t.Errorf("the inventory does not name the folder and the remedy: %v", err)
		}
	})
}

// TestExpungeContradiction: the server reports different numbers of messages. In this case, Expunge
// must not delete anything.
func TestExpungeContradiction(t *testing.T) {
	for _, lie := range [][2]string{
		{"UID SEARCH ALL", "* SEARCH\r\n$ OK done\r\n"},
		{"EXAMINE", "* 0 EXISTS\r\n* OK [UIDVALIDITY 7] v\r\n$ OK done\r\n"},
	} {
		server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b")}}
		bring(t, server, func(n *localAccount) {
			n.whole()
			server.override = func(command string) string {
				if strings.HasPrefix(command, lie[0]) {
					return lie[1]
				}
				return ""
			}
			n.o.Expunge = true
			if r, err := n.sync(); err != nil || r.Complete() || r.Removed != 0 {
				t.Errorf("%+v %v", r, err)
			}
			n.has("INBOX: a, b")
		})
	}
}

// TestContradiction: the server counts more messages than it lists. The next run must import the
// missing ones.
func TestContradiction(t *testing.T) {
	for _, lie := range [][2]string{
		{"UID FETCH 1:*", "* 1 FETCH (UID 1 FLAGS ())\r\n$ OK done\r\n"},
		{"EXAMINE", "* 0 EXISTS\r\n* OK [UIDVALIDITY 7] v\r\n$ OK done\r\n"},
	} {
		server := &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{newBox("INBOX", "", "a", "b")}}
		server.override = func(command string) string {
			if strings.HasPrefix(command, lie[0]) {
				return lie[1]
			}
			return ""
		}
		bring(t, server, func(n *localAccount) {
			if r, err := n.sync(); err != nil || r.Complete() {
				t.Errorf("%+v %v", r, err)
			}
			server.override = nil
			n.whole()
			n.has("INBOX: a, b")
		})
	}
}

// TestLongThrottling checks that the import succeeds although the server refuses to send messages
// for a long time, without a reason.
func TestLongThrottling(t *testing.T) {
	for _, c := range []struct {
		messages string
		busy     time.Duration
	}{{"a", 5 * time.Minute}, {"a, b, c, d, e, f, g, h, i, j", 15 * time.Minute}} {
		server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", ""), newBox("New", "", strings.Split(c.messages, ", ")...)}}
		bring(t, server, func(n *localAccount) {
			begin := time.Now()
			server.override = func(command string) string {
				if strings.Contains(command, "BODY") && time.Since(begin) < c.busy {
					return "$ NO Request is throttled.\r\n"
				}
				return ""
			}
			n.whole()
			n.has("New: " + c.messages)
		})
	}
}
