//go:build unix

package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
)

// countedCommands are the commands whose round trips TestRoundTrips counts, besides LOGIN and
// LMTP. The character # stands for the number of the repetition.
var countedCommands = []struct {
	name    string
	most    int      // allowed round trips
	before  []string // commands that are not counted
	command string
}{
	{"SELECT, mailbox not open on this node", 3, []string{"CREATE box#", appendTo("box#")}, "SELECT box#"},
	{"SELECT", 1, nil, "SELECT INBOX"},
	{"NOOP", 0, nil, "NOOP"},
	{"IDLE", 0, nil, "IDLE\r\nDONE"},
	{"LIST", 1, nil, `LIST "" *`},
	{"STATUS", 1, nil, "STATUS box# (MESSAGES UIDNEXT UNSEEN)"},
	{"GETQUOTAROOT", 2, nil, "GETQUOTAROOT INBOX"},
	{"APPEND", 5, nil, appendTo("INBOX")},
	{"first FETCH of new mail", 1, nil, "FETCH * (FLAGS)"},
	{"FETCH (FLAGS)", 0, nil, "FETCH * (FLAGS)"},
	{"FETCH (ENVELOPE)", 1, nil, "FETCH * (ENVELOPE)"},
	{"FETCH (BODY.PEEK[])", 1, nil, "FETCH * (BODY.PEEK[])"},
	{"SEARCH UNSEEN", 0, nil, "SEARCH UNSEEN"},
	{"STORE", 2, nil, `STORE * +FLAGS (\Flagged)`},
	{"COPY", 4, nil, "COPY * box#"},
	{"MOVE", 4, nil, "MOVE * box#"},
	{"EXPUNGE, one message", 4, []string{appendTo("INBOX"), `STORE * +FLAGS.SILENT (\Deleted)`}, "EXPUNGE"},
	{"EXPUNGE, no message", 2, nil, "EXPUNGE"},
}

// countedStatements are the allowed statements of the commonest writes, with BEGIN and COMMIT.
var countedStatements = map[string]int{"LMTP": 6, "STORE": 8}

// appendTo returns an APPEND whose client sends the message without waiting for "+".
func appendTo(box string) string {
	text := e2e.Mail("Round trips")
	return fmt.Sprintf("APPEND %s {%d}\r\n%s", box, len(text), text)
}

// TestRoundTrips counts the round trips to PostgreSQL that each command waits for. docs/guides/postgresql.md
// names some of them.
func TestRoundTrips(t *testing.T) {
	db := e2e.StartPostgres(t, "fsync=off")
	counter, err := db.Count()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { counter.Close() })
	n := e2e.StartNode(t, node.Settings{
		"store":  {"kind": "postgres", "postgres": map[string]any{"dsn": counter.URL("postgres"), "blobs": t.TempDir()}},
		"search": {"index": false},
		// The node reads the feed twice in each interval, which takes a round trip.
		"cluster": {"repair_interval": "1h"},
	})
	// Background work and new connections can only add round trips. So the smallest number of
	// several repetitions counts.
	const repetitions = 4
	least := make(map[string][]pgtest.Trip)
	measure := func(name string, run func()) {
		counter.Take()
		run()
		trips := counter.Take()
		if old, again := least[name]; !again || len(trips) < len(old) {
			least[name] = trips
		}
	}
	mta, err := e2e.DialLMTP(n.LMTP)
	if err != nil {
		t.Fatal(err)
	}
	defer mta.Close()
	for i := range repetitions { // each user gets one mail, so the node knows nothing of the mailbox
		name := fmt.Sprintf("user%d@example.org", i)
		if err := n.AddUser(t.Context(), name, e2e.Password); err != nil {
			t.Fatal(err)
		}
		measure("LMTP", func() {
			if err := errors.Join(mta.Say(250, "MAIL FROM:<>"), mta.Say(250, "RCPT TO:<"+name+">"), mta.Say(354, "DATA"), mta.Say(250, e2e.Mail("Round trips")+".")); err != nil {
				t.Fatal(err)
			}
		})
	}
	client := e2e.RawLogin(t, n.IMAP)
	for i := range repetitions {
		other := e2e.RawConnect(t, n.IMAP)
		measure("LOGIN", func() { other.Command(t, fmt.Sprintf("LOGIN %q %q", e2e.User, e2e.Password)) })
		for _, counted := range countedCommands {
			number := func(command string) string { return strings.ReplaceAll(command, "#", strconv.Itoa(i)) }
			for _, command := range counted.before {
				client.Command(t, number(command))
			}
			measure(counted.name, func() { client.Command(t, number(counted.command)) })
		}
	}
	allowed := map[string]int{"LOGIN": 0, "LMTP": 2}
	names := []string{"LOGIN", "LMTP"}
	for _, counted := range countedCommands {
		names = append(names, counted.name)
		allowed[counted.name] = counted.most
	}
	for _, name := range names {
		trips := least[name]
		var texts strings.Builder
		for i, trip := range trips {
			fmt.Fprintf(&texts, "\n  round trip %d:", i+1)
			for _, sql := range trip {
				fmt.Fprintf(&texts, "\n    %.150s", strings.Join(strings.Fields(sql), " "))
			}
		}
		t.Logf("| %s | %d |%s", name, len(trips), texts.String())
		if n := len(slices.Concat(trips...)); n > countedStatements[name] && countedStatements[name] > 0 {
			t.Errorf("%s takes %d statements, %d are allowed", name, n, countedStatements[name])
		}
		if len(trips) > allowed[name] {
			t.Errorf("%s takes %d round trips, %d are allowed", name, len(trips), allowed[name])
		}
	}
}
