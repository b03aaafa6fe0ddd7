package upstream_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// The backend's answer to the client's own command decides. Starling's questions must not.

// TestSizeIsRefused: one unreadable file makes Dovecot refuse STATUS (SIZE), and nothing else.
func TestSizeIsRefused(t *testing.T) {
	onSite(t, 0, nil, func(s *site) {
		s.webhooks = true // their events have sizes
		s.addNodes(1, nil)
		s.direct().ok(appendTo("INBOX", "one"))
		s.set(func() {
			s.intercept = func(command string) string {
				if strings.HasPrefix(command, "STATUS") && strings.Contains(command, "SIZE") {
					return "$ NO [SERVERBUG] Internal error occurred"
				}
				return ""
			}
		})
		c := s.client(0, "secret")
		c.ok("STATUS INBOX (MESSAGES UNSEEN)", "MESSAGES 1")
		c.ok(appendTo("INBOX", "two"))
		c.ok("SELECT INBOX", "* 2 EXISTS")
		c.ok("FETCH 2 BODY[]", "two")
		c.refused("STATUS INBOX (SIZE)", "")
	})
}

// TestSizeOnDemand: a server may have to read all messages for their size.
func TestSizeOnDemand(t *testing.T) {
	for _, hidden := range []string{"", "LIST-STATUS IMAP4rev2"} {
		onSite(t, 1, nil, func(s *site) {
			s.hidden = hidden
			s.direct().ok(appendTo("INBOX", "one"))
			c := s.client(0, "secret", `LIST "" * RETURN (STATUS (UNSEEN))`, "SELECT INBOX", appendTo("INBOX", "two"))
			s.set(func() {
				if all := strings.Join(s.commands, "\n"); strings.Contains(all, " SIZE") {
					t.Errorf("nobody has asked for a size, but the server got\n%s", all)
				}
			})
			c.ok("STATUS INBOX (SIZE)", "SIZE 44")
			c.ok(`LIST "" INBOX RETURN (STATUS (SIZE))`, "SIZE 44")
		})
	}
}

// TestWriteOnlyDestination: a user may add messages to a mailbox without the right to read its status.
func TestWriteOnlyDestination(t *testing.T) {
	behindLink(t, func(s *site, _ *link) {
		direct := s.direct()
		direct.ok("CREATE Spam")
		direct.ok(appendTo("INBOX", "one"))
		direct.ok(appendTo("INBOX", "two"))
		s.answer(`STATUS "Spam"`, "$ NO [NOPERM] Permission denied")

		c := s.client(0, "secret", "SELECT INBOX")
		c.ok("UID COPY 1 Spam")
		c.ok("UID MOVE 2 Spam", "* 2 EXPUNGE")
		c.ok(appendTo("Spam", "three"))
		direct.ok("STATUS Spam (MESSAGES)", "MESSAGES 3")

		c.refused("UID COPY 1 Missing", "[TRYCREATE]")
		c.refused("UID MOVE 1 Missing", "[TRYCREATE]")
		c.refused(appendTo("Missing", "four"), "[TRYCREATE]")
	})
}

// TestUnknownDestinationGetsHint: a client at another node learns at once of a message that was
// added by name alone, although IDLE at the backend reports nothing.
func TestUnknownDestinationGetsHint(t *testing.T) {
	for _, hidden := range []string{"NOTIFY", "NOTIFY OBJECTID", "NOTIFY OBJECTID UIDPLUS IMAP4rev2"} {
		onSite(t, 2, nil, func(s *site) {
			s.hidden, s.silent = hidden, true
			s.direct().ok("CREATE Sent")
			watching := s.client(1, "secret", "SELECT Sent")
			elapse(time.Second)
			s.client(0, "secret", appendTo("Sent", "one"))
			elapse(time.Second)
			s.heard("")
			if got := watching.run("FETCH 1:* FLAGS"); !strings.Contains(got, "* 1 EXISTS") {
				t.Errorf("without %s: %q", hidden, got)
			}
		})
	}
}

// TestListIsForwarded: a backend may list names only for a pattern with their prefix, and has
// attributes of its own.
func TestListIsForwarded(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		c := s.client(0, "secret")
		for _, command := range []string{"LIST", "LSUB"} {
			response := "* " + command + ` (\Marked \Important) "/" "mail/Work"`
			s.answer(command+` "" "mail/*"`, response+"\r\n$ OK done")
			c.ok(command+` "" "mail/*"`, response)
		}

		// Cyrus finds nothing for these patterns, or never answers.
		c.ok("CREATE &BBAEMQQy-")
		s.set(func() {
			s.intercept = func(command string) string {
				if strings.HasPrefix(command, `LIST "" "&BBA-*"`) || strings.HasPrefix(command, `LIST "" ("")`) {
					return "$ NO not understood"
				}
				return ""
			}
		})
		c.ok(`LIST "" "&BBA-*"`, "&BBAEMQQy-")
		c.ok(`LIST "" ("")`)
	})
}

// TestAppendLeavesRecent: the node examines INBOX at the login, to test the backend's mailbox IDs. An
// APPEND on that connection must not take \Recent from the client's SELECT.
func TestAppendLeavesRecent(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		c := s.client(0, "secret", appendTo("INBOX", "one"))
		c.ok("SELECT INBOX", "* 1 RECENT")
	})
}

// TestSearchInPolledMailbox: a client that looks for new mail only by searching does not wait for the
// next poll.
func TestSearchInPolledMailbox(t *testing.T) {
	for _, hidden := range []string{"IDLE IMAP4rev2", "IDLE IMAP4rev2 QRESYNC CONDSTORE"} {
		onSite(t, 1, nil, func(s *site) {
			s.hidden = hidden
			c := s.client(0, "secret", "SELECT INBOX")
			elapse(time.Minute)
			s.direct().ok(appendTo("INBOX", "new"))
			c.ok("UID SEARCH UNSEEN", "* 1 EXISTS", "* SEARCH 1")
		})
	}
}

// TestCommandsFindNewMail: a client that sends no NOOP has the UID of a new message from elsewhere.
func TestCommandsFindNewMail(t *testing.T) {
	for command, want := range map[string]string{
		"UID SEARCH UNSEEN":               "* SEARCH 1",
		"UID FETCH 1:* (FLAGS)":           "UID 1",
		`UID STORE 1 +FLAGS (\Flagged)`:   `\Flagged`,
		"UID SEARCH UID 1":                "* SEARCH 1",
		"UID COPY 1 INBOX":                "COPYUID",
		"UID SORT (ARRIVAL) UTF-8 UNSEEN": "* SORT 1",
	} {
		behindLink(t, func(s *site, _ *link) {
			c := s.client(0, "secret", "SELECT INBOX")
			s.direct().ok(appendTo("INBOX", "new"))
			elapse(2 * time.Second)
			answer := c.ok(command, "* 1 EXISTS", want)
			if strings.Index(answer, want) < strings.Index(answer, "* 1 EXISTS") {
				s.Errorf("%s: the message comes before EXISTS in %q", command, answer)
			}
		})
	}
}

// TestNamedMailIsPolled: the backend has not reported the message yet.
func TestNamedMailIsPolled(t *testing.T) {
	for _, command := range []string{"UID FETCH 1 (FLAGS)", "UID FETCH 1:* (FLAGS)", "UID SEARCH UID 1:*", "UID SORT (DATE) UTF-8 UID 1"} {
		behindLink(t, func(s *site, _ *link) {
			s.silent = true
			c := s.client(0, "secret", "SELECT INBOX")
			elapse(time.Second)
			s.direct().ok(appendTo("INBOX", "new"))
			c.ok(command, "* 1 EXISTS")
		})
	}
}

// TestMoveWithoutCopyUID: a backend sends no COPYUID for a mailbox that the user may not read.
func TestMoveWithoutCopyUID(t *testing.T) {
	behindLink(t, func(s *site, l *link) {
		direct := s.direct()
		direct.ok("CREATE Spam")
		direct.ok(appendTo("INBOX", "one"))
		direct.ok(appendTo("INBOX", "two"))
		c := s.client(0, "secret", "SELECT INBOX")
		l.set(func() {
			l.rewrite = func(responses string) string { return strings.ReplaceAll(responses, "[COPYUID", "[X-NOTHING") }
		})
		c.ok("MOVE 1 Spam", "* 1 EXPUNGE")
		c.ok("MOVE 1 Spam", "* 1 EXPUNGE")
		direct.ok("STATUS Spam (MESSAGES)", "MESSAGES 2")
	})
}

// TestStarLeavesNewMail: a client that deletes "all" messages means those of which it has heard.
func TestStarLeavesNewMail(t *testing.T) {
	behindLink(t, func(s *site, _ *link) {
		direct := s.direct()
		direct.ok(appendTo("INBOX", "old"))
		c := s.client(0, "secret", "SELECT INBOX")
		direct.ok(appendTo("INBOX", "new"))
		elapse(2 * time.Second)
		c.ok(`UID STORE 1:* +FLAGS (\Deleted)`)
		c.ok("EXPUNGE")
		direct.ok("STATUS INBOX (MESSAGES)", "MESSAGES 1")
	})
}

// TestExamineLeavesRecent: a notifier waits after EXAMINE, and another client polls for new mail.
func TestExamineLeavesRecent(t *testing.T) {
	behindLink(t, func(s *site, _ *link) {
		s.client(0, "secret", "EXAMINE INBOX")
		for uid := 1; uid <= 3; uid++ {
			s.direct().ok(appendTo("INBOX", "new"))
			elapse(time.Second)
			c := s.client(1, "secret", "SELECT INBOX")
			c.ok("UID SEARCH NEW", "* SEARCH "+strconv.Itoa(uid)+"\r\n")
			c.ok("LOGOUT")
		}
	})
}

// TestRenameOfSelectedKeepsClient: without mailbox IDs, the new name is another mailbox.
func TestRenameOfSelectedKeepsClient(t *testing.T) {
	for _, selected := range []string{"Work", "Work/2026"} {
		onSite(t, 1, nil, func(s *site) {
			s.hidden = "OBJECTID"
			c := s.client(0, "secret", "CREATE Work", "CREATE Work/2026", "SELECT "+selected)
			c.ok("RENAME Work Office", "[CLOSED]")
			elapse(time.Second)
			c.ok("SELECT " + strings.Replace(selected, "Work", "Office", 1))
		})
	}
}

// TestLostIndex: the mod-sequences of a backend begin anew while the user is away.
func TestLostIndex(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		fill := func() {
			s.newOwner("secret") // at the same time, so with the same UIDVALIDITY
			s.direct().ok(appendTo("INBOX", "one"))
		}
		fill()
		rebuilt := s.server
		fill()
		c := s.client(0, "secret", "SELECT INBOX (CONDSTORE)")
		for _, sign := range "+-+-+" {
			c.ok("STORE 1 " + string(sign) + `FLAGS (\Flagged)`)
		}
		c.ok("LOGOUT")
		s.set(func() { s.server = rebuilt })
		s.kick()

		c = s.client(0, "secret", "SELECT INBOX")
		if answer := c.ok("FETCH 1 FLAGS"); strings.Contains(answer, "Flagged") {
			t.Errorf("the flags are those of the lost index: %q", answer)
		}
	})
}

// TestRefusedQResync: a backend that enables QRESYNC, but refuses its parameter of SELECT, stays usable.
func TestRefusedQResync(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		refusals := 0
		s.set(func() {
			s.intercept = func(command string) string {
				if !strings.Contains(command, "(QRESYNC") {
					return ""
				}
				refusals++
				return "$ BAD Parse Error"
			}
		})
		direct := s.direct()
		c := s.client(0, "secret", "SELECT INBOX")
		for i := 1; i <= 3; i++ {
			direct.ok(appendTo("INBOX", "new"))
			c.ok("NOOP", fmt.Sprintf("* %d EXISTS", i))
			c.ok("SELECT INBOX", fmt.Sprintf("* %d EXISTS", i))
			s.set(func() {
				if refused, first := refusals > 0, i == 1; refused != first {
					t.Errorf("message %d: the backend has refused %d commands, want refusals only at first", i, refusals)
				}
				refusals = 0
			})
		}
	})
}

// TestUnexplainedRefusals: a NO to an extension that the client has not asked for fails no command.
func TestUnexplainedRefusals(t *testing.T) {
	for _, c := range []struct{ hidden, refused string }{
		{"", "(QRESYNC"},
		{"", "RETURN (ALL) ALL"},
		{"QRESYNC", "(CONDSTORE)"},
	} {
		onSite(t, 1, nil, func(s *site) {
			s.set(func() {
				s.hidden = c.hidden
				s.intercept = func(command string) string {
					if strings.Contains(command, c.refused) {
						return "$ NO not here"
					}
					return ""
				}
			})
			direct := s.direct()
			first := s.client(0, "secret", "SELECT INBOX")
			for i := 1; i <= 2; i++ {
				direct.ok(appendTo("INBOX", "new"))
				first.ok("NOOP", fmt.Sprintf("* %d EXISTS", i))
				s.client(0, "secret").ok("SELECT INBOX", fmt.Sprintf("* %d EXISTS", i))
			}
		})
	}
}

// TestNoFallbackToAnotherCredential: a call without a credential gets nobody's mail.
func TestNoFallbackToAnotherCredential(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.client(0, "secret", "SELECT INBOX", appendTo("INBOX", "new"))
		elapse(time.Second)
		store, account := s.nodes[0].store, upstream.AccountID("distant", "ada")
		_, err := store.Lookup(s.Context(), account, "INBOX")
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("Lookup: got %v, want a temporary error", err)
		}
		_, err = store.Traits(account, nil).Backend.BeginSelect(false).Find(s.Context(), "INBOX")
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("Find: got %v, want a temporary error", err)
		}

		// A webhook reads the names with the credential that has seen the mailbox.
		var event mailbox.Event
		s.set(func() { event = s.published[len(s.published)-1] })
		names := webhook.NewNames(routed.New(mailstore.Empty{}, store))
		if box, err := names.Mailbox(s.Context(), account, event.Mailbox); box.Name != "INBOX" || err != nil {
			t.Errorf("the name for an event: got %q and %v, want INBOX", box.Name, err)
		}
		if box, err := names.Mailbox(s.Context(), account, mailbox.ID{1}); box.Name != "" || err != nil {
			t.Errorf("the name of an unknown mailbox: got %q and %v, want none", box.Name, err)
		}
	})
}

// TestSilentStoreAfterUnreportedChange: the backend's answer to STORE has another client's flag too.
func TestSilentStoreAfterUnreportedChange(t *testing.T) {
	for _, hidden := range []string{"", "QRESYNC", "QRESYNC CONDSTORE"} {
		onSite(t, 0, nil, func(s *site) {
			s.hidden, s.silent = hidden, true
			s.addNodes(1, nil)
			other := s.direct()
			other.ok(appendTo("INBOX", "one"))
			other.ok("SELECT INBOX")
			c := s.client(0, "secret", "SELECT INBOX", "FETCH 1 FLAGS")
			elapse(time.Second)
			other.ok(`STORE 1 +FLAGS (\Flagged)`)
			c.ok(`UID STORE 1 +FLAGS.SILENT (\Seen)`, `\Flagged`)
		})
	}
}
