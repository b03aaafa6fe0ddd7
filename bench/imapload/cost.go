package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/e2e/proc"
)

const (
	// costMailbox is emptied in each run.
	costMailbox = "cost"
	// listedHeader has the fields that a client fetches for its list of messages.
	listedHeader = "(BODY.PEEK[HEADER.FIELDS (From Subject Date)])"
	// aftermath is the time for the work of a proxy that follows its last answer.
	aftermath = 200 * time.Millisecond
	// pausedCommands is the number of commands that each device sends with pauses between them.
	pausedCommands = 2
)

// A costRun has the devices of runCost. Each has one connection.
type costRun struct {
	o       *options
	devices []client
	senders []*conn // by user, directly at the backend
	report  report
}

// runCost measures a proxy's CPU time and thread wake-ups for a login, a new message, and a command
// without and with a pause before it.
func runCost(o *options) (report, error) {
	if o.behind == "" || o.rate == 0 {
		return nil, errors.New("-behind and -rate are required")
	}
	r := &costRun{o: o, senders: make([]*conn, o.users), report: report{}}
	for user := range o.users {
		for range 1 + user%3 {
			r.devices = append(r.devices, client{user: user, device: len(r.devices)})
		}
	}
	defer closeAll(r.senders)
	defer closeClients(r.devices)
	if err := parallel(o.users, o.concurrency, r.prepareUser); err != nil {
		return nil, err
	}
	for _, phase := range []struct {
		name string
		work func() (operations int, err error)
	}{
		{"login", r.logIn},
		{"mail", r.readMail},
		{"command", r.saturate},
		{"paused", r.fetchWithPauses},
	} {
		time.Sleep(o.settle)
		before := proc.MeasureThreads(o.roots)
		operations, err := phase.work()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", phase.name, err)
		}
		time.Sleep(aftermath)
		used := proc.MeasureThreads(o.roots).Since(before)
		r.report[phase.name+"_cpu_ms"] = ms(used.CPUTime) / float64(operations)
		r.report[phase.name+"_cpu_us"] = ms(used.CPUTime) * 1000 / float64(operations)
		r.report[phase.name+"_wakeups"] = float64(used.WakeUps) / float64(operations)
	}
	return r.report, nil
}

// prepareUser leaves one message in the user's mailbox.
func (r *costRun) prepareUser(user int) error {
	c, err := r.o.openBehind(user)
	if err != nil {
		return err
	}
	r.senders[user] = c
	c.ensureBox(costMailbox)
	messages, err := c.selectBox(costMailbox)
	if err == nil && messages > 0 {
		err = c.cmd(`STORE 1:* +FLAGS.SILENT (\Deleted)`, nil)
	}
	if err == nil {
		err = c.cmd("CLOSE", nil)
	}
	if err != nil {
		return err
	}
	return r.send(user)
}

func (r *costRun) send(user int) error {
	return r.senders[user].append(costMailbox, message(user, r.o.size))
}

// paced calls do(0) to do(n-1) at the rate -rate.
func (r *costRun) paced(n int, do func(i int) error) error {
	begin := time.Now()
	return parallel(n, r.o.concurrency, func(i int) error {
		due := time.Duration(float64(i) / r.o.rate * float64(time.Second))
		time.Sleep(time.Until(begin.Add(due)))
		return do(i)
	})
}

// logIn connects the devices from new addresses, so that no proxy remembers their logins.
func (r *costRun) logIn() (int, error) {
	network := byte(3 + rand.N(250))
	err := r.paced(len(r.devices), func(i int) (err error) {
		own := *r.o
		own.mailbox = costMailbox
		own.source = net.IPv4(127, network, byte(i/250), byte(i%250+1))
		r.devices[i].conn, err = own.idler(r.devices[i].user, r.o.addrs[0])
		return err
	})
	return len(r.devices), err
}

// readMail sends a message to each user, which all devices read. The first one marks it as read.
func (r *costRun) readMail() (int, error) {
	var reading sync.WaitGroup
	failures := make([]error, len(r.devices))
	for i, device := range r.devices {
		isFirst := i == 0 || r.devices[i-1].user != device.user
		reading.Go(func() { failures[i] = readAsDevice(device.conn, isFirst) })
	}
	if err := r.paced(r.o.users, r.send); err != nil {
		return 0, err
	}
	reading.Wait()
	return len(r.devices), errors.Join(failures...)
}

// readAsDevice waits in IDLE for a message, fetches its header and body, and begins IDLE again.
func readAsDevice(c *conn, marksAsRead bool) error {
	if err := awaitNewMessage(c); err != nil {
		return err
	}
	commands := []string{
		fmt.Sprintf("FETCH %d %s", c.messages, listedHeader),
		fmt.Sprintf("FETCH %d (BODY.PEEK[])", c.messages),
	}
	if marksAsRead {
		commands = append(commands, fmt.Sprintf(`STORE %d +FLAGS (\Seen)`, c.messages))
	}
	for _, command := range commands {
		if err := c.cmd(command, nil); err != nil {
			return err
		}
	}
	return c.idle()
}

// awaitNewMessage ends IDLE when a message has arrived.
func awaitNewMessage(c *conn) error {
	known := c.messages
	c.deadline()
	for c.messages <= known {
		if _, err := c.read(); err != nil {
			return fmt.Errorf("wait for a new message: %w", err)
		}
	}
	return c.done(nil)
}

// saturate lets all devices fetch a header without pause, for the time -t.
func (r *costRun) saturate() (int, error) {
	var commands atomic.Int64
	end := time.Now().Add(r.o.duration)
	err := parallel(len(r.devices), len(r.devices), func(i int) error {
		c := r.devices[i].conn
		err := c.done(nil)
		for err == nil && time.Now().Before(end) {
			err = c.cmd("FETCH 1 "+listedHeader, nil)
			commands.Add(1)
		}
		return err
	})
	return int(commands.Load()), err
}

// fetchWithPauses lets the devices fetch a header in turn, as people do: outside IDLE, and after a pause.
func (r *costRun) fetchWithPauses() (int, error) {
	for range pausedCommands {
		err := r.paced(len(r.devices), func(i int) error {
			return r.devices[i].conn.cmd("FETCH 1 "+listedHeader, nil)
		})
		if err != nil {
			return 0, err
		}
	}
	return pausedCommands * len(r.devices), nil
}
