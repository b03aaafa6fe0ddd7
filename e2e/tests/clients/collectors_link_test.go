//go:build unix

package clients

import (
	"bufio"
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A link forwards connections to a server. It can make that server seem to restart or to pause.
type link struct {
	address  string
	breaksAt func(line string) bool

	mu          sync.Mutex
	conns       []net.Conn
	downUntil   time.Time
	pausedUntil time.Time
}

// newLink returns a link that calls beforeLine for each line of a client.
func newLink(t *testing.T, server string, beforeLine func()) *link {
	return newBreakingLink(t, server, beforeLine, func(string) bool { return false })
}

// newBreakingLink is newLink, but closes a connection in place of each command or response for which
// breaksAt returns true.
func newBreakingLink(t *testing.T, server string, beforeLine func(), breaksAt func(line string) bool) *link {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	e2e.Must(t, err)
	l := &link{address: listener.Addr().String(), breaksAt: breaksAt}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { l.forward(near, server, beforeLine) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		l.restart(time.Hour)
		running.Wait()
	})
	return l
}

func (l *link) forward(near net.Conn, server string, beforeLine func()) {
	defer near.Close()
	if !l.admit(near) {
		return
	}
	far, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	var responses sync.WaitGroup
	defer responses.Wait()
	defer far.Close()
	responses.Go(func() {
		l.copyLines(near, far, func() {})
		near.Close()
	})
	l.copyLines(far, near, func() {
		beforeLine()
		l.awaitEndOfPause()
	})
}

func (l *link) copyLines(to io.Writer, from io.Reader, beforeLine func()) {
	input := bufio.NewReader(from)
	output := bufio.NewWriter(to)
	defer output.Flush()
	for {
		line, err := input.ReadString('\n')
		if err != nil || l.breaksAt(line) {
			return
		}
		beforeLine()
		_, _ = output.WriteString(line) // the other direction ends too
		if input.Buffered() == 0 {      // pipelined commands stay together
			_ = output.Flush()
		}
	}
}

func (l *link) admit(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, conn)
	return time.Now().After(l.downUntil)
}

// restart closes all connections, and also the new ones for a while.
func (l *link) restart(downtime time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.downUntil = time.Now().Add(downtime)
	for _, conn := range l.conns {
		conn.Close()
	}
}

// pause holds all commands for a while.
func (l *link) pause(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pausedUntil = time.Now().Add(d)
}

func (l *link) awaitEndOfPause() {
	l.mu.Lock()
	end := l.pausedUntil
	l.mu.Unlock()
	testwait.Pace(context.Background(), time.Until(end))
}
