package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// This file has the clients of the measurements that must also control the servers, which imapload cannot.

// silenceLimit is the time after which a client gives up a connection that does not answer.
const silenceLimit = 90 * time.Second

// A client is a connection with a login.
type client struct {
	*rawclient.IMAP
	detach func() bool // from its context
}

// logIn connects with TLS from the loopback address with this number. The connection ends with ctx.
func logIn(ctx context.Context, server string, user, address int) (*client, error) {
	source := net.IPv4(127, 2, byte(address/250), byte(address%250+1))
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}, Timeout: silenceLimit}
	socket, err := dialer.DialContext(ctx, "tcp", server)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(socket, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	c := &client{
		IMAP:   &rawclient.IMAP{Conn: secure, Reader: bufio.NewReaderSize(secure, 512)}, // small, for many clients
		detach: context.AfterFunc(ctx, func() { socket.Close() }),
	}
	c.SetDeadline(time.Now().Add(silenceLimit))
	_, _, err = c.ReadUntil("* OK")
	if err == nil {
		err = c.do("LOGIN "+fmt.Sprintf(userPattern, user)+" "+password, "a OK")
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *client) close() {
	c.detach()
	c.Close()
}

// do sends a command with the tag "a". Its tagged response must begin with answer.
func (c *client) do(command, answer string) error {
	c.SetDeadline(time.Now().Add(silenceLimit))
	_, status, err := c.Exchange("a", command)
	if err == nil && !strings.HasPrefix("a "+status, answer) {
		return fmt.Errorf("unexpected answer %q", status)
	}
	return err
}

// visit logs in, selects INBOX, and leaves.
func visit(ctx context.Context, server string, user, address int) error {
	c, err := logIn(ctx, server, user, address)
	if err != nil {
		return err
	}
	defer c.close()
	return c.do("SELECT INBOX", "a OK")
}

// A crowd has one client for each user. They wait in IDLE, and connect again about a second after a failure.
type crowd struct {
	idle atomic.Int64 // clients in IDLE
	stop context.CancelFunc
	work sync.WaitGroup

	mu       sync.Mutex
	notified map[int]time.Time // when each user has first seen a message
}

// startCrowd starts the users from 0 to users-1, one in each interval. The caller must call close.
func startCrowd(ctx context.Context, server string, users int, interval time.Duration) *crowd {
	ctx, stop := context.WithCancel(ctx)
	all := &crowd{stop: stop, notified: map[int]time.Time{}}
	for user := range users {
		all.work.Go(func() {
			delay := time.Duration(user) * interval
			for pause.Sleep(ctx, delay) == nil {
				all.stayConnected(ctx, server, user)
				delay = time.Second/2 + rand.N(time.Second)
			}
		})
	}
	return all
}

func (all *crowd) close() {
	all.stop()
	all.work.Wait()
}

// stayConnected returns after any failure.
func (all *crowd) stayConnected(ctx context.Context, server string, user int) {
	c, err := logIn(ctx, server, user, user)
	if err != nil {
		return
	}
	defer c.close()
	c.SetDeadline(time.Now().Add(silenceLimit))
	fmt.Fprint(c, "a SELECT INBOX\r\n")
	for {
		line, err := c.ReadLine()
		switch {
		case strings.HasPrefix(line, "a OK"):
			fmt.Fprint(c, "a IDLE\r\n")
		case err != nil, strings.HasPrefix(line, "a "):
			return
		case strings.HasPrefix(line, "+"):
			c.SetDeadline(time.Time{})
			all.idle.Add(1)
			defer all.idle.Add(-1)
		case strings.HasPrefix(line, "* 1 EXISTS"):
			all.noteMessage(user)
		}
	}
}

func (all *crowd) noteMessage(user int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.notified[user].IsZero() {
		all.notified[user] = time.Now()
	}
}

// awaitIdle reports whether so many clients are in IDLE within the limit.
func (all *crowd) awaitIdle(ctx context.Context, clients int, limit time.Duration) bool {
	return pollUntil(ctx, limit, func() bool { return all.idle.Load() == int64(clients) })
}

// latencies returns the milliseconds from each user's delivery to its notification. It leaves out the users
// who get none within the limit.
func (all *crowd) latencies(ctx context.Context, sent map[int]time.Time, limit time.Duration) (list []float64) {
	pollUntil(ctx, limit, func() bool {
		all.mu.Lock()
		defer all.mu.Unlock()
		list = nil
		for user, at := range all.notified {
			list = append(list, at.Sub(sent[user]).Seconds()*1000)
		}
		return len(list) == len(sent)
	})
	return list
}

func pollUntil(ctx context.Context, limit time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !done() {
		if pause.Sleep(ctx, 50*time.Millisecond) != nil {
			return false
		}
	}
	return true
}

// deliverTo sends each user a message by LMTP, one in each interval, and returns when each delivery began.
func deliverTo(ctx context.Context, server string, users []int, interval time.Duration) (map[int]time.Time, error) {
	c, err := rawclient.DialLMTP(server)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	sent := map[int]time.Time{}
	for _, user := range users {
		sent[user] = time.Now()
		to := fmt.Sprintf(userPattern, user) + "@example.org"
		if err := c.SendPipelined("Subject: news\r\n\r\nText\r\n", to); err != nil {
			return nil, err
		}
		if err := pause.Sleep(ctx, interval); err != nil {
			return nil, err
		}
	}
	return sent, nil
}
