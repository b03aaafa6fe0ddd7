//go:build unix

package diagnosis

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// awaitReport asks a node about the user until the report satisfies reached.
func awaitReport(t *testing.T, n *node.Node, state string, reached func(admin.UserReport) bool) (r admin.UserReport) {
	t.Helper()
	testwait.Until(t, state, func() bool {
		r = admin.UserReport{}
		e2e.Must(t, json.Unmarshal([]byte(e2e.Administer(t, n, "", "who", e2e.User, "--json")), &r))
		return reached(r)
	})
	return r
}

func hasAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestWhoExplainsLateMail: one node names the problems that a user has on two nodes in front of
// Dovecot.
func TestWhoExplainsLateMail(t *testing.T) {
	t.Parallel()
	d := e2e.StartDovecot(t, dovecot.Config{PerUser: 6, Capability: dovecot.NoQResync, NoSync: true}, "ada")
	nodes := e2e.FolderPlan(t, 2, d.IMAP, nil, map[string]any{"poll_min": "200ms", "poll_max": "1s"}).Start(t)
	hasAll(t, e2e.Administer(t, nodes[0], "", "who", e2e.User), "Backend:  server, address "+d.IMAP, `matches the pattern "*"`, "No clients are connected.")

	// A client of the other node is refused, and leaves.
	gone := e2e.RawSession(t, nodes[1].IMAP, e2e.User)
	gone.Say(t, "t SELECT Missing")
	gone.Until(t, "t NO")
	gone.Say(t, "t "+e2e.Password)
	gone.Until(t, "t BAD")
	gone.Succeed(t, "LOGOUT")
	nc, err := net.Dial("tcp", nodes[1].IMAP)
	e2e.Must(t, err)
	defer nc.Close()
	fmt.Fprintf(nc, "PROXY TCP4 192.0.2.1 192.0.2.2 1 143\r\nt LOGIN %s wrong\r\n", e2e.User)

	direct := e2e.RawSession(t, d.IMAP, "ada")
	mailboxes := []string{"INBOX"}
	for i := range 8 {
		mailboxes = append(mailboxes, fmt.Sprint("F", i))
		direct.Succeed(t, fmt.Sprint("CREATE F", i))
	}
	large := e2e.Mail("large") + strings.Repeat(strings.Repeat("x", 98)+"\r\n", 10_000)
	direct.Say(t, fmt.Sprintf("t APPEND INBOX {%d+}\r\n%s", len(large), large))
	direct.Until(t, "t OK")
	clients := e2e.IdleInFolders(t, nodes, mailboxes)
	direct.AppendMail(t, "F7")
	clients[8].Until(t, "* 1 EXISTS")
	confused := e2e.RawSession(t, nodes[1].IMAP, e2e.User)
	for range 3 {
		confused.Say(t, "t FROBNICATE")
		confused.Until(t, "t BAD")
	}
	e2e.RawSession(t, nodes[1].IMAP, e2e.User, "SELECT INBOX").Say(t, "t FETCH 1 BODY.PEEK[]") // and never reads

	r := awaitReport(t, nodes[0], "all problems are found", func(r admin.UserReport) bool {
		return slices.ContainsFunc(r.Connections, func(c admin.Connection) bool { return c.NotReading }) &&
			slices.ContainsFunc(r.Refusals, func(f admin.Refusal) bool { return f.Command == "login" }) &&
			slices.ContainsFunc(r.Mailboxes, func(m admin.WatchedMailbox) bool { return m.Limited }) &&
			slices.ContainsFunc(r.Mailboxes, func(m admin.WatchedMailbox) bool { return m.Mailbox == "F7" && !m.Reported.IsZero() })
	})
	if len(r.Connections) != len(mailboxes)+2 || len(r.ServerConnections) != 2 || len(r.Mailboxes) < len(mailboxes) {
		t.Errorf("%+v", r)
	}
	out := e2e.Administer(t, nodes[0], "", "who", e2e.User)
	t.Log("\n" + out)
	hasAll(t, out, "does not read", "has sent 3 bad commands", "the backend allows no more connections",
		"mail_max_userip_connections=6", "Mailbox doesn't exist: Missing", "Authentication failed.", "Unknown command")
	log := nodes[1].Log()
	hasAll(t, log, "command refused", "Mailbox doesn't exist: Missing", "PROXY header from an address that is not listed")
	if strings.Contains(strings.ToLower(out+log), strings.Fields(e2e.Password)[0]) {
		t.Errorf("the password is in\n%s\n%s", out, log)
	}

	d.Crash()
	awaitReport(t, nodes[0], "the dead server is named", func(r admin.UserReport) bool {
		return strings.Contains(strings.Join(r.Problems, "\n"), "unreachable")
	})
}
