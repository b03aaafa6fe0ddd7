package main

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/e2e/proc"
)

// A notices is one measurement of latency. Operation i adds a message, or sets or clears \Flagged of
// message i%box+1. So the responses alone identify it.
type notices struct {
	op     string
	base   int // messages in the mailbox before the first operation
	box    int // store: number of messages that the operations change in turn
	issued atomic.Int64
	marks  atomic.Int64
	faults atomic.Int64 // responses not caused by any operation so far
}

// flagOn reports whether operation i sets \Flagged. If not, the operation clears it.
func (r *notices) flagOn(i int) bool { return i/r.box%2 == 0 }

// watch records in the list got when the connection learns of each operation, until it is closed.
func (r *notices) watch(c *conn, got []time.Time) {
	mark := func(i int, now time.Time) {
		if got[i].IsZero() {
			got[i] = now
			r.marks.Add(1)
		}
	}
	told := 0
	for {
		line, err := c.read()
		if err != nil {
			return
		}
		now, issued := time.Now(), int(r.issued.Load())
		switch n, what := numbered(line); {
		case r.op != "store" && what == "EXISTS":
			if n-r.base > issued {
				r.faults.Add(1)
			}
			for ; told < min(n-r.base, issued); told++ {
				mark(told, now)
			}
		case r.op == "store" && what == "FETCH":
			on := bytes.Contains(line, []byte(`\Flagged`))
			for i := n - 1; i >= 0 && i < issued; i += r.box {
				if r.flagOn(i) == on {
					mark(i, now)
				}
			}
		}
	}
}

// runLatency measures how soon o.n idle sessions are notified of changes. The changes are made at
// the first address, and the sessions are at the others, if there are several.
func runLatency(o *options) (report, error) {
	writer, err := o.open(0, o.addrs[0])
	if err != nil {
		return nil, err
	}
	defer writer.close()
	writer.ensureBox(o.mailbox)
	r := &notices{op: o.op, box: max(o.fill, 1)}
	if r.base, err = writer.selectBox(o.mailbox); err != nil {
		return nil, err
	}
	if o.op == "store" {
		err = writer.fill(o, r.base, r.box)
		if err == nil {
			err = writer.cmd(`STORE 1:* -FLAGS.SILENT (\Flagged)`, nil)
		}
	} else {
		err = errors.Join(writer.ask(), writer.cmd("CLOSE", nil)) // like a program that delivers mail
	}
	if err != nil {
		return nil, err
	}

	var mta worker
	if o.op == "deliver" {
		if err := mta.openLMTP(o, 0); err != nil {
			return nil, err
		}
		defer mta.lmtp.Close()
	}

	addrs := o.addrs[min(1, len(o.addrs)-1):]
	all, got := make([]*conn, o.n), make([][]time.Time, o.n)
	defer func() { closeAll(all) }()
	if err := parallel(o.n, o.concurrency, func(i int) (err error) {
		all[i], err = o.idler(i*o.users, addrs[i%len(addrs)]) // all log in as the first user
		return err
	}); err != nil {
		return nil, err
	}
	ops := max(1, int(o.duration/o.every))
	var wg sync.WaitGroup
	for i, c := range all {
		c.nc.SetDeadline(time.Time{})
		got[i] = make([]time.Time, ops)
		wg.Go(func() { r.watch(c, got[i]) })
	}
	time.Sleep(o.settle)

	cpu := proc.CPUSeconds(o.roots)
	sent, done := make([]time.Time, ops), make([]time.Time, ops)
	begin := time.Now()
	for i := range ops {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * o.every)))
		r.issued.Store(int64(i + 1))
		text := message(i, o.size)
		sent[i] = time.Now()
		switch o.op {
		case "append":
			err = writer.append(o.mailbox, text)
		case "deliver":
			err = mta.lmtp.SendPipelined(text, strings.ReplaceAll(o.user, "%d", "1")+o.domain)
		default:
			sign := map[bool]string{true: "+", false: "-"}[r.flagOn(i)]
			err = writer.cmd(fmt.Sprintf(`STORE %d %sFLAGS (\Flagged)`, i%r.box+1, sign), nil)
		}
		done[i] = time.Now()
		if err != nil {
			return nil, err
		}
	}
	notified := int64(ops * o.n)
	for end := time.Now().Add(10 * time.Second); r.marks.Load() < notified && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	cpu = proc.CPUSeconds(o.roots) - cpu
	closeAll(all)
	wg.Wait()
	if missed, extra := notified-r.marks.Load(), r.faults.Load(); missed > 0 || extra > 0 {
		return nil, fmt.Errorf("%d of %d notifications are missing, and %d came without a change", missed, notified, extra)
	}

	var fromOK, last []float64
	for i := range ops {
		latest := sent[i]
		for _, times := range got {
			fromOK = append(fromOK, ms(times[i].Sub(done[i]))) // negative: notified before the writer got its OK
			if times[i].After(latest) {
				latest = times[i]
			}
		}
		last = append(last, ms(latest.Sub(sent[i])))
	}
	figures := report{"server_cpu_ms_per_notice": cpu * 1000 / float64(notified)}
	figures.quantiles("from_ok_ms", fromOK)
	figures.quantiles("last_ms", last)
	return figures, nil
}
