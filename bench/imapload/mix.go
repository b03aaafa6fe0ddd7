package main

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/e2e/proc"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// worker is one connection that repeats its operation.
type worker struct {
	c       *conn
	rnd     *rand.Rand
	uids    []string             // of the messages in the selected mailbox
	next    int                  // index in uids of the message that fetchnext reads next
	flagged map[string]bool      // by UID, for op store
	did     map[string][]float64 // durations in ms, by command
	bytes   int64
	err     error

	// For op deliver.
	lmtp      *rawclient.LMTP
	recipient int // number of the next user

	// For op james.
	command    string        // the last command; other operations have no name
	paused     time.Duration // the client's own pause during this command
	unselected bool          // no mailbox is selected
}

// copies is the mailbox that the operation copy fills.
const copies = "copies"

// command returns the operation that sends always the same text.
func command(text string) func(*options, *worker) error {
	return func(_ *options, w *worker) error { return w.c.cmd(text, nil) }
}

// operations are those on an open connection: all but login.
var operations = map[string]func(o *options, w *worker) error{
	"noop":        command("NOOP"),
	"fetchflags":  command("FETCH 1:* (UID FLAGS)"),
	"fetchenv":    command("FETCH 1:* (ENVELOPE)"),
	"sortdate":    command("UID SORT (REVERSE DATE) UTF-8 ALL"),
	"sortsubject": command("UID SORT (SUBJECT) UTF-8 ALL"),
	"thread":      command("UID THREAD REFERENCES UTF-8 ALL"),
	"select":      selectAgain,
	"append":      appendOne,
	"deliver":     deliverOne,
	"james":       runJames,
	"fetchone":    func(_ *options, w *worker) error { return w.c.cmd("UID FETCH "+w.anyUID()+" (FLAGS)", nil) },
	"fetchbody":   func(_ *options, w *worker) error { return w.c.cmd("UID FETCH "+w.anyUID()+" (BODY.PEEK[])", nil) },
	"copy":        func(_ *options, w *worker) error { return w.c.cmd("UID COPY "+w.anyUID()+" "+copies, nil) },
	"search": func(o *options, w *worker) error { // another text each time, because servers remember results
		return w.c.cmd(fmt.Sprintf("UID SEARCH TEXT %d.%d@imapload", w.rnd.Intn(len(w.uids)), o.size), nil)
	},
	"fetchnext": func(o *options, w *worker) error {
		uid := w.uids[w.next%len(w.uids)]
		w.next += o.n
		return w.c.cmd("UID FETCH "+uid+" (BODY.PEEK[])", nil)
	},
	"store":      func(o *options, w *worker) error { return w.c.cmd(storeCommand(o, w, w.anyUID()), nil) },
	"pipefetch":  pipelined(fetchCommand),
	"pipestore":  pipelined(storeCommand),
	"pipeappend": pipelined(appendCommand),
}

func (w *worker) anyUID() string { return w.uids[w.rnd.Intn(len(w.uids))] }

// prepare connects worker i, and selects the mailbox if its operation needs it.
func (w *worker) prepare(o *options, i int) (err error) {
	if o.op == "deliver" {
		return w.openLMTP(o, i)
	}
	if w.c, err = o.open(i, o.addrs[i%len(o.addrs)]); err != nil {
		return err
	}
	if o.op == "append" {
		return w.c.ask() // APPEND is measured with no mailbox selected
	}
	w.c.ensureBox(o.mailbox)
	have, err := w.c.selectBox(o.mailbox)
	switch {
	case err != nil:
		return err
	case o.op == "james":
		if i < o.users {
			err = w.c.fill(o, have, o.fill)
		}
		err = errors.Join(err, w.c.ask()) // not measured
		w.c.park()
		return err
	case o.op == "copy":
		w.c.ensureBox(copies)
	}
	w.next, w.flagged = i, map[string]bool{}
	w.uids, err = w.c.search("ALL")
	if err != nil || !strings.HasSuffix(o.op, "store") {
		return err
	}
	flagged, err := w.c.search("FLAGGED")
	for _, uid := range flagged {
		w.flagged[uid] = true
	}
	return err
}

// search returns the UIDs of the messages that match the keys.
func (c *conn) search(keys string) (uids []string, err error) {
	err = c.cmd("UID SEARCH "+keys, func(line []byte) {
		if rest, ok := bytes.CutPrefix(line, []byte("* SEARCH ")); ok {
			uids = strings.Fields(string(rest))
		}
	})
	return uids, err
}

// login opens and closes the connection of session n.
func (w *worker) login(o *options, n int) error {
	c, err := o.open(n, o.addrs[n%len(o.addrs)])
	if err != nil {
		return err
	}
	defer c.close()
	err = c.cmd("LOGOUT", nil)
	c.park()
	return err
}

// work repeats the operation, and measures all that begin in the time o.duration after begin. If -rate is
// set, all workers share this rate equally. After a slow operation a worker runs the next ones
// without pause until it is on time again.
func (w *worker) work(o *options, begin time.Time, serial *atomic.Int64) {
	w.did = map[string][]float64{}
	pause := o.pause()
	end := begin.Add(o.duration)
	// Workers start at random times before begin, not all together.
	first := begin.Add(-time.Duration(w.rnd.Int63n(int64(pause) + 1)))
	for next := first; next.Before(end) && time.Now().Before(end); next = next.Add(pause) {
		time.Sleep(time.Until(next))
		start := time.Now()
		moved := int64(0)
		switch o.op {
		case "login":
			w.err = w.login(o, int(serial.Add(1)))
		case "deliver":
			w.err = deliverOne(o, w)
		default:
			before := w.c.in
			w.err = operations[o.op](o, w)
			moved = w.c.in - before
		}
		if w.err != nil {
			return
		}
		if !start.Before(begin) {
			w.bytes += moved
			w.did[w.command] = append(w.did[w.command], ms(time.Since(start)-w.paused))
		}
	}
}

// pause is the time from the start of one operation of a connection to the start of its next.
func (o *options) pause() time.Duration {
	if o.rate == 0 {
		return 0
	}
	return time.Duration(float64(o.n) / o.rate * float64(time.Second))
}

// fillBoxes fills the mailboxes of all users.
func fillBoxes(o *options) error {
	return parallel(min(o.users, o.n), 8, func(u int) error {
		c, err := o.open(u, o.addrs[0])
		if err != nil {
			return err
		}
		defer c.close()
		c.ensureBox(o.mailbox)
		have, err := c.selectBox(o.mailbox)
		if err != nil {
			return err
		}
		return c.fill(o, have, o.fill)
	})
}

func runMix(o *options) (report, error) {
	if o.op != "login" && o.op != "noop" && o.op != "james" && o.op != "deliver" {
		if err := fillBoxes(o); err != nil {
			return nil, fmt.Errorf("fill: %w", err)
		}
		time.Sleep(o.settle)
	}
	ws := make([]worker, o.n)
	defer func() {
		for _, w := range ws {
			if w.c != nil {
				w.c.close()
			}
			if w.lmtp != nil {
				w.lmtp.Close()
			}
		}
	}()
	if err := parallel(o.n, o.concurrency, func(i int) error {
		ws[i].rnd = rand.New(rand.NewSource(time.Now().UnixNano()))
		if o.op == "login" {
			return nil
		}
		return ws[i].prepare(o, i)
	}); err != nil {
		return nil, err
	}

	// The client has enough memory, and the server needs the CPU time.
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	fmt.Println("begin")
	var serial atomic.Int64
	begin := time.Now().Add(o.pause())
	var wg sync.WaitGroup
	for i := range ws {
		wg.Go(func() { ws[i].work(o, begin, &serial) })
	}
	time.Sleep(time.Until(begin))
	cpu := proc.CPUSeconds(o.roots)
	wg.Wait()
	took := time.Since(begin).Seconds()
	cpu = proc.CPUSeconds(o.roots) - cpu
	r := report{"server_cores": cpu / took}
	if o.rate > 0 {
		took = o.duration.Seconds() // without the rest of the last pauses
	}

	var all []float64
	byCommand := map[string][]float64{}
	moved := int64(0)
	for _, w := range ws {
		if w.err != nil {
			return nil, w.err
		}
		for name, list := range w.did {
			all = append(all, list...)
			byCommand[name] = append(byCommand[name], list...)
		}
		moved += w.bytes
	}
	r["ops_per_s"] = float64(len(all)) / took
	r["mb_per_s"] = float64(moved) / 1e6 / took
	r["server_cpu_ms_per_op"] = cpu * 1000 / float64(max(1, len(all)))
	r.quantiles("op_ms", all)
	for name, list := range byCommand {
		if name != "" {
			r[name+"_per_s"] = float64(len(list)) / took
			r.quantiles(name+"_ms", list)
		}
	}
	return r, nil
}
