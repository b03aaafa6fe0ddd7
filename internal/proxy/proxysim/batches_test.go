package proxysim

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const (
	distantRoundTrip = 100 * time.Millisecond
	batchSize        = 20
)

// atDistance runs a test at each kind of backend.
func atDistance(t *testing.T, name string, test func(t *testing.T, r *pipelineRun)) {
	for backend, hidden := range backendKinds {
		if hidden == withoutExtensions {
			hidden += " ESEARCH"
		}
		t.Run(fmt.Sprintf("%.40s, %s", name, backend), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				s := scenario{hidden: strings.Fields(hidden), dovecot: true, noWebhooks: true, delaysReplies: true, roundTrip: distantRoundTrip}
				r := newPipelineRun(t, s, true)
				elapse(time.Second)
				test(t, r)
			})
		})
	}
}

// numbered returns batchSize commands, in which "#" is replaced by descending UIDs. "##" has two digits.
func numbered(command string) (commands []string) {
	for uid := batchSize + 1; uid > 1; uid-- {
		padded := strings.ReplaceAll(command, "##", fmt.Sprintf("%02d", uid))
		commands = append(commands, strings.ReplaceAll(padded, "#", fmt.Sprint(uid)))
	}
	return commands
}

func numberedUpload(name string) string { return "APPEND " + name + " {13+}\r\nSubject: ##\r\n" }

// countAnswers returns the number of answers that contain a text.
func countAnswers(answers []string, text string) (n int) {
	for _, answer := range answers {
		if strings.Contains(answer, text) {
			n++
		}
	}
	return n
}

// countRoundTrips runs commands after a pause. The round trip that ends IDLE does not count.
func (r *pipelineRun) countRoundTrips(t *testing.T, commands ...string) int {
	t.Helper()
	elapse(2 * time.Second)
	r.backend.takeCommands()
	began := time.Now()
	answers := r.sender.pipeline(commands)
	if countAnswers(answers, " OK") != len(commands) {
		t.Errorf("%.40s: got %.80q", commands[0], answers)
	}
	return int(time.Since(began)/distantRoundTrip) - 1
}

func (r *pipelineRun) expectRoundTrips(t *testing.T, most int, commands ...string) {
	t.Helper()
	if n := r.countRoundTrips(t, commands...); n > most {
		t.Errorf("%.40s: %d round trips, want %d; the backend got %.60q", commands[0], n, most, r.backend.takeCommands())
	}
}

func TestBatchTakesOneRoundTrip(t *testing.T) {
	for _, command := range []string{
		"STATUS f# (MESSAGES SIZE)",
		"STATUS f# (MESSAGES RECENT)",
		"UID FETCH # (FLAGS BODY.PEEK[]<0.#>)",
		`UID STORE # +FLAGS (\Seen)`,
		`UID STORE # +FLAGS.SILENT (Label#)`,
		"UID COPY # f#",
		"UID MOVE # Lists",
		numberedUpload("Lists"),
		numberedUpload("Work"),
	} {
		atDistance(t, command, func(t *testing.T, r *pipelineRun) {
			r.admin.pipeline(numbered("CREATE f#"))
			roundTrips := 1
			if regexp.MustCompile("COPY|MOVE|APPEND").MatchString(command) {
				roundTrips++ // the first command measures the backend's speed
			}
			r.expectRoundTrips(t, roundTrips, numbered(command)...)
		})
	}
}

func TestQuestionsShareRoundTrip(t *testing.T) {
	atDistance(t, "small mailbox", func(t *testing.T, r *pipelineRun) {
		r.backend.locked(func() {
			r.backend.beforeCommand["UID STORE"] = func() { r.admin.run(`UID STORE 7 +FLAGS (\Draft)`) }
		})
		r.expectRoundTrips(t, 1, `UID STORE 3 +FLAGS (\Seen)`)
		if got := r.sender.flagsOf([]int{3, 7}); !strings.Contains(got, `Seen" "\\Draft`) {
			t.Errorf("beside another writer, the client knows %s", got)
		}
		r.expectRoundTrips(t, 1, r.newMessage("Work", smallSize))
		r.expectRoundTrips(t, 1, "SELECT Lists")
	})
	// After the STORE, the changes are read, and then their mod-sequences. The watcher reacts to the new
	// mail too, and can get the connection in between. So the fastest attempt counts.
	atDistance(t, "beside new mail", func(t *testing.T, r *pipelineRun) {
		var counts []int
		for _, command := range numbered(`UID STORE # +FLAGS (\Seen)`) {
			r.backend.locked(func() {
				r.backend.beforeCommand["UID STORE"] = func() { r.admin.run("UID COPY 7 Work") }
			})
			counts = append(counts, r.countRoundTrips(t, command))
		}
		if slices.Min(counts) > 3 {
			t.Errorf("%d round trips, want 3", counts)
		}
	})
	if testing.Short() {
		return // thousands of messages are slow under the race detector
	}
	atDistance(t, "large mailbox", func(t *testing.T, r *pipelineRun) {
		r.admin.run("SELECT Lists")
		for range 12 {
			r.admin.run("COPY 2:* Lists")
		}
		r.admin.run("UID STORE 5:9 +FLAGS (One Two Three)")
		r.expectRoundTrips(t, 1, "SELECT Lists")
		r.expectRoundTrips(t, 1, "UID FETCH "+strings.Join(numbered("#00"), ",")+" FLAGS")
		r.expectRoundTrips(t, 1, "SELECT Work")
		reopening := 1
		if r.lacks("QRESYNC") && !r.lacks("CONDSTORE") {
			reopening = 2 // the changed flags follow the UIDs
		}
		r.expectRoundTrips(t, reopening, "SELECT Lists")
		r.expectRoundTrips(t, 1, "UID FETCH 1:* FLAGS")
		r.expectRoundTrips(t, 1, `UID STORE 1:* +FLAGS.SILENT (\Seen)`)
	})
}

func TestEachCommandOfBatchHasItsResponses(t *testing.T) {
	for command, want := range map[string]string{
		"UID MOVE # Lists":                  `^\* OK \[COPYUID \d+ # \d+\] moved\n\* # EXPUNGE\n(\* \d+ RECENT\n)?t\d+ OK`,
		`UID STORE # +FLAGS (\Seen)`:        `^\* # FETCH \(UID # FLAGS \(\\Seen.*\nt\d+ OK`,
		`UID STORE # +FLAGS.SILENT (\Seen)`: `^t\d+ OK`,
	} {
		atDistance(t, command, func(t *testing.T, r *pipelineRun) {
			from := r.sender.position()
			r.sender.pipeline(numbered(command))
			for _, pattern := range numbered(want) {
				var answer strings.Builder
				for _, l := range r.sender.find(from, hasPrefix("t")) {
					answer.WriteString(l.text + "\n")
					from++
				}
				if !regexp.MustCompile(pattern).MatchString(answer.String()) {
					t.Fatalf("got %q, want %s", &answer, pattern)
				}
			}
		})
	}
}

func TestRefusalsInBatch(t *testing.T) {
	for _, command := range []string{"UID FETCH # BODY.PEEK[]", `UID STORE # +FLAGS (\Seen)`, "UID COPY # Lists", "UID MOVE # Lists"} {
		atDistance(t, command, func(t *testing.T, r *pipelineRun) {
			commands := numbered(command)
			const refused = 4
			r.backend.locked(func() { r.backend.refusedPrefix = strings.Join(strings.Fields(commands[refused])[:3], " ") + " " })
			answers := r.sender.pipeline(commands)
			if !strings.HasSuffix(answers[refused], " NO [NOPERM]") || countAnswers(answers, " OK") != batchSize-1 {
				t.Errorf("got %q, want NO only for number %d", answers, refused)
			}
		})
	}
}

// addingCommands each add one message to Lists.
var addingCommands = map[string]string{"APPEND": numberedUpload("Lists"), "UID COPY": "UID COPY # Lists", "UID MOVE": "UID MOVE # Lists"}

// during calls f when the backend has answered some commands with this name. If f returns true, it has ended
// the connection.
func (b *backend) during(name string, answered int64, f func() (ended bool)) {
	var count atomic.Int64
	intercept := func(_ *gate, line string) bool {
		if !strings.Contains(line, name) || count.Add(1) != answered+1 {
			return false
		}
		elapse(time.Millisecond)
		return f()
	}
	b.locked(func() { b.intercept = intercept })
}

func TestOutageInBatch(t *testing.T) {
	const acknowledged = 7
	restartDuring := func(r *pipelineRun, name string) {
		r.backend.during(name, acknowledged, func() bool {
			r.backend.restart(0)
			return true
		})
	}
	for name, command := range addingCommands {
		atDistance(t, name, func(t *testing.T, r *pipelineRun) {
			before := len(r.uidsOf("Lists"))
			restartDuring(r, name)
			answers := r.sender.pipeline(numbered(command))
			if countAnswers(answers[:acknowledged], " OK") != acknowledged || countAnswers(answers, noAnswer) != batchSize-acknowledged {
				t.Errorf("got %q, want %d times OK, and then no answer", answers, acknowledged)
			}
			if added := len(r.uidsOf("Lists")) - before; added != acknowledged {
				t.Errorf("%d messages were added, want %d", added, acknowledged)
			}
		})
	}
	atDistance(t, "UID STORE", func(t *testing.T, r *pipelineRun) {
		restartDuring(r, "UID STORE")
		answers := r.sender.pipeline(append(numbered(`UID STORE # +FLAGS (\Deleted)`), "EXPUNGE"))
		if countAnswers(answers, " OK") != acknowledged || answers[batchSize] != noAnswer || len(r.uidsOf("Work")) != pipelineMessages {
			t.Errorf("got %q, want %d times OK, and no EXPUNGE", answers, acknowledged)
		}
	})
	atDistance(t, "UID FETCH", func(t *testing.T, r *pipelineRun) {
		restartDuring(r, "UID FETCH")
		answers := r.sender.pipeline(numbered("UID FETCH # BODY.PEEK[]"))
		if countAnswers(answers, " OK") != batchSize || countAnswers(answers, "Subject") != batchSize {
			t.Errorf("got %q, want all messages", answers)
		}
	})
}

func TestStopInBatch(t *testing.T) {
	for name, command := range addingCommands {
		atDistance(t, name, func(t *testing.T, r *pipelineRun) {
			before := len(r.uidsOf("Lists"))
			var stopping sync.WaitGroup
			r.backend.during(name, 3, func() bool {
				stopping.Go(func() { r.cluster.leave(0) })
				elapse(2 * time.Second)
				return false
			})
			answers := r.sender.pipeline(numbered(command))
			stopping.Wait()
			if added := len(r.uidsOf("Lists")) - before; added != batchSize || countAnswers(answers, " OK") != batchSize {
				t.Errorf("%d messages were added, and the client got %q", added, answers)
			}
		})
	}
}

// All commands together take longer than the grace period.
func TestStopAtSlowBackend(t *testing.T) {
	stopAtSlowBackend(t, 600*time.Millisecond)
	stopAtSlowBackend(t, 2*time.Second, numbered(numberedUpload("Missing"))[0]) // a refusal shows no speed
}

func stopAtSlowBackend(t *testing.T, uploadTime time.Duration, first ...string) {
	atDistance(t, "APPEND", func(t *testing.T, r *pipelineRun) {
		before := len(r.uidsOf("Lists"))
		delayUploads := func(_ *gate, line string) bool {
			if strings.Contains(line, `APPEND "Lists"`) {
				elapse(uploadTime)
			}
			return false
		}
		r.backend.locked(func() { r.backend.intercept = delayUploads })
		var stopping sync.WaitGroup
		stopping.Go(func() {
			elapse(time.Second)
			r.cluster.leave(0)
		})
		answers := r.sender.pipeline(slices.Concat(first, slices.Repeat(numbered(numberedUpload("Lists")), 6)))
		stopping.Wait()
		elapse(2 * time.Minute)
		if added := len(r.uidsOf("Lists")) - before; added == 0 || added != countAnswers(answers, " OK") {
			t.Errorf("%d messages were added, and the client got %q", added, answers)
		}
	})
}

// One by one, the commands would take longer than the grace period.
func TestStopDuringPipelinedMove(t *testing.T) {
	atDistance(t, "UID COPY", func(t *testing.T, r *pipelineRun) {
		var stopping sync.WaitGroup
		r.backend.during("UID COPY", 3, func() bool {
			stopping.Go(func() { r.cluster.leave(0) })
			return false
		})
		deletions := slices.Repeat(numbered(`UID STORE # +FLAGS (\Deleted)`), 15)
		r.sender.pipeline(slices.Concat(numbered("UID COPY # Lists"), deletions, []string{"EXPUNGE"}))
		stopping.Wait()
		if left := len(r.uidsOf("Work")); left != pipelineMessages-batchSize {
			t.Errorf("%d of %d messages are left", left, pipelineMessages)
		}
	})
}

func TestReloadWhileBatchHangs(t *testing.T) {
	const acknowledged = 7
	commands := maps.Clone(addingCommands)
	commands["Work"] = numberedUpload("Work")
	commands["UID STORE"] = `UID STORE # +FLAGS (\Seen)`
	for name, command := range commands {
		atDistance(t, name, func(t *testing.T, r *pipelineRun) {
			r.backend.during(name, acknowledged, func() bool {
				r.cluster.nodes[0].store.SetServers(nil)
				elapse(time.Minute)
				return false
			})
			answers := r.sender.pipeline(numbered(command))
			elapse(time.Minute)
			if countAnswers(answers, " OK") != acknowledged {
				t.Errorf("got %q, want %d times OK", answers, acknowledged)
			}
		})
	}
}

// The backend sends more messages before the first reply than the node holds.
func TestBatchOfLargeMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPipelineRun(t, scenario{delaysReplies: true, roundTrip: distantRoundTrip}, true)
		const size = 1<<20 + 1
		text := "Subject: large\r\n\r\n" + strings.Repeat(strings.Repeat("x", 998)+"\r\n", size/1000+1)
		r.admin.run("CREATE Large")
		r.admin.run(fmt.Sprintf("APPEND Large {%d+}\r\n%s", len(text), text))
		r.admin.run("SELECT Large")
		r.admin.pipeline(numbered("COPY 1 Large"))
		r.sender.run("SELECT Large")
		answers := r.sender.pipeline(numbered("UID FETCH # BODY.PEEK[]"))
		if countAnswers(answers, fmt.Sprintf("BODY[] {%d}; Subject: large; ", len(text))) != batchSize || countAnswers(answers, " OK") != batchSize {
			t.Errorf("got %q, want one message each", answers)
		}
	})
}

func TestNoCommandWaitsInSilence(t *testing.T) {
	for _, commands := range [][]string{
		{"NOOP"}, {"SELECT Lists"}, {`LIST "" *`}, {"CREATE New"}, {"EXPUNGE"}, {"UID SEARCH BODY x"}, {"GETQUOTAROOT INBOX"},
		numbered(numberedUpload("Work"))[:1], numbered(numberedUpload("Work")),
	} {
		atDistance(t, commands[0], func(t *testing.T, r *pipelineRun) {
			slow := strings.Fields(commands[0])[0]
			r.backend.during(slow, 0, func() bool {
				elapse(25 * time.Second)
				return false
			})
			from, last := r.sender.position(), time.Now()
			r.sender.pipeline(commands)
			lines := r.sender.find(from, hasPrefix(fmt.Sprintf("t%d OK", r.sender.tags)))
			if lines == nil {
				t.Error("the command has failed")
			}
			for _, l := range lines {
				if silence := l.at.Sub(last); silence > 11*time.Second {
					t.Errorf("%v of silence before %.60q", silence, l.text)
				}
				last = l.at
			}
		})
	}
}

func TestBatchInExaminedMailbox(t *testing.T) {
	for _, command := range []string{"UID MOVE # Lists", `UID STORE # +FLAGS (\Deleted)`} {
		atDistance(t, command, func(t *testing.T, r *pipelineRun) {
			r.sender.run("EXAMINE Work")
			before := r.state()
			answers := r.sender.pipeline(numbered(command))
			if countAnswers(answers, " NO") != batchSize || !slices.Equal(r.state(), before) {
				t.Errorf("got %q, want only refusals, and no change", answers)
			}
		})
	}
}

func TestSilentStoreIsUndoneDuringBatch(t *testing.T) {
	atDistance(t, "UID STORE", func(t *testing.T, r *pipelineRun) {
		r.sender.run("UID FETCH 1:* FLAGS")
		r.backend.during("UID STORE", 8, func() bool {
			r.admin.run(`UID STORE 20:21 -FLAGS (\Seen)`)
			return false
		})
		from := r.sender.position()
		r.sender.pipeline(numbered(`UID STORE # +FLAGS.SILENT (\Seen)`))
		r.sender.run("NOOP")
		for _, number := range []int{20, 21} {
			lines := r.sender.find(from, hasPrefix(fmt.Sprintf("* %d FETCH", number)))
			if lines == nil || strings.Contains(lines[len(lines)-1].text, "Seen") {
				t.Errorf("the client was not told that message %d is unread", number)
			}
		}
	})
}
