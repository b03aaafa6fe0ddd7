package lmtp

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/emersion/go-smtp"
)

// maxCommandLine is the largest length of a command line, in bytes. The limit of RFC 5321 is lower.
// But together with a BDAT command, go-smtp may read the beginning of the message, which then
// counts as part of the command line. So maxCommandLine must exceed the buffer of go-smtp.
const maxCommandLine = 64 << 10

// A conn is the connection of a client. go-smtp reads from it and writes to it. The conn does four
// things that go-smtp does not do:
//
//   - it limits the time of each read, not only of reads that wait for a command;
//   - it ends the connection when a read fails;
//   - it ends an idle connection at shutdown;
//   - it limits the length of lines in commands, but not in messages.
type conn struct {
	net.Conn
	timeout time.Duration
	closed  func() // called once, at Close
	once    sync.Once

	mu       sync.Mutex
	stopping bool
	// idle means that the server waits for a command. SetReadDeadline, which go-smtp calls before
	// each command, sets idle to true. busy sets it to false when the client sends a message.
	idle bool
	line int // bytes since the last line end, while idle
}

// SetReadDeadline is called by go-smtp before it waits for a command. It ignores the deadline,
// because Read sets its own.
func (c *conn) SetReadDeadline(time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle, c.line = true, 0
	return nil
}

// message wraps the reader from which go-smtp reads a message. During such a read, the connection
// is not idle.
func (c *conn) message(r io.Reader) io.Reader {
	c.busy()
	return readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		// With BDAT, each chunk of the message follows a command of its own. Before each command,
		// SetReadDeadline has set idle to true. So set it to false again.
		c.busy()
		return n, err
	})
}

func (c *conn) busy() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = false
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// stop ends the connection immediately if it is idle, or else as soon as it becomes idle.
func (c *conn) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopping = true
	if c.idle {
		c.Conn.SetReadDeadline(past) // fails only if the connection is closed
	}
}

var past = time.Unix(1, 0)

// Read waits for data from the client, at most for the timeout, and not at all if the server is
// stopping and the connection is idle. After a failure it closes the connection, and returns
// net.ErrClosed. Within a chunk (BDAT), go-smtp would take io.EOF for the end of the message and
// deliver a part of it, and would answer other errors with 554, so that the mail is returned.
func (c *conn) Read(p []byte) (int, error) {
	if err := c.arm(); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	leaving := c.stopping && c.idle
	long := c.idle && c.tooLong(p[:n])
	c.mu.Unlock()
	switch late := errors.Is(err, os.ErrDeadlineExceeded); {
	case long:
		return 0, smtp.ErrTooLongLine
	case err == nil:
		return n, nil
	case late && leaving:
		c.say("421 4.3.2 Service shutting down\r\n")
	case late:
		c.say("421 4.4.2 Timeout\r\n")
	}
	c.Close()
	return n, fmt.Errorf("%w: %v", net.ErrClosed, err)
}

func (c *conn) arm() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping && c.idle {
		return c.Conn.SetReadDeadline(past)
	}
	return c.Conn.SetReadDeadline(time.Now().Add(c.timeout))
}

func (c *conn) tooLong(read []byte) bool {
	for _, b := range read {
		if c.line++; b == '\n' {
			c.line = 0
		}
	}
	return c.line > maxCommandLine
}

// say sends a last line before the connection is closed. It waits at most a second for a client
// that does not read.
func (c *conn) say(line string) {
	c.Conn.SetWriteDeadline(time.Now().Add(time.Second))
	io.WriteString(c.Conn, line)
}

// Close closes the connection.
func (c *conn) Close() error {
	c.once.Do(c.closed)
	return c.Conn.Close()
}
