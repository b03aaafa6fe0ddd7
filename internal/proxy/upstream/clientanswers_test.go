package upstream_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/imapserver"
)

// TestListStatusWithModSeqs: the server answers, unless Starling would list a mailbox without mod-sequences.
func TestListStatusWithModSeqs(t *testing.T) {
	list := func(pattern string) string { return `LIST "" "` + pattern + `" RETURN (STATUS (HIGHESTMODSEQ))` }
	const ownText = "OK answered by the server"
	onSite(t, 1, nil, func(s *site) {
		s.intercept = func(command string) string {
			switch {
			case strings.HasSuffix(command, "(STATUS (HIGHESTMODSEQ))"):
				return "$ " + ownText
			case strings.HasPrefix(command, `STATUS "Plain"`):
				return "* STATUS Plain (MESSAGES 0 UIDVALIDITY 7 UIDNEXT 1 HIGHESTMODSEQ 0)\r\n$ OK done"
			}
			return ""
		}
		s.direct().ok("CREATE Plain")
		c := s.client(0, "secret", "SELECT INBOX")
		c.ok(list("*"), ownText, "* OK [HIGHESTMODSEQ") // it enables CONDSTORE
		c.ok("STATUS Plain (MESSAGES)")
		c.ok(list("INBOX"), ownText)
		if got := c.ok(list("*"), "* STATUS"); strings.Contains(got, ownText) {
			s.Errorf("got %q", got)
		}
	})
}

// TestBadURLForMissingMailbox: TRYCREATE comes first, and only a bad URL costs a question.
func TestBadURLForMissingMailbox(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		direct := s.direct()
		direct.ok("CREATE Drafts")
		c := s.client(0, "secret", appendTo("INBOX", "one"), "SELECT INBOX")
		s.heard("")
		c.ok(`APPEND INBOX CATENATE (URL ";UID=1")`)
		if n := s.heard("STATUS"); n != 0 {
			s.Errorf("a good URL has caused %d STATUS", n)
		}
		for _, url := range []string{";UID=9", "/INBOX;UIDVALIDITY=7/;UID=1", "/Nowhere/;UID=1", "nonsense"} {
			parts := ` CATENATE (URL "` + url + `")`
			c.refused("APPEND Missing"+parts, "[TRYCREATE]")
			c.refused("UID REPLACE 1 Missing"+parts, "[TRYCREATE]")
			c.refused("APPEND Drafts"+parts, "[BADURL")
		}
		direct.ok("DELETE Drafts")
		c.refused(`APPEND Drafts CATENATE (URL ";UID=9")`, "[TRYCREATE]")
	})
}

// TestLongListsAreSplit: the commands for a client's long list of UIDs fit Dovecot's default limit.
func TestLongListsAreSplit(t *testing.T) {
	const messages, dovecotLimit = 1 << 15, 64 << 10
	var odd []string
	for uid := 1; uid < messages; uid += 2 {
		odd = append(odd, fmt.Sprint(uid))
	}
	set := strings.Join(odd, ",")
	onSite(t, 1, nil, func(s *site) {
		direct := s.direct()
		direct.ok("CREATE Archive")
		direct.ok(appendTo("INBOX", "one"))
		direct.ok("SELECT INBOX")
		for n := 1; n < messages; n *= 2 {
			direct.ok("COPY 1:* INBOX")
		}
		s.intercept = func(command string) string {
			if len(command) > dovecotLimit {
				s.Errorf("%.40q has %d octets", command, len(command))
			}
			return ""
		}
		c := s.client(0, "secret", "SELECT INBOX")
		for _, command := range []string{
			"UID SEARCH RETURN (COUNT) UID %s SUBJECT one",
			"UID SORT RETURN (COUNT) (DATE) UTF-8 UID %s",
			"UID FETCH %s (RFC822.SIZE)",
			`UID STORE %s +FLAGS.SILENT (\Flagged)`,
			"UID EXPUNGE %s",
			"UID COPY %s Archive",
			"UID MOVE %s Archive",
		} {
			c.ok(fmt.Sprintf(command, set))
		}
		direct.ok("STATUS Archive (MESSAGES)", fmt.Sprint("MESSAGES ", messages))
	})
}

// TestKeepAlivesOfAllNodes: a user's connections get their keep-alives together.
func TestKeepAlivesOfAllNodes(t *testing.T) {
	interval := imapserver.DefaultSettings().KeepAlive
	onSite(t, 2, nil, func(s *site) {
		var clients []*siteClient
		for node := range 2 {
			c := s.client(node, "secret", "SELECT INBOX")
			c.Send("i IDLE\r\n")
			clients = append(clients, c)
			elapse(interval / 3)
		}
		for _, c := range clients {
			c.received()
		}
		moments := 0
		for range 2 * interval / time.Second {
			elapse(time.Second)
			first, second := clients[0].received(), clients[1].received()
			if first != second {
				s.Errorf("one connection gets %q, the other %q", first, second)
			}
			moments += strings.Count(first, "Still here")
		}
		if moments != 2 {
			s.Errorf("%d keep-alives in two intervals", moments)
		}
	})
}
