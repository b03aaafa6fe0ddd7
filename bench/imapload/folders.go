package main

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/e2e/proc"
)

// A folderSession is a client that idles in a mailbox of its own.
type folderSession struct {
	conn    *conn
	mailbox string
	exists  chan time.Time // gets the time of each EXISTS
}

// runFolders measures users who idle in many folders, with one client for each: the cost for the
// server, and how soon the clients are notified. Session i belongs to user i%o.users, as elsewhere.
func runFolders(o *options) (report, error) {
	if o.behind == "" || o.n%o.users != 0 {
		return nil, errors.New("-behind is required, and -n must be a multiple of -users")
	}
	untouched := proc.MeasureMemory(o.backendPIDs)
	sessions := make([]folderSession, o.n)
	for i := range sessions {
		sessions[i] = folderSession{mailbox: folderName(i / o.users), exists: make(chan time.Time, 2)}
	}
	if err := parallel(o.users, o.concurrency, func(user int) error { return createFolders(o, user, sessions) }); err != nil {
		return nil, err
	}

	var listening sync.WaitGroup
	defer listening.Wait()
	defer closeSessions(sessions)
	err := parallel(o.n, o.concurrency, func(i int) error {
		s := &sessions[i]
		if err := s.begin(o, i); err != nil {
			return err
		}
		listening.Go(s.listen)
		return nil
	})
	if err != nil {
		return nil, err
	}
	time.Sleep(o.settle)

	connections, err := proc.Connections(o.behind)
	if err != nil {
		return nil, err
	}
	r := report{
		"behind_connections": float64(connections),
		"behind_memory_mib":  float64(proc.MeasureMemory(o.backendPIDs).PSS-untouched.PSS) / 1024,
	}
	latencies, err := measureAppends(o, sessions)
	if err != nil {
		return nil, err
	}
	r.quantiles("append_ms", latencies)
	if len(o.lmtp) > 0 {
		latencies, err = measureDeliveries(o, sessions[:o.users])
		r.quantiles("delivery_ms", latencies)
	}
	return r, err
}

func folderName(number int) string {
	if number == 0 {
		return "INBOX"
	}
	return fmt.Sprint("folder", number)
}

// createFolders creates the mailboxes of one user, directly at the server.
func createFolders(o *options, user int, sessions []folderSession) error {
	c, err := o.open(user, o.behind)
	if err != nil {
		return err
	}
	defer c.close()
	for i := user; i < len(sessions); i += o.users {
		c.ensureBox(sessions[i].mailbox)
		if _, err := c.selectBox(sessions[i].mailbox); err != nil {
			return err
		}
	}
	return nil
}

// begin connects session i, and begins IDLE.
func (s *folderSession) begin(o *options, i int) (err error) {
	own := *o
	own.mailbox = s.mailbox
	s.conn, err = own.idler(i, o.addrs[i%len(o.addrs)])
	return err
}

// listen notes each new message, until the connection is closed.
func (s *folderSession) listen() {
	s.conn.nc.SetDeadline(time.Time{})
	known := s.conn.messages
	for {
		if _, err := s.conn.read(); err != nil {
			return
		}
		if s.conn.messages > known {
			known = s.conn.messages
			select {
			case s.exists <- time.Now():
			default: // more messages than were added; the first ones are measured
			}
		}
	}
}

func closeSessions(sessions []folderSession) {
	for _, s := range sessions {
		if s.conn != nil {
			s.conn.close()
		}
	}
}

// measureAppends adds a message to each mailbox directly at the server, so that a proxy must find out
// about it. It returns the times from the server's OK to EXISTS, in ms.
func measureAppends(o *options, sessions []folderSession) ([]float64, error) {
	acknowledged := make([]time.Time, len(sessions))
	for user := range o.users {
		c, err := o.open(user, o.behind)
		if err != nil {
			return nil, err
		}
		for i := user; i < len(sessions) && err == nil; i += o.users {
			time.Sleep(o.every)
			err = c.append(sessions[i].mailbox, message(i, o.size))
			acknowledged[i] = time.Now()
		}
		c.close()
		if err != nil {
			return nil, err
		}
	}
	return awaitExists(o, sessions, acknowledged)
}

// measureDeliveries delivers a message to each user by LMTP. inboxes has the sessions in INBOX. It
// returns the times from the reply to EXISTS, in ms.
func measureDeliveries(o *options, inboxes []folderSession) ([]float64, error) {
	var w worker
	if err := w.openLMTP(o, 0); err != nil {
		return nil, err
	}
	defer w.lmtp.Close()
	acknowledged := make([]time.Time, len(inboxes))
	for user := range inboxes {
		time.Sleep(o.every)
		to := strings.ReplaceAll(o.user, "%d", fmt.Sprint(user+1)) + o.domain
		if err := w.lmtp.SendPipelined(message(user, o.size), to); err != nil {
			return nil, err
		}
		acknowledged[user] = time.Now()
	}
	return awaitExists(o, inboxes, acknowledged)
}

// awaitExists waits for the next notification of each session, and returns the latencies in ms.
func awaitExists(o *options, sessions []folderSession, acknowledged []time.Time) (latencies []float64, err error) {
	timeout := time.After(o.timeout)
	for i, s := range sessions {
		select {
		case at := <-s.exists:
			latencies = append(latencies, ms(at.Sub(acknowledged[i])))
		case <-timeout:
			return nil, fmt.Errorf("user %d is not notified in %s within %v", i%o.users+1, s.mailbox, o.timeout)
		}
	}
	return latencies, nil
}
