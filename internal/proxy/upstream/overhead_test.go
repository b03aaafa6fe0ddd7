package upstream_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// The simulation (internal/proxy/proxysim) limits the costs of all commands. These tests cover the
// cases in which saving a command could do harm.

// withAndWithoutQResync runs f on a site of each kind, whose INBOX has this many messages.
func withAndWithoutQResync(t *testing.T, messages int, f func(s *site, direct *siteClient)) {
	for _, hidden := range []string{"OBJECTID", "OBJECTID QRESYNC CONDSTORE"} {
		t.Run("without "+hidden, func(t *testing.T) {
			onSite(t, 1, nil, func(s *site) {
				s.set(func() { s.hidden = hidden })
				direct := s.direct()
				for i := 1; i <= messages; i++ {
					direct.ok(appendTo("INBOX", fmt.Sprint("mail ", i)))
				}
				direct.ok("SELECT INBOX")
				f(s, direct)
			})
		})
	}
}

// sent returns the commands that the nodes send for a client's command, without IDLE and DONE.
func (s *site) sent(c *siteClient, command string, want ...string) (commands []string) {
	s.Helper()
	elapse(time.Second)
	s.heard("")
	c.ok(command, want...)
	s.set(func() {
		commands = slices.DeleteFunc(slices.Clone(s.commands), func(c string) bool { return c == "" || c == "IDLE" })
	})
	return commands
}

// TestRangesOfWrites: a range ends at messages that the client knows, and a list stays a list.
func TestRangesOfWrites(t *testing.T) {
	withAndWithoutQResync(t, 9, func(s *site, direct *siteClient) {
		direct.ok(`STORE 1,3,5,7,9 +FLAGS (\Deleted)`)
		direct.ok("EXPUNGE")
		direct.ok("CREATE Other")
		c := s.client(0, "secret", "SELECT INBOX")
		for _, form := range []struct{ command, want string }{
			{"STORE 1:* +FLAGS (a)", "UID STORE 2:8 "},
			{"UID STORE 1:4294967295 +FLAGS (b)", "UID STORE 2:8 "},
			{"UID STORE 3:7 +FLAGS (c)", "UID STORE 4:6 "},
			{"UID STORE 2,4,6:9 +FLAGS (d)", "UID STORE 2,4,6:8 "},
			{"COPY 1:2,4 Other", "UID COPY 2:4,8 "},
			{"UID FETCH 2,4,8 BODY[]", "UID STORE 2,4,8 "},
			{"UID EXPUNGE 1:7", "UID EXPUNGE 2:6"},
			{"UID MOVE 1:* Other", "UID MOVE 2:8 "},
		} {
			sent := s.sent(c, form.command)
			if !slices.ContainsFunc(sent, func(c string) bool { return strings.HasPrefix(c, form.want) }) {
				s.Errorf("%s: the server got %q, want %q", form.command, sent, form.want)
			}
		}
	})
}

// TestUIDExpungeStaysInItsSet: only a set with all UIDs is the same as EXPUNGE.
func TestUIDExpungeStaysInItsSet(t *testing.T) {
	for set, left := range map[string]string{"2:4294967295": " 1", "2:*": " 1", "1:2": " 3", "1,3:4294967295": " 2", "1:4294967295": ""} {
		withAndWithoutQResync(t, 3, func(s *site, direct *siteClient) {
			direct.ok(`STORE 1:* +FLAGS (\Deleted)`)
			s.client(0, "secret", "SELECT INBOX", "UID EXPUNGE "+set)
			direct.ok("UID SEARCH ALL", "* SEARCH"+left+"\r\n")
		})
	}
}

// TestClose: the server decides what CLOSE removes, and other clients keep their mailbox.
func TestClose(t *testing.T) {
	for name, c := range map[string]struct {
		open    string
		shared  bool
		refused string // the command that the server refuses
		left    string
	}{
		"alone":                       {open: "SELECT", left: "2"},
		"shared":                      {open: "SELECT", shared: true, left: "2"},
		"after EXAMINE":               {open: "EXAMINE", left: "1 2"},
		"shared, after EXAMINE":       {open: "EXAMINE", shared: true, left: "1 2"},
		"alone, EXPUNGE is refused":   {open: "SELECT", refused: "EXPUNGE", left: "2"},
		"shared, EXPUNGE is refused":  {open: "SELECT", shared: true, refused: "EXPUNGE", left: "2"},
		"shared, CLOSE is not needed": {open: "SELECT", shared: true, refused: "CLOSE", left: "2"},
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutQResync(t, 2, func(s *site, direct *siteClient) {
				direct.ok(`STORE 1 +FLAGS (\Deleted)`)
				if c.refused != "" {
					s.answer(c.refused, "$ NO Permission denied")
				}
				var other *siteClient
				if c.shared {
					other = s.client(0, "secret", "SELECT INBOX")
				}
				s.client(0, "secret", c.open+" INBOX", "CLOSE")
				direct.ok("UID SEARCH ALL", "* SEARCH "+c.left+"\r\n")
				if c.shared {
					told := strings.Contains(other.ok("NOOP"), "* 1 EXPUNGE")
					if told != (c.left == "2") {
						s.Errorf("the other client is told of an expunge: %t", told)
					}
					other.ok("UID FETCH 2 BODY.PEEK[]", "mail 2")
				}
			})
		})
	}
}

// TestSeenIsRetracted: the responses of a download have \Seen before the server has stored it.
func TestSeenIsRetracted(t *testing.T) {
	withAndWithoutQResync(t, 4, func(s *site, direct *siteClient) {
		c := s.client(0, "secret", "SELECT INBOX")
		if answer := c.ok("FETCH 1:2 BODY[]") + c.ok("NOOP"); strings.Count(answer, `FLAGS (\Seen`) != 2 || strings.Contains(answer, "FLAGS ()") {
			s.Errorf("got %q, want the flag once for each message", answer)
		}
		s.answer("UID STORE", "$ NO [NOPERM] Permission denied")
		c.ok("FETCH 3:4 BODY[]", "* 3 FETCH (FLAGS ())", "* 4 FETCH (FLAGS ())")
		direct.ok("UID SEARCH SEEN", "* SEARCH 1 2\r\n")
	})
}

// TestThreadsOfTheServer: its threads are renumbered, unless it lacks them or names other messages.
func TestThreadsOfTheServer(t *testing.T) {
	const own = "* THREAD (1)(2)\r\n"
	for answer, want := range map[string]string{
		"* THREAD (3 2)\r\n$ OK done":    "* THREAD (2 1)\r\n",
		"* THREAD (3 2)(1)\r\n$ OK done": own,
		"$ NO not now":                   own,
	} {
		withAndWithoutQResync(t, 3, func(s *site, direct *siteClient) {
			direct.ok(`STORE 1 +FLAGS (\Deleted)`)
			direct.ok("EXPUNGE")
			s.answer("UID THREAD REFERENCES UTF-8 UID 2:3", answer)
			s.client(0, "secret", "SELECT INBOX").ok("THREAD REFERENCES UTF-8 ALL", want)
		})
	}
}

// TestSortValuesOutliveSessions: for a server without SORT, a new session fetches only some samples and
// the new messages. After a restore it sorts by the present messages.
func TestSortValuesOutliveSessions(t *testing.T) {
	const messages, kept = 120, 110
	onSite(t, 1, nil, func(s *site) {
		s.set(func() { s.hidden = "OBJECTID SORT=DISPLAY" })
		fill := func(count int, lastSubject string) *siteClient {
			s.newOwner("secret") // at the same time, so with the same UIDVALIDITY
			direct := s.direct()
			for i := 1; i <= count; i++ {
				subject := "middle"
				if i > kept {
					subject = lastSubject
				}
				direct.ok(appendTo("INBOX", subject))
			}
			return direct
		}
		fill(messages+1, "after the restore")
		restored := s.server
		direct := fill(messages, "was lost")
		visit := func(first string) (fetched string) {
			t.Helper()
			c := s.client(0, "secret", "SELECT INBOX")
			sent := s.sent(c, "UID SORT (DISPLAYFROM SUBJECT) UTF-8 ALL", "* SORT "+first+" ")
			c.ok("LOGOUT")
			return strings.Fields(sent[len(sent)-1])[2]
		}

		visit("1")
		direct.ok(appendTo("INBOX", "a new one"))
		if fetched := visit("121"); fetched != "121" {
			t.Errorf("the second session has fetched %s, want only the new message", fetched)
		}
		s.set(func() { s.server = restored })
		s.kick()
		elapse(5 * time.Second)
		visit("111 112")
	})
}

// TestBodyCacheNeedsReaders: a body is kept only if another client could ask for it.
func TestBodyCacheNeedsReaders(t *testing.T) {
	withAndWithoutQResync(t, 1, func(s *site, _ *siteClient) {
		const fetch = "FETCH 1 BODY.PEEK[]"
		c := s.client(0, "secret", "SELECT INBOX", fetch)
		if len(s.sent(c, fetch)) == 0 {
			s.Error("the body was cached for a single client")
		}
		other := s.client(0, "secret", "SELECT INBOX")
		c.ok(fetch)
		if sent := s.sent(other, fetch, "mail 1"); len(sent) > 0 {
			s.Errorf("the server got %q for a body that the other client has just read", sent)
		}
	})
}

// TestCountsComeAfterTheAnswer: a client does not wait for the counts of webhooks, and its change is
// published with them even if it leaves at once.
func TestCountsComeAfterTheAnswer(t *testing.T) {
	onSite(t, 0, nil, func(s *site) {
		s.webhooks = true
		s.addNodes(1, nil)
		s.direct().ok(appendTo("INBOX", "one"))
		s.direct().ok(appendTo("INBOX", "two"))
		c := s.client(0, "secret", "SELECT INBOX")
		if sent := s.sent(c, `STORE 1 +FLAGS (\Seen)`); len(sent) != 1 {
			t.Errorf("the client has waited for %q", sent)
		}
		c.ok("LOGOUT")
		elapse(time.Minute)
		var counts []mailbox.Counts
		s.set(func() {
			for _, e := range s.published {
				if e.Change != nil && len(e.Change.Flags) > 0 {
					counts = append(counts, e.Change.Counts)
				}
			}
		})
		if want := []mailbox.Counts{{Messages: 2, Unseen: 1, Size: 44, UIDNext: 3}}; !slices.Equal(counts, want) {
			t.Errorf("the published counts are %+v, want %+v", counts, want)
		}
	})
}

// TestModSeqWithoutCondStore: Yahoo sends HIGHESTMODSEQ, but refuses CHANGEDSINCE.
func TestModSeqWithoutCondStore(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.set(func() { s.hidden = "QRESYNC CONDSTORE" })
		s.direct().ok(appendTo("INBOX", "one"))
		s.client(0, "secret", "SELECT INBOX")
		elapse(time.Hour) // several comparisons
		s.set(func() {
			if all := strings.Join(s.commands, "\n"); strings.Contains(all, "CHANGEDSINCE") || strings.Count(all, "UID FETCH") < 2 {
				t.Errorf("the server got\n%s", all)
			}
		})
	})
}

// TestRecentWithoutUIDNext: Courier's answer to SELECT has no UIDNEXT.
func TestRecentWithoutUIDNext(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.set(func() { s.hidden = "QRESYNC CONDSTORE OBJECTID [UIDNEXT" })
		s.direct().ok(appendTo("INBOX", "old"))
		s.direct().ok("SELECT INBOX")
		s.clients[len(s.clients)-1].run("LOGOUT")
		c := s.client(0, "secret", "SELECT INBOX")
		s.direct().ok(appendTo("INBOX", "new"))
		elapse(5 * time.Second)
		c.ok("NOOP", "* 2 EXISTS")
		c.ok("UID SEARCH NEW", "* SEARCH 2\r\n")
	})
}

// TestExamineAfterSelect: EXAMINE must not take \Recent from new mail (RFC 3501 §6.3.2).
func TestExamineAfterSelect(t *testing.T) {
	isSelect := func(command string) bool { return strings.HasPrefix(command, "SELECT") }
	for _, before := range [][]string{{"SELECT INBOX"}, {"SELECT INBOX", "CLOSE"}, {"SELECT INBOX", "UNSELECT"}} {
		withAndWithoutQResync(t, 1, func(s *site, _ *siteClient) {
			c := s.client(0, "secret", before...)
			if sent := s.sent(c, "EXAMINE INBOX"); slices.ContainsFunc(sent, isSelect) {
				s.Errorf("EXAMINE after %q: the server got %q", before, sent)
			}
			if sent := s.sent(c, "SELECT INBOX"); !slices.ContainsFunc(sent, isSelect) {
				s.Errorf("SELECT after %q and EXAMINE: the server got %q", before, sent)
			}
		})
	}
}

// TestFetchKeepsItsOrder: the cache has some of the messages.
func TestFetchKeepsItsOrder(t *testing.T) {
	withAndWithoutQResync(t, 5, func(s *site, direct *siteClient) {
		c := s.client(0, "secret", "SELECT INBOX", "FETCH 1,3,5 RFC822.SIZE")
		want, _, _ := strings.Cut(direct.ok("FETCH 1:* RFC822.SIZE"), "\r\nt")
		sent := s.sent(c, "FETCH 1:* RFC822.SIZE", want)
		if !slices.Equal(sent, []string{"UID FETCH 2:5 (UID RFC822.SIZE)"}) {
			s.Errorf("the server got %q", sent)
		}
	})
}

// TestStoreHidesNoChange: another client has set a flag, and the server has not reported it yet.
func TestStoreHidesNoChange(t *testing.T) {
	for _, commands := range [][]string{
		{`STORE 1 +FLAGS.SILENT (\Flagged)`},
		{`STORE 1 -FLAGS.SILENT (\Draft)`},
		{`STORE 1 (UNCHANGEDSINCE 3) +FLAGS (\Flagged)`},
		{"FETCH 2 FLAGS", `STORE 1 +FLAGS.SILENT (\Flagged)`},
		{"FETCH 2 FLAGS", `STORE 1:2 +FLAGS.SILENT (\Flagged)`},
	} {
		onSite(t, 1, nil, func(s *site) {
			s.set(func() { s.silent = true })
			direct := s.direct()
			direct.ok(appendTo("INBOX", "one"))
			direct.ok(appendTo("INBOX", "two"))
			direct.ok("SELECT INBOX")
			c := s.client(0, "secret", "ENABLE CONDSTORE", "SELECT INBOX")
			elapse(time.Second)
			direct.ok(`STORE 1 +FLAGS (\Seen)`)
			told := ""
			for _, command := range append(commands, "NOOP") {
				told += c.ok(command)
			}
			if !strings.Contains(told, `\Seen`) {
				s.Errorf("%q: the client got %q", commands, told)
			}
		})
	}
}

// TestUploadLeavesOtherMailboxOpen: a client's APPEND closes the mailbox of another one only if the
// server allows no further connection.
func TestUploadLeavesOtherMailboxOpen(t *testing.T) {
	for limit, closes := range map[int]bool{0: false, 1: true} {
		withAndWithoutQResync(t, 0, func(s *site, direct *siteClient) {
			s.set(func() { s.limit = limit })
			direct.ok("CREATE Work")
			reader := s.client(0, "secret", "SELECT Work")
			writer := s.client(0, "secret")
			upload := appendTo("INBOX", "new")
			if sent := s.sent(reader, upload); len(sent) == 0 || !strings.HasPrefix(sent[0], "APPEND") {
				s.Errorf("beside the client's own mailbox, the server got %q", sent)
			}
			if sent := s.sent(writer, upload); slices.Contains(sent, "UNSELECT") != closes {
				s.Errorf("with the limit %d, the server got %q", limit, sent)
			}
			direct.ok(appendTo("Work", "for the reader"))
			reader.ok("NOOP", "* 1 EXISTS")
		})
	}
}
