package upstream

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// TestRefusalReasons checks real refusals of servers, from public reports of their users.
func TestRefusalReasons(t *testing.T) {
	for _, c := range []struct {
		server, command, code, text string
		means                       refusal.Reason
		kind                        mailbox.Kind
	}{
		{"Gmail", "LOGIN", "ALERT", "Too many simultaneous connections. (Failure)", refusal.TooManyConnections, mailbox.Limit},
		{"Gmail", "LOGIN", "ALERT", "Invalid credentials (Failure)", refusal.WrongCredentials, mailbox.Unavailable},
		{"Gmail", "AUTHENTICATE", "AUTHENTICATIONFAILED", "Invalid credentials (Failure)", refusal.WrongCredentials, mailbox.Unavailable},
		{"Gmail", "LOGIN", "ALERT", "Application-specific password required: https://support.google.com/accounts/answer/185833 (Failure)", refusal.WrongCredentials, mailbox.Unavailable},
		{"Gmail", "LOGIN", "ALERT", "Please log in via your web browser: https://support.google.com/mail/accounts/answer/78754 (Failure)", refusal.Temporary, mailbox.Unavailable},
		{"Gmail", "SELECT", "ALERT", "Account exceeded command or bandwidth limits. (Failure)", refusal.Throttled, mailbox.Limit},
		{"Gmail", "UID FETCH", "OVERQUOTA", "Account exceeded command or bandwidth limits.", refusal.Throttled, mailbox.Limit},
		{"Gmail", "SELECT", "", "System Error (Failure)", refusal.Temporary, mailbox.Unavailable},
		{"Gmail", "SELECT", "NONEXISTENT", "Unknown Mailbox: x (Failure)", refusal.NonExistent, mailbox.NonExistent},
		{"Gmail", "SELECT", "", "Unknown Mailbox: x (now in authenticated state) (Failure)", refusal.NonExistent, mailbox.NonExistent},
		{"Exchange", "STATUS", "", "Server Unavailable. 15", refusal.Temporary, mailbox.Unavailable},
		{"Exchange", "UID FETCH", "", "Request is throttled. Suggested Backoff Time: 299961 milliseconds", refusal.Throttled, mailbox.Limit},
		{"Exchange", "LOGIN", "", "LOGIN failed.", refusal.WrongCredentials, mailbox.Unavailable},
		{"Exchange", "AUTHENTICATE", "", "AUTHENTICATE failed.", refusal.WrongCredentials, mailbox.Unavailable},
		{"Exchange", "SELECT", "", "User is authenticated but not connected.", refusal.Temporary, mailbox.Unavailable},
		{"Exchange", "SELECT", "", "x doesn't exist.", refusal.NonExistent, mailbox.NonExistent},
		{"Yahoo", "SELECT", "LIMIT", "SELECT Rate limit hit.", refusal.Throttled, mailbox.Limit},
		{"Yahoo", "UID FETCH", "UNAVAILABLE", "UID FETCH Server error while fetching messages", refusal.Temporary, mailbox.Unavailable},
		{"Yahoo", "UID FETCH", "TEMPFAIL", "UID FETCH Temporary failure on server [CODE: WBL]", refusal.Temporary, mailbox.Unavailable},
		{"iCloud", "UID FETCH", "", "Service temporarily unavailable", refusal.Temporary, mailbox.Unavailable},
		{"Mailo", "APPEND", "", "Temporary unavailable", refusal.Temporary, mailbox.Unavailable},
		{"QQ", "LOGIN", "", "Login fail. Account is abnormal, service is not open, password is incorrect, login frequency limited, or system is busy.", refusal.Temporary, mailbox.Unavailable},
		{"Dovecot", "LOGIN", "UNAVAILABLE", "Maximum number of connections from user+IP exceeded (mail_max_userip_connections=16)", refusal.TooManyConnections, mailbox.Unavailable},
		{"Dovecot", "LOGIN", "UNAVAILABLE", "Temporary authentication failure. [host:2026-01-01 00:00:00]", refusal.Temporary, mailbox.Unavailable},
		{"Dovecot", "SELECT", "", "Mailbox doesn't exist: x (0.001 + 0.000 secs).", refusal.NonExistent, mailbox.NonExistent},
		{"Courier", "LOGIN", "", "Login failed.", refusal.WrongCredentials, mailbox.Unavailable},
		{"Courier", "SELECT", "", "Unable to open this mailbox.", refusal.Unclear, mailbox.Unavailable},
		{"Cyrus", "SELECT", "", "Mailbox does not exist", refusal.NonExistent, mailbox.NonExistent},
		{"Cyrus", "SELECT", "", "Permission denied", refusal.Denied, mailbox.NoPerm},
		{"any", "LOGIN", "", "Your account is blocked", refusal.Unclear, mailbox.Cannot},
		{"Cyrus", "LOGIN", "", "Login failed: generic failure", refusal.Temporary, mailbox.Unavailable},
		{"any", "LOGIN", "", "no", refusal.Unclear, mailbox.Cannot},
		{"any", "CREATE", "", "Invalid mailbox name", refusal.Unclear, mailbox.Cannot},
		{"any", "APPEND", "", "Mailbox is locked", refusal.Locked, mailbox.InUse},
	} {
		e := &imapclient.StatusError{Command: c.command, Type: imap.StatusResponseTypeNo, Code: imap.ResponseCode(c.code), Text: c.text}
		if got, kind := imapclient.ReasonOf(e), statusKind(e); got != c.means || kind != c.kind {
			t.Errorf("%s says %q: reason %d, %v; want %d, %v", c.server, e, got, kind, c.means, c.kind)
		}
		login := c.command == "LOGIN" || c.command == "AUTHENTICATE"
		same(t, "refused: "+c.text, imapclient.LoginRefused(e), login && c.means == refusal.WrongCredentials)
		same(t, "connection limit: "+c.text, imapclient.ConnectionLimit(e), c.means == refusal.TooManyConnections)
	}
	same(t, "backoff", imapclient.VerdictOf(&imapclient.StatusError{Text: "Request is throttled. Suggested Backoff Time: 299961 milliseconds"}).RetryAfter, 299961*time.Millisecond)
}

// TestFaultText: clients get the server's own text and its more specific codes. They get no text about
// a command that Starling has written wrongly.
func TestFaultText(t *testing.T) {
	for _, c := range []struct {
		err        imapclient.StatusError
		text, code string
	}{
		{imapclient.StatusError{Type: "NO", Code: "OVERQUOTA", Text: "Quota exceeded (mailbox for user is full)"}, "Quota exceeded (mailbox for user is full)", ""},
		{imapclient.StatusError{Type: "NO", Code: "HASCHILDREN", Text: "Mailbox has inferiors"}, "Mailbox has inferiors", "HASCHILDREN"},
		{imapclient.StatusError{Type: "NO", Text: " a\x1b[1mb\x00\xff c\u2028 "}, "a[1mb c", ""},
		{imapclient.StatusError{Command: "SELECT", Type: "NO", Text: "Not for you"}, "Not for you", mailbox.NoCode},
		{imapclient.StatusError{Command: "SELECT", Type: "NO", Code: "CANNOT", Text: "No mail here"}, "No mail here", "CANNOT"},
		{imapclient.StatusError{Command: "SELECT", Type: "NO", Text: "Try again later"}, "Try again later", ""},
		{imapclient.StatusError{Type: "BAD", Code: "ALERT", Text: "Unknown argument"}, "", ""},
	} {
		e, _ := errors.AsType[*mailbox.Error](Fault("append", &c.err, true))
		if e.Text != c.text || e.Code != c.code {
			t.Errorf("%v: %q, %q", &c.err, e.Text, e.Code)
		}
	}
}

// TestFault checks which kind of error clients get for each error of a connection.
func TestFault(t *testing.T) {
	no := func(code imap.ResponseCode) error {
		return fmt.Errorf("wrapped: %w", &imapclient.StatusError{Command: "X", Type: imap.StatusResponseTypeNo, Code: code})
	}
	for _, c := range []struct {
		err    error
		writes bool
		want   mailbox.Kind
	}{
		{no(imap.ResponseCodeTryCreate), true, mailbox.NonExistent},
		{no(imap.ResponseCodeOverQuota), true, mailbox.OverQuota},
		{no("EXPUNGEISSUED"), false, mailbox.Expunged},
		{no(imap.ResponseCodeUnavailable), true, mailbox.Unavailable},
		{no(""), true, mailbox.Cannot},
		{&imapclient.NetworkError{Op: "read", Err: io.ErrUnexpectedEOF}, true, mailbox.Unknown},
		{&imapclient.ByeError{}, false, mailbox.Unavailable},
		{&mailbox.Error{Kind: mailbox.Limit}, true, mailbox.Limit},
	} {
		if err := Fault("copy", c.err, c.writes); mailbox.KindOf(err) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%v: %v", c.err, err)
		}
	}
	if Fault("copy", nil, true) != nil {
		t.Error("Fault of nil is not nil")
	}
}

// TestThrottled checks a server that is too busy to answer. No mailbox may disappear, no correct
// password may count as wrong, and the server must get fewer commands.
func TestThrottled(t *testing.T) {
	for _, refusal := range []string{"NO Server Unavailable. 15", "NO Request is throttled. Suggested Backoff Time: 60000 milliseconds",
		"NO [ALERT] Account exceeded command or bandwidth limits. (Failure)"} {
		busy, asked := false, 0
		const folders = 40
		reply := func(command string) string {
			verb, rest, _ := strings.Cut(command, " ")
			if asked++; busy && verb != "LIST" && verb != "LSUB" {
				return "$ " + refusal + "\n"
			}
			if verb == "LIST" && rest != `"" ""` {
				list := "* LIST () \"/\" INBOX\n"
				for i := range folders {
					list += fmt.Sprintf("* LIST () \"/\" f%d\n", i)
				}
				return list + "$ OK done\n"
			}
			return ""
		}
		oddServer(t, "", reply, func(o *ServerOptions) { o.Trust = 0 }, func(s *testStore, st *scriptedServer) {
			s.login()
			before := s.names()
			same(t, "folders", len(before), folders+1)
			inbox := s.lookup("INBOX").ID
			st.set(func() { busy = true })
			infos, err := s.List(s.Context(), s.accountID)
			s.must(err)
			st.set(func() { asked = 0 })
			same(t, "folders of a busy server", len(infos), folders+1)
			same(t, "INBOX", infos[0].Counts.Messages, 3)
			began := time.Now()
			for range 100 {
				_, err := s.Lookup(s.Context(), s.accountID, "INBOX")
				if k := mailbox.KindOf(err); k != mailbox.Unavailable && k != mailbox.Limit {
					t.Fatalf("INBOX: %v", err)
				}
				_, err = s.LogInAs(s.Context(), "ada", "secret")
				if err == nil || errors.Is(err, ErrCredentials) {
					t.Fatalf("login: %v", err)
				}
			}
			if took := time.Since(began); asked > 5+2*int(took/time.Second) {
				t.Errorf("a server that wants fewer requests got %d commands in %v", asked, took)
			}
			same(t, "events", s.published(), []string(nil))
			st.set(func() { busy = false })
			synctest.Sleep(10 * time.Minute) // the longest back-off
			s.login()
			same(t, "INBOX is the same", s.lookup("INBOX").ID == inbox, true)
			same(t, "folders again", s.names(), before)
			st.set(func() { asked = 0 })
			infos, err = s.Names(s.Context(), s.accountID)
			s.must(err)
			same(t, "names", len(infos), folders+1)
			same(t, "commands for names", asked, 2)
		})
	}
}
