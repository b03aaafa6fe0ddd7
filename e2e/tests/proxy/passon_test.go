//go:build unix

package proxy

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// TestPassOn sends commands that Starling passes on to Dovecot directly and through a node. Both
// answers must be equal, except for quotes around names.
func TestPassOn(t *testing.T) {
	t.Parallel()
	f := e2e.StartProxies(t, 1, dovecot.Config{ACL: true, Metadata: true, Quota: "storage=10M:messages=1000"}, nil, nil, "bob")
	direct, through := e2e.RawLogin(t, f.Upstream.IMAP), e2e.RawLogin(t, f.Nodes[0].IMAP)
	direct.Command(t, "CREATE T&APw-")
	direct.Command(t, "APPEND INBOX {16+}\r\nSubject: hello\r\n")
	times := regexp.MustCompile(` \([0-9.]+ \+ .* secs\)`)
	for _, c := range []struct{ command, want string }{
		{"SETACL T&APw- bob lrs", ""},
		{"GETACL T&APw-", "bob lrs"},
		{"LISTRIGHTS T&APw- bob", "LISTRIGHTS"},
		{"MYRIGHTS \"T&APw-\"", "lrwstipekxacd"},
		{"DELETEACL T&APw- bob", ""},
		{"GETACL T&APw-", "ACL"},
		{`SETMETADATA INBOX (/private/comment "My \"box\"" /shared/comment {3+}` + "\r\na\r\n)", ""},
		{"GETMETADATA INBOX (/private/comment /shared/comment)", "My \"box\""},
		{"GETMETADATA (MAXSIZE 3) INBOX /private/comment", ""},
		{"GETMETADATA (DEPTH infinity) \"\" /shared", ""},
		{"GETQUOTAROOT T&APw-", "STORAGE"},
		{`GETQUOTA "User quota"`, "10240"},
		{"GETQUOTA other", "NO "},
		{`SETQUOTA "User quota" (STORAGE 5)`, "NO "},
		{"XNEW 1 (2 \"3\")", "BAD "},
		{"UID XNEW 1", "BAD "},
		{"RESETKEY", "URLAUTH disabled"},
		{"STATUS T&APw- (MESSAGES X-SIZE)", "X-SIZE 0"},
		{"LIST \"\" T* RETURN (STATUS (X-SIZE))", "X-SIZE 0"},
		{"LIST \"\" T* RETURN (NEW)", "BAD "},
		{"SELECT INBOX", ""},
		{"SEARCH FUZZY SUBJECT x", "SEARCH"},
		{"FETCH 1 X-MAILBOX", "X-MAILBOX INBOX"},
		{"UID FETCH 1 (X-GUID X-SIZE)", "BAD "},
		{"FETCH 1 (RFC822.SIZE X-REAL-UID)", "X-REAL-UID 1"},
		{"SEARCH X-MAILBOX INBOX", "SEARCH 1"},
		{"SEARCH SUBJECT hello NOT X-MAILBOX \"INBOX\"", "SEARCH\n"},
		{"UID SEARCH OR X-REAL-UID 1 SUBJECT nothing", "SEARCH 1"},
		{"UID SEARCH XNEW 1", "BAD "},
		{"UID STORE 1 +X-LABELS (a)", "BAD "},
	} {
		answer := func(r *e2e.Raw) string {
			list, err := r.Try(c.command)
			text := strings.Join(list, "\n") + fmt.Sprintf("\n%v", err)
			text = strings.ReplaceAll(text, ") \".\" ", ") \"/\" ") // clients of the node see "/" between levels
			return times.ReplaceAllString(strings.ReplaceAll(text, `"`, ""), "")
		}
		got, want := answer(through), answer(direct)
		if strings.HasPrefix(c.command, "SELECT") {
			continue
		}
		if got != want || !strings.Contains(want, strings.ReplaceAll(c.want, `"`, "")) {
			t.Errorf("%s:\n got %s\nwant %s", c.command, got, want)
		}
	}
}

// TestProxyNotify requests events of all mailboxes. The client must learn of a message that another
// client appends directly at Dovecot, and of a new mailbox.
func TestProxyNotify(t *testing.T) {
	t.Parallel()
	f := e2e.StartProxies(t, 1, dovecot.Config{}, nil, map[string]any{"poll_min": "1s", "poll_max": "1s"})
	direct, through := e2e.RawLogin(t, f.Upstream.IMAP), e2e.RawLogin(t, f.Nodes[0].IMAP)
	direct.Command(t, "CREATE Other")
	through.Command(t, "NOTIFY SET (PERSONAL (MessageNew MessageExpunge MailboxName))")
	for _, c := range []struct{ command, want string }{
		{"APPEND Other {3+}\r\na\r\n", `* STATUS "Other" (MESSAGES 1 `},
		{"CREATE New", `* LIST (\HasNoChildren) "." "New"`},
		{"APPEND Other {3+}\r\nb\r\n", `* STATUS "Other" (MESSAGES 2 `},
	} {
		direct.Command(t, c.command)
		through.Conn.SetDeadline(time.Now().Add(e2e.Soon))
		if got, err := through.Response(); err != nil || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, %v, want %q", c.command, got, err, c.want)
		}
	}
}
