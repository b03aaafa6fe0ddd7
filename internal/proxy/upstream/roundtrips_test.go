package upstream_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// roundTrip is the time that a message takes to the distant server and back.
const roundTrip = 40 * time.Millisecond

// TestRoundTrips counts the round trips to a distant server for which a client of Starling waits. A
// client of the distant server itself waits for one with each of these commands. After a pause Starling
// needs one more, to end IDLE; the table leaves that out.
//
// Time is fake, so the counts are exact. But goroutines still run in any order, and a watcher may
// take the idle connection just before a command does. So the best of several runs counts: a
// needless round trip would be in all of them.
func TestRoundTrips(t *testing.T) {
	const runs, endOfIdle = 3, 1
	add := func(box string) string { return appendTo(box, "x") }
	steps := []struct {
		command string
		trips   int
	}{
		{"LOGIN ada secret", 3},
		{"CREATE Other", 1},
		{add("INBOX"), 2}, // this node does not know the mailbox yet
		{add("INBOX"), 1},
		{add("INBOX"), 1},
		{add("Other"), 1},
		{"SELECT INBOX", 1},
		{"SELECT INBOX", 1},
		{`UID STORE 1 +FLAGS (\Seen)`, 1},
		{`UID STORE 1 +FLAGS (\Seen)`, 1},
		{`UID STORE 1:2 +FLAGS.SILENT (\Flagged)`, 1},
		{`UID STORE 2 FLAGS (\Flagged $Junk)`, 1},
		{"UID FETCH 1:* (FLAGS)", 1},
		{"UID COPY 1 Other", 1},
		{"UID FETCH 1 (BODY.PEEK[])", 1},
		{"UID MOVE 1 Other", 1},
		{`UID STORE 2 +FLAGS (\Deleted)`, 1},
		{"EXPUNGE", 1},
		{"SELECT Other", 1},
		{"NOOP", 1},
		{"STATUS INBOX (MESSAGES)", 1},
		{"SELECT INBOX", 1},
		{add("INBOX"), 2},           // the client is told of the message in the selected mailbox
		{"UID FETCH 4 (BODY[])", 2}, // also sets \Seen
		{"CLOSE", 1},
	}
	trips := make([][]int, len(steps))
	for range runs {
		onSite(t, 1, nil, func(s *site) {
			c := s.open(s.nodes[0].ln)
			for i, step := range steps {
				begun := time.Now()
				answer := c.run(step.command)
				trips[i] = append(trips[i], int(time.Since(begun)/roundTrip))
				if !strings.Contains(answer, " OK ") {
					s.Errorf("%.40q: %q", step.command, answer)
				}
				elapse(time.Second) // now the watchers have polled the mailboxes
			}
		})
	}
	for i, step := range steps {
		t.Logf("%v %.40q", trips[i], step.command)
		if len(trips[i]) > 0 && slices.Min(trips[i]) > step.trips+endOfIdle {
			t.Errorf("%.40q takes %v round trips, want %d", step.command, trips[i], step.trips)
		}
	}
}

// delay sends the output of one connection to the other one, after half a round trip.
func delay(from, to *imaptest.Conn) {
	type chunk struct {
		text string
		due  time.Time
	}
	chunks := make(chan chunk, 1000)
	var mu sync.Mutex // a write may be under way when the connection is closed
	ended := false
	from.Tap = func(b []byte) {
		mu.Lock()
		defer mu.Unlock()
		if !ended {
			chunks <- chunk{string(b), time.Now().Add(roundTrip / 2)}
		}
	}
	from.Ended = func() {
		mu.Lock()
		defer mu.Unlock()
		ended = true
		close(chunks)
	}
	go func() {
		for c := range chunks {
			elapse(time.Until(c.due))
			to.Send(c.text)
		}
		to.HangUp()
	}()
}

// A rawClient sends commands and waits for their answers.
type rawClient struct {
	*imaptest.Conn
	server *imaptest.Listener
	answer chan string
	tags   int
}

// closed stands for the end of the connection in an answer.
const closed = "(closed)"

func connect(ln *imaptest.Listener) *rawClient {
	c := &rawClient{Conn: imaptest.NewConn(), server: ln, answer: make(chan string, 1000)}
	c.Tap = func(b []byte) { c.answer <- string(b) }
	c.Ended = func() { c.answer <- closed }
	ln.Offer(c.Conn)
	return c
}

// run runs a command and returns the server's answer, up to the tagged response or the end of the
// connection.
func (c *rawClient) run(command string) (answer string) {
	c.tags++
	tag := fmt.Sprintf("t%d ", c.tags)
	c.Send(tag + command + "\r\n")
	for !strings.Contains("\r\n"+answer, "\r\n"+tag) && !strings.HasSuffix(answer, closed) && !strings.Contains(answer, "* BYE [") {
		answer += <-c.answer
	}
	return answer
}

// TestNarrowList: a LIST of a part of the mailboxes asks the server only for that part, and gets the same
// answer as directly.
func TestNarrowList(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.hidden = "CHILDREN IMAP4rev2" // so that Starling answers LIST itself
		direct, c := s.direct(), s.client(0, "secret")
		for _, name := range []string{"Work/2026", "Workshop", "Index", "INBOX/Old"} {
			direct.ok("CREATE " + name)
		}
		responses := func(answer string) []string {
			return slices.DeleteFunc(strings.Split(answer, "\r\n"), func(line string) bool { return !strings.HasPrefix(line, "*") })
		}
		for arguments, asked := range map[string]string{
			`"" Work`:    "Work*",
			`Work/ %`:    "Work*",
			`"" Wor%`:    "Wor*",
			`"" Missing`: "Missing*",
			`"" In*`:     "*",
			`"" inbox/%`: "*",
			`"" %`:       "*",
		} {
			s.heard("")
			got, want := responses(c.ok("LIST "+arguments)), responses(direct.ok("LIST "+arguments))
			if !slices.Equal(got, want) {
				s.Errorf("LIST %s: got %q, want %q", arguments, got, want)
			}
			s.set(func() {
				isAsked := func(command string) bool {
					return strings.HasPrefix(strings.ReplaceAll(command, `"`, ""), "LIST  "+asked)
				}
				if !slices.ContainsFunc(s.commands, isAsked) {
					s.Errorf("LIST %s: the server has got %q", arguments, s.commands)
				}
			})
		}
	})
}
