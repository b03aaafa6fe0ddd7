package proxysim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// withAndWithoutCourier runs f at two backends that differ only in their greetings.
func withAndWithoutCourier(t *testing.T, name, hidden string, f func(t *testing.T, r *run)) {
	for _, isCourier := range []bool{true, false} {
		t.Run(fmt.Sprintf("%s/courier=%t", name, isCourier), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				s := &scenario{
					nodes:       2,
					courier:     isCourier,
					hidden:      strings.Fields(withoutExtensions + " OBJECTID MOVE " + hidden),
					roundTrip:   time.Millisecond,
					reportDelay: time.Minute,
					clients:     []profile{{phone, 0, "Work"}, {laptop, 0, "Lists"}},
				}
				f(t, newRun(t, s, true))
			})
		})
	}
}

func (r *run) loggedIn(t *testing.T, node int, s secret, commands ...string) *client {
	c := r.dial(node)
	wantOK(t, c, "LOGIN "+s.user+" "+s.text)
	wantOK(t, c, commands...)
	return c
}

// scanCommand matches the commands for which Courier reads a directory.
var scanCommand = regexp.MustCompile(`^(?:\w+ )?(SELECT|EXAMINE|STATUS|NOOP|IDLE|DONE|(?:UID )?EXPUNGE|CLOSE)\b`)

func (g *gate) scansWork(line string) bool {
	match := scanCommand.FindStringSubmatch(line)
	if match == nil {
		return false
	}
	switch match[1] {
	case "SELECT", "EXAMINE", "STATUS":
		return strings.Contains(line, "Work")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mailbox == "Work"
}

// slowDown delays the commands that contain text. It counts the scans of the mailbox Work meanwhile.
func (b *backend) slowDown(text string) (scans *atomic.Int32) {
	scans = new(atomic.Int32)
	var running atomic.Bool
	intercept := func(g *gate, line string) bool {
		switch {
		case strings.Contains(line, text):
			running.Store(true)
			elapse(slowness)
			running.Store(false)
		case running.Load() && g.scansWork(line):
			scans.Add(1)
		}
		return false
	}
	b.locked(func() { b.intercept = intercept })
	return scans
}

func TestNoScanDuringStore(t *testing.T) {
	for _, test := range []struct{ write, meanwhile string }{
		{`STORE 1:2 +FLAGS (\Seen)`, "NOOP"},
		{`UID STORE 2 +FLAGS (\Seen)`, "SELECT Work"},
		{`UID STORE 2 +FLAGS (\Seen)`, "STATUS Work (MESSAGES)"},
		{`UID STORE 2 +FLAGS (\Seen)`, "STATUS Work (RECENT)"},
		{`UID STORE 2 +FLAGS (\Seen)`, "EXPUNGE"},
		{"FETCH 2 BODY[]", "EXAMINE Work"},
		{"MOVE 2 Lists", "UID FETCH 1 BODY.PEEK[HEADER]"},
	} {
		for _, credential := range []secret{phone, laptop} {
			withAndWithoutCourier(t, test.write+", "+test.meanwhile, "", func(t *testing.T, r *run) {
				writer := r.loggedIn(t, 0, phone, "SELECT Work")
				other := r.loggedIn(t, 0, credential, "SELECT Work")
				elapse(time.Second)
				scans := r.backend.slowDown("STORE")
				write := writer.send(test.write)
				elapse(time.Second)
				wantOK(t, other, test.meanwhile)
				if got := writer.answer(write); !strings.HasSuffix(got, "OK") {
					t.Errorf("the write got %s", got)
				}
				if overlaps := scans.Load() > 0; overlaps == r.courier {
					t.Errorf("%d scans during the STORE", scans.Load())
				}
			})
		}
	}
}

func TestUnrelatedCommandsDoNotWait(t *testing.T) {
	const flag = `UID STORE 2 +FLAGS (\Flagged)`
	for _, test := range []struct{ slow, sent, mailbox, fast string }{
		{"FETCH 1 BODY[]", "BODY.PEEK", "Work", flag},
		{"SEARCH TEXT x", "TEXT", "Work", flag},
		{strings.Replace(smallUpload, "INBOX", "Work", 1), "APPEND", "Work", flag},
		{`STORE 1 +FLAGS (\Draft)`, "Draft", "Lists", flag},
		{`STORE 1 +FLAGS (\Draft)`, "Draft", "Lists", "NOOP"},
	} {
		withAndWithoutCourier(t, test.sent+", "+test.fast, "", func(t *testing.T, r *run) {
			slow := r.loggedIn(t, 0, phone, "SELECT Work")
			fast := r.loggedIn(t, 0, laptop, "SELECT "+test.mailbox)
			r.backend.slowDown(test.sent)
			request := slow.send(test.slow)
			elapse(time.Second)
			began := time.Now()
			wantOK(t, fast, test.fast)
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("the command took %v", took)
			}
			slow.answer(request)
		})
	}
}

// TestWaitForStoreIsNoHang: the pool must not replace a connection whose DONE waits for the lock.
func TestWaitForStoreIsNoHang(t *testing.T) {
	withAndWithoutCourier(t, "NOOP", "", func(t *testing.T, r *run) {
		writer := r.loggedIn(t, 0, phone, "SELECT Work")
		other := r.loggedIn(t, 0, laptop, "SELECT Work")
		elapse(time.Second)
		r.backend.slowDown("STORE")
		write := writer.send(`STORE 1 +FLAGS (\Seen)`)
		r.backend.takeCommands()
		elapse(time.Second)
		wantOK(t, other, "NOOP")
		writer.answer(write)
		for _, command := range r.backend.takeCommands() {
			if strings.Contains(command, laptop.text) {
				t.Error("the other client's connection was replaced")
			}
		}
	})
}

func TestBrokenStoreReleasesLock(t *testing.T) {
	withAndWithoutCourier(t, "STORE", "", func(t *testing.T, r *run) {
		writer := r.loggedIn(t, 0, phone, "SELECT Work")
		r.backend.schedule(outage{command: "STORE", hang: slowness})
		writer.run(`STORE 1 +FLAGS (\Seen)`)
		r.backend.endOutage()
		r.loggedIn(t, 0, laptop, "SELECT Work", `STORE 1 +FLAGS (\Seen)`)
	})
}

func TestExamineAtCourier(t *testing.T) {
	withAndWithoutCourier(t, "EXAMINE", "", func(t *testing.T, r *run) {
		admin := r.writers[phone.account()]
		wantOK(t, admin, "SELECT Work", `STORE 1 +FLAGS (\Deleted)`)
		before := admin.run("UID FETCH 1:* (UID FLAGS)")
		wantOpenings := func(when string, wantSelect bool) {
			commands := r.backend.takeCommands()
			selects := slices.ContainsFunc(commands, regexp.MustCompile(`^SELECT "?Work`).MatchString)
			examines := slices.ContainsFunc(commands, regexp.MustCompile(`^EXAMINE "?Work`).MatchString)
			if selects != wantSelect || examines == wantSelect {
				t.Errorf("%s: got %q", when, commands)
			}
		}

		c := r.loggedIn(t, 0, phone, "EXAMINE Work")
		wantOpenings("first client", r.courier)
		other := r.loggedIn(t, 0, phone, "EXAMINE Work")
		wantOpenings("second client", r.courier)
		r.backend.restart(0)
		elapse(time.Minute)
		wantOpenings("after a restart", r.courier)
		wantOK(t, other, "EXAMINE Lists")
		wantOK(t, c, "FETCH 2 BODY[]")
		for _, command := range []string{`STORE 2 +FLAGS (\Deleted)`, "EXPUNGE", "MOVE 2 Lists"} {
			if got := c.run(command); got != "NO" {
				t.Errorf("%s: got %s, want NO", command, got)
			}
		}
		wantOK(t, c, "CLOSE")
		admin.run("NOOP")
		if after := admin.run("UID FETCH 1:* (UID FLAGS)"); after != before {
			t.Errorf("got %s, want %s", after, before)
		}
	})
}

// TestPassedCommandKeepsMode has only one connection, so an unknown command gets the watcher's.
func TestPassedCommandKeepsMode(t *testing.T) {
	for _, opening := range []string{"EXAMINE", "SELECT"} {
		for _, unknown := range []string{"UID XPURGE 1", "XPURGE"} {
			withAndWithoutCourier(t, opening+", "+unknown, "", func(t *testing.T, r *run) {
				r.backend.locked(func() { r.limit = 1 })
				r.loggedIn(t, 0, phone, opening+" Work").run(unknown)
				commands := r.backend.takeCommands()
				if got := openingBefore(commands, unknown); got != opening {
					t.Errorf("it has run after %q: %q", got, commands)
				}
			})
		}
	}
}

// TestDownloadAfterSpareExamine: without UNSELECT, a connection leaves its mailbox by EXAMINE of INBOX.
func TestDownloadAfterSpareExamine(t *testing.T) {
	withAndWithoutCourier(t, "FETCH", "", func(t *testing.T, r *run) {
		r.backend.locked(func() { r.limit = 1 })
		c := r.loggedIn(t, 0, phone, "EXAMINE Work")
		r.loggedIn(t, 0, phone, "CREATE Archive")
		wantOK(t, c, "UID FETCH 2 BODY.PEEK[]")
		commands := r.backend.takeCommands()
		if selects := openingBefore(commands, "BODY.PEEK") == "SELECT"; selects != r.courier {
			t.Errorf("got %q", commands)
		}
	})
}

// openingBefore returns the name of the last SELECT or EXAMINE before the command with this text.
func openingBefore(commands []string, text string) (opening string) {
	for _, command := range commands {
		name, _, _ := strings.Cut(command, " ")
		switch {
		case strings.Contains(command, text):
			return opening
		case name == "SELECT" || name == "EXAMINE":
			opening = name
		}
	}
	return ""
}

func TestOnlyDeliveriesWakeOthersAtCourier(t *testing.T) {
	for _, hidden := range []string{"", "IDLE"} {
		for writerNode := range 2 {
			withAndWithoutCourier(t, fmt.Sprint("node ", writerNode, hidden), hidden, func(t *testing.T, r *run) {
				writer := r.loggedIn(t, writerNode, phone, "SELECT Work")
				other := r.loggedIn(t, 1, laptop, "SELECT Work")
				elapse(time.Minute)
				wantOK(t, other, "NOOP") // postpones the next regular poll
				other.idle()
				elapse(time.Second)

				from := other.position()
				wantOK(t, writer, `STORE 2 +FLAGS (\Flagged)`)
				elapse(time.Second)
				if notified := other.find(from, hasPrefix("* 2 FETCH")) != nil; notified == r.courier {
					t.Errorf("notified of the STORE: %t", notified)
				}

				r.writers[phone.account()].run(strings.Replace(smallUpload, "INBOX", "Work", 1))
				r.cluster.nodes[0].store.Hint(phone.user)
				elapse(time.Second)
				if other.find(from, hasPrefix("* 3 EXISTS")) == nil {
					t.Error("not notified of the delivery")
				}
			})
		}
	}
}
