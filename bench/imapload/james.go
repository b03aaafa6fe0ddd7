package main

import (
	"fmt"
	"time"
)

// jamesCommands are the commands of the load test that Apache James publishes. The share of each is
// its number of requests a second there.
var jamesCommands = []struct {
	name  string
	share int
	run   func(o *options, w *worker) error
}{
	{"status", 199, func(o *options, w *worker) error {
		return w.c.cmd("STATUS "+quote(o.mailbox)+" (MESSAGES UNSEEN UIDNEXT UIDVALIDITY)", nil)
	}},
	{"idle", 99, idleForAWhile},
	{"fetch_headers", 59, func(_ *options, w *worker) error {
		const items = "UID FLAGS RFC822.SIZE BODY.PEEK[HEADER.FIELDS (DATE FROM SUBJECT)]"
		firstOfLastTen := max(1, w.c.messages-9)
		return w.c.cmd(fmt.Sprintf("FETCH %d:* (%s)", firstOfLastTen, items), nil)
	}},
	{"fetch_body", 60, func(_ *options, w *worker) error {
		return w.c.cmd(fmt.Sprintf("FETCH %d (BODY.PEEK[])", w.anyNumber()), nil)
	}},
	{"getquotaroot", 60, func(o *options, w *worker) error { return w.c.cmd("GETQUOTAROOT "+quote(o.mailbox), nil) }},
	{"noop", 53, command("NOOP")},
	{"append", 53, appendOne},
	{"select", 13, selectAgain}, // and 7 after UNSELECT
	{"store", 13, func(_ *options, w *worker) error {
		return w.c.cmd(fmt.Sprintf("STORE %d +FLAGS (%s)", w.anyNumber(), []string{`\Seen`, `\Deleted`}[w.rnd.Intn(2)]), nil)
	}},
	{"search_unseen", 13, command("SEARCH UNSEEN")},
	{"search_deleted", 13, command("SEARCH DELETED")},
	{"list", 7, command(`LIST "" "*"`)},
	{"check", 7, command("CHECK")},
	{"expunge", 7, command("EXPUNGE")},
	{"unselect", 7, func(_ *options, w *worker) error {
		w.unselected = true
		return w.c.cmd("UNSELECT", nil)
	}},
}

// selectAgain selects the mailbox, which may be selected already.
func selectAgain(o *options, w *worker) error {
	w.unselected = false
	_, err := w.c.selectBox(o.mailbox)
	return err
}

func appendOne(o *options, w *worker) error {
	return w.c.append(o.mailbox, message(w.rnd.Intn(1e6), o.size))
}

// runJames runs one random command of jamesCommands.
func runJames(o *options, w *worker) error {
	defer w.c.park()
	w.paused = 0
	switch {
	case w.unselected: // most commands need a selected mailbox
		w.command = "select"
		return selectAgain(o, w)
	case w.c.messages == 0: // and some need a message
		w.command = "append"
		return appendOne(o, w)
	}
	sum := 0
	for _, c := range jamesCommands {
		sum += c.share
	}
	n := w.rnd.Intn(sum)
	for _, c := range jamesCommands {
		if n -= c.share; n < 0 {
			w.command = c.name
			return c.run(o, w)
		}
	}
	panic("unreachable: n is less than the sum of all shares")
}

// idleForAWhile stays in IDLE for half of the time until the next command. This pause does not count
// as time of the command.
func idleForAWhile(o *options, w *worker) error {
	if err := w.c.idle(); err != nil {
		return err
	}
	w.c.park()
	start := time.Now()
	time.Sleep(o.pause() / 2)
	w.paused = time.Since(start)
	return w.c.done(nil)
}

// anyNumber returns the sequence number of a random message.
func (w *worker) anyNumber() int { return w.rnd.Intn(w.c.messages) + 1 }
