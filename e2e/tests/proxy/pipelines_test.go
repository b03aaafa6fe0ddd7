//go:build unix

package proxy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
)

// TestPipelines lets one user send commands one by one, and another all at once. Both must get the
// same answers, and leave the same mail on the server.
func TestPipelines(t *testing.T) {
	for _, server := range realServers {
		t.Run(server.name, func(t *testing.T) {
			if server.name != "dovecot" {
				e2e.SkipIfShort(t)
			}
			t.Parallel()
			addr := server.start(t, []string{"single", "pipelined"})
			n := startProxyFor(t, server.name, addr)
			commands := commandsForBatches()
			for i := range commands {
				commands[i] = strings.ReplaceAll(commands[i], "INBOX/", "INBOX"+server.separator)
			}
			old := "INBOX" + server.separator + "Old"

			single := e2e.RawSession(t, n.IMAP, "single", "CREATE "+old, "SELECT INBOX")
			var want []string
			for _, command := range commands {
				want = append(want, sendAtOnce(t, single, command)...)
			}
			pipelined := e2e.RawSession(t, n.IMAP, "pipelined", "CREATE "+old, "SELECT INBOX")
			for i, got := range sendAtOnce(t, pipelined, commands...) {
				if got != want[i] {
					t.Errorf("%.60q: got %q, want %q", commands[i], got, want[i])
				}
			}

			for _, folder := range []string{"INBOX", old} {
				got := folderContents(t, addr, "pipelined", folder)
				want := folderContents(t, addr, "single", folder)
				if len(want) == 0 || !slices.Equal(got, want) {
					t.Errorf("%s has %q, want %q", folder, got, want)
				}
			}
		})
	}
}

// commandsForBatches returns commands of each kind that is batched. Among them are refused ones, and
// some that concern the same message.
func commandsForBatches() []string {
	var commands []string
	for i := range 13 {
		folder := "INBOX"
		if i == 4 {
			folder = "INBOX/Missing"
		}
		text := fmt.Sprintf("Subject: number %d\r\n\r\nText\r\n", i)
		commands = append(commands, fmt.Sprintf("APPEND %s {%d+}\r\n%s", folder, len(text), text))
	}
	return append(commands,
		`UID STORE 3 +FLAGS (\Seen)`,
		`UID STORE 1:2 +FLAGS.SILENT (\Flagged)`,
		`UID STORE 99 +FLAGS (\Seen)`,
		`UID STORE 4 FLAGS (\Answered)`,
		`UID STORE 3 -FLAGS (\Seen)`,
		`UID STORE 5 +FLAGS (\Seen)`,
		`UID FETCH 7 (BODY.PEEK[HEADER])`,
		`UID FETCH 2 (FLAGS BODY.PEEK[]<0.17>)`,
		`UID FETCH 99 (BODY.PEEK[])`,
		`UID FETCH 7 (BODY.PEEK[TEXT])`,
		`UID FETCH 1,3 (FLAGS RFC822.SIZE)`,
		`UID COPY 5 INBOX/Old`,
		`UID COPY 6 INBOX/Missing`,
		`UID COPY 1 INBOX/Old`,
		`UID COPY 5 INBOX/Old`,
		`UID MOVE 10 INBOX/Old`,
		`UID MOVE 8 INBOX/Old`,
		`UID MOVE 9 INBOX/Missing`,
		`UID MOVE 8 INBOX/Old`,
		`UID MOVE 11 INBOX/Old`,
		`STATUS INBOX/Old (MESSAGES UNSEEN)`,
		`STATUS INBOX/Missing (MESSAGES)`,
		`STATUS INBOX/Old (UIDNEXT)`,
		`FETCH 1:* (UID FLAGS)`,
	)
}

var (
	// requestedData matches the responses that belong to one command. Unsolicited flags have no UID.
	requestedData = regexp.MustCompile(`^\* (STATUS|\d+ FETCH \(.*UID|OK \[COPYUID) `)
	// varyingText matches what differs between accounts or runs: UIDVALIDITY, \Recent, and Dovecot's times.
	varyingText = regexp.MustCompile(`(APPENDUID|COPYUID) \d+| ?\\Recent| \([^(]* secs\)`)
)

// sendAtOnce sends commands in one write, and returns the data and the status of each.
func sendAtOnce(t *testing.T, c *e2e.Raw, commands ...string) (answers []string) {
	t.Helper()
	var lines []string
	for i, command := range commands {
		lines = append(lines, fmt.Sprintf("p%d %s", i, command))
	}
	c.SetDeadline(time.Now().Add(e2e.Soon))
	c.Say(t, strings.Join(lines, "\r\n"))
	for i := range commands {
		tag := fmt.Sprintf("p%d ", i)
		responses, status, err := c.ReadUntil(tag)
		e2e.Must(t, err)
		responses = slices.DeleteFunc(responses, func(r string) bool { return !requestedData.MatchString(r) })
		responses = append(responses, strings.TrimPrefix(status, tag))
		answers = append(answers, varyingText.ReplaceAllString(strings.Join(responses, "\n"), "$1"))
	}
	return answers
}

// folderContents returns the UID, flags and text of each message, as the server has them.
func folderContents(t *testing.T, addr, user, folder string) []string {
	t.Helper()
	c := e2e.RawSession(t, addr, user, "EXAMINE "+folder)
	messages := c.Command(t, "FETCH 1:* (UID FLAGS BODY.PEEK[])")
	for i, message := range messages {
		messages[i] = varyingText.ReplaceAllString(message, "")
	}
	return messages
}
