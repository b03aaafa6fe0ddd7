package proxysim

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

var update = flag.Bool("update", false, "rewrite testdata/commands.txt")

// delivery stands for a new message among the commands of a device.
const delivery = "(a delivery)"

// commonCommands are those of a device that connects, reads new mail and tidies up.
var commonCommands = []string{
	"LOGIN ada secret0",
	`LIST "" *`,
	"STATUS Work (MESSAGES UNSEEN)",
	"SELECT INBOX",
	"UID FETCH 1:* (FLAGS)",
	"IDLE",
	delivery,
	"DONE",
	"UID FETCH 3 (FLAGS RFC822.SIZE BODY.PEEK[HEADER])",
	"UID FETCH 3 BODY.PEEK[]",
	`UID STORE 3 +FLAGS (\Seen)`,
	"UID FETCH 2 BODY[]",
	"NOOP",
	"UID SEARCH UNSEEN",
	"UID SEARCH SUBJECT message",
	"UID COPY 3 Work",
	"UID MOVE 3 Work",
	`UID STORE 2 +FLAGS.SILENT (\Deleted)`,
	"EXPUNGE",
	"COPY 1 INBOX",
	"APPEND Work {13+}\r\nSubject: hi\r\n",
	"SELECT Work",
	"SELECT INBOX",
	"CREATE New",
	"CLOSE",
	"LOGOUT",
}

// recordCommands returns, for each command of a session, the commands that the backend gets within a
// second.
func recordCommands(t *testing.T, s scenario, session []string, proxied bool) (commands [][]string) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		ada := secret{kind: password, text: "secret0", user: "ada"}
		s.nodes = 1
		s.hidden = append([]string{"OBJECTID"}, s.hidden...)
		s.roundTrip = time.Millisecond
		s.clients = []profile{{ada, 0, "INBOX"}, {ada, 0, "Work"}}
		r := newRun(t, &s, proxied)
		c := r.dial(0)
		for _, command := range session {
			switch command {
			case "IDLE":
				c.idle()
			case "DONE":
				c.done()
			case delivery:
				r.changeAtBackend(step{kind: deliver})
			default:
				if result := c.run(command); lastStatus(result) != "OK" {
					t.Fatalf("%s: got %s, want OK", command, result)
				}
			}
			elapse(time.Second)
			commands = append(commands, r.backend.takeCommands())
		}
	})
	return commands
}

// describeCommands returns a paragraph for each command of a session.
func describeCommands(t *testing.T, backend string, s scenario, session []string) (paragraphs []string) {
	direct, proxied := recordCommands(t, s, session, false), recordCommands(t, s, session, true)
	for i, command := range session {
		command, _, _ = strings.Cut(command, "\r\n")
		heading := fmt.Sprintf("%s: %s (directly %d, through a node %d)", backend, command, len(direct[i]), len(proxied[i]))
		paragraphs = append(paragraphs, strings.Join(append([]string{heading}, proxied[i]...), "\n\t"))
	}
	return paragraphs
}

// TestBackendCommands compares the commands that a node sends to the backend with
// testdata/commands.txt. So a further command is a visible change; -update accepts it.
func TestBackendCommands(t *testing.T) {
	const path = "testdata/commands.txt"
	dovecot := scenario{dovecot: true, noWebhooks: true}
	basic := scenario{dovecot: true, noWebhooks: true, hidden: strings.Fields(withoutExtensions)}
	got := slices.Concat(
		describeCommands(t, "Dovecot", dovecot, commonCommands),
		describeCommands(t, "Dovecot and webhooks", scenario{dovecot: true}, commonCommands),
		describeCommands(t, "with QRESYNC", scenario{noWebhooks: true}, commonCommands),
		describeCommands(t, "with CONDSTORE", scenario{dovecot: true, noWebhooks: true, hidden: []string{"QRESYNC"}}, commonCommands),
		describeCommands(t, "without either", basic, commonCommands))
	for _, program := range slices.Sorted(maps.Keys(programSessions)) {
		got = append(got, describeCommands(t, program+" at Dovecot", dovecot, programSessions[program])...)
		got = append(got, describeCommands(t, program+" without either", basic, programSessions[program])...)
	}
	if *update {
		if err := os.WriteFile(path, []byte(strings.Join(got, "\n\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(strings.TrimSpace(string(text)), "\n\n")
	if len(got) != len(want) {
		t.Fatalf("%s has %d paragraphs, want %d", path, len(want), len(got))
	}
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("got\n%s\nwant\n%s", got[i], want[i])
		}
	}
}
