package node

import (
	"regexp"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestOtherHolders: with strip_domain, a lock must name the passwords of the account's other names.
func TestOtherHolders(t *testing.T) {
	t.Parallel()
	s := runSite(t, masterBridgeKeys("127.0.0.1:1", "strip_domain = true"))
	for _, user := range []string{"ann@example.org", "ann@example.net", "ann@example.com", "bob@example.net"} {
		s.issue(user, "Phone")
	}
	administer(s, admin.LockUser{User: "ann@example.com"})
	route := administer(s, admin.GetLoginRoute{User: "ann@example.org"})
	if !slices.Equal(route.OtherHolders, []string{"ann@example.net"}) {
		t.Errorf("got %q", route.OtherHolders)
	}
}

// TestAuditLog: the log shows who has opened a mailbox of another user, with which password, and who has let them.
func TestAuditLog(t *testing.T) {
	t.Parallel()
	s := runSite(t, "")
	fillAccount(s)
	administer(s, admin.AnswerOffer{User: "bob", Owner: "ada", Accept: true})
	password := s.issue("bob", "Phone")
	for range 2 {
		bob := s.logInByIMAP("bob", password)
		bob.succeed(t, "SELECT INBOX")
		bob.succeed(t, `SELECT "Other Users/ada@example.org/Work"`)
		bob.succeed(t, `EXAMINE "Other Users/ada@example.org/Work"`)
	}
	s.logInByIMAP("ada", rightPassword).succeed(t, "DELETEACL Work bob")
	for _, line := range [][]string{
		{`"login"`, `"user":"bob@example.org"`, `"app_password":"Phone"`},
		{`"shared mailbox opened"`, `"user":"bob@example.org"`, `"owner":"ada@example.org"`, `"mailbox":"Work"`},
		{`"rights changed"`, `"user":"ada@example.org"`, `"grantee":"bob@example.org"`, `"rights":"lrs"`},
		{`"rights changed"`, `"mailbox":"Work"`, `"rights":""`},
	} {
		testwait.Until(t, "the log has "+line[0], func() bool { return s.lines.hasLine(line...) })
	}
	if n := s.lines.count("shared mailbox opened"); n != 2 {
		t.Errorf("%d lines for two sessions", n)
	}
}

// TestAuditLogOfURLs: the line names the reader and the mailbox's owner, whoever has authorized the URL.
func TestAuditLogOfURLs(t *testing.T) {
	t.Parallel()
	for author, box := range map[string]string{"ada": "Work", "bob": "Other%20Users/ada%40example.org/Work"} {
		s := runSite(t, "")
		fillAccount(s)
		administer(s, admin.AnswerOffer{User: "bob", Owner: "ada", Accept: true})
		rump := "imap://" + author + "%40example.org@host/" + box + "/;uid=1;urlauth=authuser"
		response := s.logInByIMAP(author, s.issue(author, "Author")).succeed(t, "GENURLAUTH %q INTERNAL", rump)
		url := regexp.MustCompile(`imap://[^"]+`).FindString(response)
		s.logInByIMAP("bob", s.issue("bob", "Reader")).succeed(t, "URLFETCH %q", url)
		testwait.Until(t, "the log names the reader of "+rump, func() bool {
			return s.lines.hasLine(`"shared mailbox opened"`, `"user":"bob@example.org"`, `"owner":"ada@example.org"`, `"mailbox":"Work"`)
		})
	}
}
