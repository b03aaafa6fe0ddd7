package upstream_test

import (
	"strings"
	"testing"
	"time"
)

// TestRestoredMailbox: after a restore, a new message has the UID of a lost one, and no number of the
// server shows that. Clients get the new message, whether they have stayed or come back.
func TestRestoredMailbox(t *testing.T) {
	for _, hidden := range []string{"OBJECTID", "OBJECTID QRESYNC CONDSTORE SORT=DISPLAY"} {
		for _, stays := range []bool{true, false} {
			onSite(t, 1, nil, func(s *site) {
				s.set(func() { s.hidden = hidden })
				fill := func(subjects ...string) {
					s.newOwner("secret") // at the same time, so with the same UIDVALIDITY
					for _, subject := range subjects {
						s.direct().ok(appendTo("INBOX", subject))
					}
				}
				fill("middle", "after the restore")
				restored := s.server
				fill("middle", "was lost")
				expect := func(c *siteClient, subject, order string) {
					t.Helper()
					c.ok("UID FETCH 2 ENVELOPE", subject)
					c.ok("UID FETCH 2 BODY.PEEK[]", subject)
					c.ok("UID SORT (SUBJECT) UTF-8 ALL", "* SORT "+order)
					c.ok("UID SORT (DISPLAYFROM SUBJECT) UTF-8 ALL", "* SORT "+order)
				}

				s.client(0, "secret") // bodies are cached only for several clients
				c := s.client(0, "secret", "SELECT INBOX")
				expect(c, "was lost", "1 2")
				s.heard("")
				expect(c, "was lost", "1 2")
				if n := s.heard("UID"); n != 0 {
					t.Errorf("without %s: %d commands for cached data, want 0", hidden, n)
				}

				if !stays {
					c.ok("LOGOUT")
				}
				s.set(func() { s.server = restored })
				s.kick()
				elapse(5 * time.Second)
				if !stays {
					c = s.client(0, "secret", "SELECT INBOX")
				}
				expect(c, "after the restore", "2 1")
			})
		}
	}
}

// TestCacheEndsWithSelection: a restore need not end connections that have another mailbox selected.
func TestCacheEndsWithSelection(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.direct().ok(appendTo("INBOX", "first"))
		c := s.client(0, "secret", "SELECT INBOX", "UID FETCH 1 ENVELOPE", "UNSELECT", "SELECT INBOX")
		s.set(func() {
			s.intercept = func(command string) string {
				if !strings.Contains(command, "ENVELOPE") {
					return ""
				}
				return "* 1 FETCH (UID 1 ENVELOPE (NIL \"other\" NIL NIL NIL NIL NIL NIL NIL NIL))\r\n$ OK done"
			}
		})
		c.ok("UID FETCH 1 ENVELOPE", "other")
	})
}

// TestRestoreUnderIdleClient: Cyrus and Courier close no connection for a restore. A client that selects
// the mailbox afterwards gets nothing that the other client has left in the cache.
func TestRestoreUnderIdleClient(t *testing.T) {
	behindLink(t, func(s *site, l *link) {
		s.direct().ok(appendTo("INBOX", "was lost"))
		stays := s.client(0, "secret", "SELECT INBOX")
		stays.ok("UID FETCH 1 ENVELOPE", "was lost")
		stays.ok("UID FETCH 1 BODY.PEEK[]", "was lost")
		l.set(func() {
			l.rewrite = func(responses string) string { return strings.ReplaceAll(responses, "was lost", "new mail") }
		})
		elapse(2 * time.Second)
		c := s.client(0, "secret", "SELECT INBOX")
		c.ok("UID FETCH 1 ENVELOPE", "new mail")
		c.ok("UID FETCH 1 BODY.PEEK[]", "new mail")
	})
}

// TestLowerModSeqUnderIdleClient: a restore has lowered the mod-sequence, and has closed no connection. A
// SELECT works at once, and its client is notified of later changes.
func TestLowerModSeqUnderIdleClient(t *testing.T) {
	behindLink(t, func(s *site, l *link) {
		if strings.Contains(s.hidden, "QRESYNC") {
			return
		}
		direct := s.direct()
		direct.ok(appendTo("INBOX", "first"))
		higher := strings.NewReplacer("MODSEQ (", "MODSEQ (100", "MODSEQ ", "MODSEQ 100")
		l.set(func() { l.rewrite = higher.Replace })
		stays := s.client(0, "secret", "SELECT INBOX")
		elapse(time.Second)

		l.set(func() { l.rewrite = nil })
		c := s.client(0, "secret")
		c.ok("SELECT INBOX", "[HIGHESTMODSEQ 2]")
		direct.ok(appendTo("INBOX", "second"))
		c.ok("NOOP", "* 2 EXISTS")
		if got := stays.run("NOOP"); !strings.Contains(got, "* BYE") {
			t.Errorf("the client that knows a higher mod-sequence got %q, want BYE", got)
		}
	})
}
