package main

import (
	"time"

	"github.com/starling-mail/starling/e2e/proc"
)

// idler opens session i at addr, selects the mailbox and begins IDLE. An idle session needs no
// goroutine and no buffer in this process.
func (o *options) idler(i int, addr string) (*conn, error) {
	c, err := o.open(i, addr)
	if err != nil {
		return nil, err
	}
	_, err = c.selectBox(o.mailbox)
	if err == nil {
		err = c.idle()
	}
	if err != nil {
		c.close()
		return nil, err
	}
	c.park()
	return c, nil
}

// prepareIdler excludes one-time costs, such as creating the mailbox. It bypasses a proxy: the garbage
// of these logins would be missing from the growth of its memory.
func (o *options) prepareIdler(user int) error {
	open := o.openBehind
	if o.behind == "" {
		open = func(user int) (*conn, error) { return o.open(user, o.addrs[user%len(o.addrs)]) }
	}
	c, err := open(user)
	if err != nil {
		return err
	}
	defer c.close()
	c.ensureBox(o.mailbox)
	_, err = c.selectBox(o.mailbox)
	return err
}

func runIdle(o *options) (report, error) {
	untouched := proc.MeasureMemory(o.backendPIDs)
	err := parallel(min(o.users, o.n), o.concurrency, o.prepareIdler)
	if err != nil {
		return nil, err
	}
	time.Sleep(min(o.settle, 2*time.Second))
	before := proc.MeasureMemory(o.roots)
	all := make([]*conn, o.n)
	defer func() { closeAll(all) }()
	if err := parallel(o.n, o.concurrency, func(i int) (err error) {
		all[i], err = o.idler(i, o.addrs[i%len(o.addrs)])
		return err
	}); err != nil {
		return nil, err
	}
	time.Sleep(o.settle / 2)
	earlier := proc.MeasureThreads(o.roots)
	time.Sleep(o.settle / 2)
	used := proc.MeasureThreads(o.roots).Since(earlier)
	after := proc.MeasureMemory(o.roots)
	r := report{"cpu_ms_per_s": ms(used.CPUTime) / max(1, o.settle.Seconds()/2)}
	r["cpu_ms_per_session_s"] = r["cpu_ms_per_s"] / float64(o.n)
	r["memory_before_mib"] = float64(before.PSS) / 1024
	r["memory_mib"] = float64(after.PSS) / 1024
	r["memory_kib_per_session"] = float64(after.PSS-before.PSS) / float64(o.n)
	if o.behind != "" {
		n, err := proc.Connections(o.behind)
		if err != nil {
			return nil, err
		}
		r["behind_connections"] = float64(n)
		r["behind_memory_mib"] = float64(proc.MeasureMemory(o.backendPIDs).PSS-untouched.PSS) / 1024
	}
	return r, parallel(o.n, o.concurrency, func(i int) error { return all[i].done(nil) }) // all sessions must still work
}

func closeAll(all []*conn) {
	for _, c := range all {
		if c != nil {
			c.close()
		}
	}
}
