package upstream

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// replying returns a function for oddServer and messageServer. A command gets the answer whose key is
// its longest beginning, followed by OK unless the answer has a "$".
func replying(answers map[string]string) func(string) string {
	return func(command string) string {
		best := ""
		for prefix := range answers {
			if strings.HasPrefix(command, prefix) && len(prefix) > len(best) {
				best = prefix
			}
		}
		if best == "" || strings.Contains(answers[best], "$") {
			return answers[best]
		}
		return answers[best] + "$ OK done\n"
	}
}

// TestUnreadableMessage checks that an existing message is delivered, or that the error claims no
// expunge.
func TestUnreadableMessage(t *testing.T) {
	const header = "Date: 3 Feb 2024 04:05:06 +0100\nSubject: hi\n\n"
	const envelope = `ENVELOPE=("3 Feb 2024 04:05:06 +0100" "hi" NIL NIL NIL NIL NIL NIL NIL NIL)`
	for name, c := range map[string]struct {
		items, sent, end, want string
		kind                   mailbox.Kind
	}{
		"NIL text":            {items: "BODY[TEXT]", sent: "BODY[TEXT] NIL", want: "BODY[TEXT]=NIL"},
		"NIL envelope":        {items: "ENVELOPE", sent: "ENVELOPE NIL", want: envelope},
		"one quote":           {items: "ENVELOPE", sent: `ENVELOPE (NIL "a 5" disk" NIL)`, want: envelope},
		"two quotes":          {items: "ENVELOPE", sent: `ENVELOPE (NIL "a "b" c" NIL)`, want: envelope},
		"further parentheses": {items: "ENVELOPE", sent: `(ENVELOPE (NIL))`, want: envelope},
		"a body behind a quote": {items: "(ENVELOPE BODY[1])", sent: "ENVELOPE (\"a\" b\") BODY[1] {13}\n* 0 EXPUNGE\n",
			want: envelope + ` BODY[1]="x"`},
		"date":            {items: "INTERNALDATE", sent: `INTERNALDATE "00-Jan-0000 00:00:00 +0000"`, want: `INTERNALDATE=" 3-Feb-2024 04:05:06 +0100"`},
		"size":            {items: "RFC822.SIZE", sent: "RFC822.SIZE -1", want: "RFC822.SIZE=49"},
		"structure":       {items: "BODY", sent: `BODY ("TEXT" "HTML"" NIL)`, want: `BODY=("text" "plain" ("charset" "us-ascii") NIL NIL "7bit" 1 0)`},
		"no text":         {items: "BODY[2]", sent: "FLAGS ()", kind: mailbox.Unavailable},
		"called expunged": {items: "BODY[2]", sent: "FLAGS ()", end: "$ NO [EXPUNGEISSUED] gone\n", kind: mailbox.Unavailable},
		"refused":         {items: "BODY[2]", sent: "FLAGS ()", end: "$ NO it cannot be converted\n", kind: mailbox.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			s := messageServer(replying(map[string]string{
				"UID FETCH":                           "* 1 FETCH (UID 1 " + c.sent + ")\n" + c.end,
				"UID SEARCH":                          "* SEARCH 1\n",
				"UID FETCH 1 (UID BODY.PEEK[HEADER])": "* 1 FETCH (UID 1 BODY[HEADER] {48}\n" + header + ")\n",
				"UID FETCH 1 (UID BODY.PEEK[])":       "* 1 FETCH (BODY[] {49}\n" + header + "x UID 1)\n",
				"UID FETCH 1 (UID BODY.PEEK[1])":      "* 1 FETCH (UID 1 BODY[1] \"x\")\n",
			}))
			got, err := s.read(t).fetch(uidSet(1, 2), c.items)
			if !strings.EqualFold(strings.TrimPrefix(strings.Join(got, ";"), "1 "), c.want) || mailbox.KindOf(err) != c.kind || (err == nil) != (c.kind == 0) {
				t.Errorf("got %q, %v; want %s", got, err, c.want)
			}
		})
	}
}

// TestRepairKeepsOrder checks that messages wait for the repair of an earlier one.
func TestRepairKeepsOrder(t *testing.T) {
	s := messageServer(replying(map[string]string{
		"UID FETCH":  "* 1 FETCH (UID 1 BODY[TEXT] \"a\")\n* 2 FETCH (UID 2 BODY[TEXT] NIL)\n* 3 FETCH (UID 3 BODY[TEXT] {1}\nc)\n",
		"UID SEARCH": "* SEARCH 2 3\n",
	}))
	got, err := s.read(t).fetch(uidSet(1, 3), "BODY[TEXT]")
	sameLines(t, fmt.Sprint("error ", err), got, []string{`1 BODY[TEXT]="a"`, "2 BODY[TEXT]=NIL", `3 BODY[TEXT]="c"`})
}

// TestOddListings checks that a mailbox opens with its existing messages and their flags.
func TestOddListings(t *testing.T) {
	const one, two, three = "* 1 FETCH (UID 1 FLAGS ())\n", "* 2 FETCH (UID 2 FLAGS (\\Seen))\n", "* 3 FETCH (UID 3 FLAGS ())\n"
	for name, c := range map[string]struct{ exists, rows, found string }{
		"newest first":        {"3", three + two + one, ""},
		"two responses":       {"3", one + "* 2 FETCH (UID 2)\n" + three + "* 2 FETCH (FLAGS (\\Seen))\n", ""},
		"number 0":            {"3", one + "* 0 FETCH (UID 2 FLAGS (\\Seen))\n" + three, "1 2 3"},
		"count too high":      {"5", one + two + three, "1 2 3"},
		"a gap in numbers":    {"4", one + two + "* 4 FETCH (UID 3 FLAGS ())\n", "1 2 3"},
		"a message refused":   {"3", one + three + "$ NO some messages cannot be found\n", "1 2 3"},
		"a row is unreadable": {"3", one + "* 2 FETCH (UID 2 FLAGS (\\Seen\n" + three, "1 2 3"},
	} {
		t.Run(name, func(t *testing.T) {
			oddServer(t, "IDLE", replying(map[string]string{
				"EXAMINE":               "* " + c.exists + " EXISTS\n* OK [UIDVALIDITY 7] x\n* OK [UIDNEXT 10] x\n",
				"UID FETCH":             c.rows,
				"UID SEARCH ALL":        "* SEARCH " + c.found + "\n",
				"UID SEARCH UID 2":      "* SEARCH 2\n",
				"UID SEARCH UID 2 ":     "* SEARCH\n",
				"UID SEARCH UID 2 SEEN": "* SEARCH 2\n",
			}), nil, func(s *testStore, _ *scriptedServer) {
				s.login()
				b := s.boxes[s.lookup("INBOX").ID][0]
				f := b.source.newSyncer().(*mirrorSyncer)
				s.must(b.session.Run(s.Context(), b.want(true).need(), func(c *imapclient.Conn) error {
					c.Updates = func(u imapclient.Update) { f.update(u) }
					_, err := f.begin(s.Context(), c)
					return err
				}))
				snapshot := f.m.Snapshot()
				same(t, "UIDs", snapshot.UIDs.String(), "1:3")
				same(t, "unseen", snapshot.Counts.Unseen, 2)
			})
		})
	}
}

// TestOddUIDValidity checks that STATUS and SELECT lead to the same valid number.
func TestOddUIDValidity(t *testing.T) {
	for _, c := range []struct {
		status, selected string
		want             uint32
	}{
		{"UIDVALIDITY 0", "0", 1}, {"", "9", 9}, {"UIDVALIDITY 4294967296", "4294967296", 1},
		{"UIDVALIDITY 1700000000000", "1700000000000", 1700000000000 % (1 << 32)}, {"UIDVALIDITY -2", "-2", 1<<32 - 2},
	} {
		oddServer(t, "UIDPLUS", replying(map[string]string{
			"STATUS":  "* STATUS INBOX (MESSAGES 3 UIDNEXT 4 " + c.status + ")\n",
			"EXAMINE": "* 3 EXISTS\n* OK [UIDVALIDITY " + c.selected + "] x\n",
			"SELECT":  "* 3 EXISTS\n* OK [UIDVALIDITY " + c.selected + "] x\n",
		}), nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			info := s.lookup("INBOX")
			same(t, "UIDVALIDITY", info.UIDValidity, c.want)
			s.flag(info.ID, uidRange(1, 1), imap.StoreFlagsAdd, imap.FlagSeen)
		})
	}
}

// TestWrongCopyUID checks that clients get no COPYUID that cannot be true, and that it ends no
// session.
func TestWrongCopyUID(t *testing.T) {
	for code, want := range map[string]string{"7 1:2 10:11": "10:11", "8 1:2 10:11": "", "7 10:11 1:2": "", "7 1:2 10": "", "7 1:2 10,10": "", "7 1:2 1:2": ""} {
		oddServer(t, "UIDPLUS", replying(map[string]string{"UID COPY": "$ OK [COPYUID " + code + "] done\n"}), nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			copied, err := s.Copy(s.Context(), s.lookup("INBOX").ID, s.lookup("Other").ID, uidRange(1, 2))
			s.must(err)
			same(t, code, copied.Dest.String(), want)
			same(t, "events", s.published(), []string(nil))
		})
	}
}

// TestCopyToReplacedMailbox checks that low UIDs are right in a mailbox that was created anew.
func TestCopyToReplacedMailbox(t *testing.T) {
	answers := map[string]string{"UID COPY": "$ OK [COPYUID 8 1:2 1:2] done\n"}
	oddServer(t, "UIDPLUS", replying(answers), nil, func(s *testStore, st *scriptedServer) {
		s.login()
		from, to := s.lookup("INBOX").ID, s.lookup("Other").ID
		st.set(func() { answers["STATUS"] = "* STATUS Other (MESSAGES 2 UIDNEXT 3 UIDVALIDITY 8)\n" })
		copied, err := s.Copy(s.Context(), from, to, uidRange(1, 2))
		s.must(err)
		same(t, "copies", fmt.Sprint(copied.UIDValidity, copied.Dest), "8 1:2")
		same(t, "events", s.published(), []string{"uidvalidity Other"})
	})
}

// TestMoveKeepsUncopied checks that an emulated MOVE reads all SEARCH responses, and removes no
// message that COPY has left out.
func TestMoveKeepsUncopied(t *testing.T) {
	for code, expunged := range map[string]bool{"1:3 11:13": true, "1:2 11:12": false} {
		oddServer(t, "UIDPLUS", replying(map[string]string{
			"UID SEARCH": "* SEARCH 1\n* SEARCH 2\n* SEARCH 3\n", "UID COPY 1:3": "$ OK [COPYUID 7 " + code + "] done\n",
			"UID EXPUNGE": "* 3 EXPUNGE\n* 2 EXPUNGE\n* 1 EXPUNGE\n",
		}), nil, func(s *testStore, st *scriptedServer) {
			s.login()
			_, err := s.Move(s.Context(), s.lookup("INBOX").ID, s.lookup("Other").ID, uidRange(1, 3))
			same(t, code, [2]bool{err == nil, slices.Contains(st.came(), "UID EXPUNGE 1:3")}, [2]bool{expunged, expunged})
		})
	}
}

// TestRefusedExtensions checks a server that refuses the extensions it offers, does not list INBOX,
// and spells it in its own way.
func TestRefusedExtensions(t *testing.T) {
	const bad = "$ BAD syntax error\n"
	oddServer(t, "AUTH=PLAIN SASL-IR NAMESPACE LIST-EXTENDED LIST-STATUS STATUS=SIZE", replying(map[string]string{
		"AUTHENTICATE": "$ NO this mechanism is not supported\n", "NAMESPACE": "* CAPABILITY ((\"\" \"/\")) NIL NIL\n" + bad,
		`LIST "" * RETURN`: bad, `LIST "" *`: "* LIST () \"/\" Inbox/Bills\n", "LSUB": bad,
		`STATUS "INBOX/`: "$ NO [NONEXISTENT] no\n", `STATUS "INBOX" (MESSAGES UIDNEXT UIDVALIDITY UNSEEN SIZE`: bad,
	}), nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		same(t, "STATUS=SIZE", s.newRemote(s.accountID, nil).Capabilities().Has(imap.CapStatusSize), true)
		same(t, "name", s.lookup("INBOX/Bills").Name, "INBOX/Bills")
		same(t, "messages", s.lookup("INBOX").Counts.Messages, 3)
		same(t, "names", s.names(), []string{"INBOX+", "INBOX/Bills+"})
	})
}

// TestLoginAnswers checks which of the server's answers a client gets, and that a wrong password is
// tried once.
func TestLoginAnswers(t *testing.T) {
	for sent, want := range map[string]string{
		"$ NO [AUTHENTICATIONFAILED] Authentication failed.\n":         "",
		"$ NO authentication failure\n":                                "",
		"$ NO [UNAVAILABLE] database 10.0.0.1 is down\n":               "",
		"$ NO [ALERT] App password required\n":                         "ALERT App password required",
		"$ NO [AUTHENTICATIONFAILED] App password required\n":          "AUTHENTICATIONFAILED App password required",
		"* NO [ALERT] Pay first\n$ NO [AUTHENTICATIONFAILED] Failed\n": "ALERT Pay first",
		"$ NO [ALERT] IMAP is switched off\n":                          "ALERT IMAP is switched off",
	} {
		oddServer(t, "AUTH=PLAIN SASL-IR", replying(map[string]string{"AUTHENTICATE": sent}), nil, func(s *testStore, st *scriptedServer) {
			_, err := s.LogInAs(s.Context(), "ada", "x")
			got := ""
			if e, ok := errors.AsType[*mailbox.Error](err); ok {
				got = strings.TrimSpace(e.Code + " " + e.Text)
			} else if e, ok := errors.AsType[*imapclient.StatusError](err); ok && errors.Is(err, ErrCredentials) {
				got = fmt.Sprint(e.Code, " ", e.Text)
			}
			if err == nil || got != want || len(st.came()) != 1 {
				t.Errorf("%q: got %q of %v, want %q after one attempt", sent, got, err, want)
			}
		})
	}
}

// TestAlerts checks that each client gets an ALERT once, although the server repeats it.
func TestAlerts(t *testing.T) {
	const alert = "* OK [ALERT] nearly full\n"
	oddServer(t, "", replying(map[string]string{"LOGIN": alert, "SUBSCRIBE": alert + "$ OK [ALERT] moved\n"}), nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		source := s.traits().Backend
		texts, cursor := source.Alerts(0)
		same(t, "after the login", texts, []string{"nearly full"})
		s.must(s.Subscribe(s.Context(), s.accountID, "Other", true))
		texts, _ = source.Alerts(cursor)
		same(t, "later", texts, []string{"moved"})
	})
}

// TestStoreEffect checks that the answer to STORE counts as the next Change only if it shows that
// nothing else has changed.
func TestStoreEffect(t *testing.T) {
	for _, c := range []struct {
		uid    imap.UID
		modSeq mailbox.ModSeq
		clear  bool
	}{{2, 6, true}, {2, 7, false}, {2, 0, false}, {1, 6, false}, {10, 6, false}} {
		w := flagWriter{uids: uidRange(2, 10), native: true, stateBefore: nativeState{modseq: 5, uidNext: 10}, rows: []imapclient.Row{{UID: c.uid, ModSeq: c.modSeq, HasFlags: true}}}
		if e, clear := w.effect(&box{}, 0); clear != c.clear || (e != nil) != c.clear {
			t.Errorf("UID %d with mod-sequence %d: %+v, %v", c.uid, c.modSeq, e, clear)
		}
	}
}
