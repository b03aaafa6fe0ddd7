package proxysim

import (
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// delayAll lets the backend pause before each command that contains a text. The result counts these commands.
func (b *backend) delayAll(text string, pause time.Duration) *atomic.Int32 {
	count := new(atomic.Int32)
	intercept := func(_ *gate, line string) bool {
		if strings.Contains(line, text) {
			count.Add(1)
			elapse(pause)
		}
		return false
	}
	b.locked(func() { b.intercept = intercept })
	return count
}

func TestSilentCommand(t *testing.T) {
	for command, sent := range map[string]string{
		"UID SEARCH BODY x":          "BODY",
		"UID SORT (SIZE) UTF-8 ALL":  "SORT",
		"UID FETCH 2 BODY.PEEK[]":    "BODY",
		"SELECT Work":                `SELECT "Work"`,
		"STATUS Work (MESSAGES)":     `STATUS "Work"`,
		"SUBSCRIBE Work":             "SUBSCRIBE",
		"UID COPY 2 Work":            "COPY",
		`UID STORE 2 +FLAGS (\Seen)`: "UID STORE",
	} {
		for silence, want := range map[time.Duration]string{commandTimeout - time.Second: "OK", commandTimeout + time.Second: noAnswer} {
			withSelectedInbox(t, "", func(t *testing.T, r *run, c *client) {
				attempts := r.backend.delayAll(sent, silence)
				request := c.send(command)
				elapse(commandTimeout + time.Minute)
				got := c.answer(request)
				if !strings.HasSuffix(got, want) || attempts.Load() != 1 {
					t.Errorf("%s, silent for %v: got %s after %d attempts, want %s after one", command, silence, got, attempts.Load(), want)
				}
				hasProgress := c.find(request.position, hasPrefix("* OK Still working")) != nil
				isQuiet := strings.Contains(command, "FETCH") || strings.Contains(command, "STATUS")
				if hasProgress == isQuiet {
					t.Errorf("%s: progress responses: %t", command, hasProgress)
				}
			})
		}
	}
}

func TestSilentNoopKeepsItsLimit(t *testing.T) {
	withSelectedInbox(t, "", func(t *testing.T, r *run, c *client) {
		r.backend.delayAll(" ", commandTimeout)
		request := c.send("NOOP")
		elapse(time.Minute)
		if got := c.answer(request); got != "NO" {
			t.Errorf("got %s, want NO", got)
		}
		r.backend.endOutage()
		elapse(commandTimeout)
		wantOK(t, c, "NOOP")
	})
}

func TestReadWaitsWhileBackendThrottles(t *testing.T) {
	for milliseconds, want := range map[string]string{"45000": "OK", "200000": noAnswer} {
		for _, read := range []string{"UID FETCH 2 BODY.PEEK[]", "UID FETCH 99 FLAGS", "SELECT Work"} {
			withSelectedInbox(t, "", func(t *testing.T, r *run, c *client) {
				refusal := "NO Request is throttled. Suggested Backoff Time: " + milliseconds + " milliseconds"
				r.backend.locked(func() { r.backend.refuseNext["UID"] = refusal })
				if got := c.run("UID SEARCH BODY x"); got != "NO" {
					t.Fatalf("got %s, want the backend's NO", got)
				}
				began := time.Now()
				got := c.run(read)
				waited := time.Since(began)
				if !strings.HasSuffix(got, want) || waited < 45*time.Second || waited > 65*time.Second {
					t.Errorf("%s, throttled for %s ms: got %s after %v, want %s", read, milliseconds, got, waited, want)
				}
			})
		}
	}
}

func TestBackendsBadIsPassedOn(t *testing.T) {
	for _, refusal := range []string{"BAD Command Error. 10", "BAD Request is throttled. Suggested Backoff Time: 2000 milliseconds"} {
		for _, command := range []string{"UID FETCH 2 BODY.PEEK[]", "FETCH 2 BODY.PEEK[]<0.10>", "UID COPY 2 Work"} {
			withSelectedInbox(t, "", func(t *testing.T, r *run, c *client) {
				wantOK(t, c, "FETCH 1:* FLAGS")
				r.backend.locked(func() { r.backend.refuseNext["UID"] = refusal })
				if got := c.run(command); got != "BAD" {
					t.Errorf("%s, %s: got %s", command, refusal, got)
				}
			})
		}
	}
}

func TestReadWaitsForBusyConnection(t *testing.T) {
	for busy, want := range map[time.Duration]string{50 * time.Second: "OK", 80 * time.Second: noAnswer} {
		withSelectedInbox(t, "", func(t *testing.T, r *run, c *client) {
			r.backend.locked(func() { r.backend.scenario.limit = 1 })
			other := r.dial(0)
			wantOK(t, other, "LOGIN ada secret0", "SELECT INBOX")
			r.backend.delayAll("BODY", busy)
			search := other.send("UID SEARCH BODY x")
			elapse(time.Second)
			if got := c.run("STATUS Work (MESSAGES)"); got != want {
				t.Errorf("busy for %v: got %s, want %s", busy, got, want)
			}
			if got := other.answer(search); lastStatus(got) != "OK" {
				t.Errorf("the search got %s", got)
			}
		})
	}
}

func TestOnlyReadsEndWithTheirClient(t *testing.T) {
	for _, test := range []struct {
		command    string
		sent       string // the backend hangs at a command with this text
		wantClosed bool
	}{
		{"SELECT Work", "Work", true},
		{`LIST "" Work`, "Work", true},
		{"UID COPY 2 Work", "COPY", false},
		{`STORE 2 +FLAGS (\Seen)`, "STORE", false},
		{`UID STORE 2 +FLAGS (\Seen)`, "STORE", false},
		{"EXPUNGE", "EXPUNGE", false},
		{"RENAME Work Archive", "RENAME", false},
	} {
		withSelectedInbox(t, "", func(t *testing.T, r *run, c *client) {
			var isClosed atomic.Bool
			hang := func(g *gate, line string) bool {
				if strings.Contains(line, test.sent) {
					elapse(time.Minute)
					_, err := io.WriteString(g.outer, "* OK Hang in there\r\n")
					isClosed.Store(err != nil)
				}
				return false
			}
			r.backend.locked(func() { r.backend.intercept = hang })
			c.send(test.command)
			elapse(time.Second)
			c.HangUp()
			elapse(time.Minute)
			if isClosed.Load() != test.wantClosed {
				t.Errorf("%s: the backend's connection is closed: %t", test.command, isClosed.Load())
			}
		})
	}
}
