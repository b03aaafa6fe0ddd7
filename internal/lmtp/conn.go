package lmtp

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// maxCommandLine is the largest length of a command line, in bytes. The limit of RFC 5321 is lower.
// But after a BDAT command, the beginning of the message may count as a command line.
const maxCommandLine = 64 << 10

// A conn is the connection of a client. go-smtp reads from it and writes to it. The conn does seven
// things that go-smtp does not do:
//
//   - it limits the time of each read, not only of reads that wait for a command;
//   - it ends the connection when a read fails;
//   - it ends the connection for a drain and at shutdown;
//   - it limits the length of lines in commands, but not in messages;
//   - it finds the end of DATA after any line (see dataReader);
//   - it accepts the addresses and parameters that Dovecot and Cyrus accept (see adaptCommand);
//   - it begins TLS, because all of this needs the decrypted input (see starttls.go).
type conn struct {
	*frontend.Conn
	srv   *Server
	ctx   context.Context // ends with Close
	abort context.CancelFunc
	stop  context.Context // ends when the node begins to stop
	slot  tracing.Slot
	work  ending.Work

	// These belong to the goroutine that reads.
	in       *bufio.Reader
	pending  []byte    // the rest of the line that go-smtp is reading
	via      string    // see trace
	original arguments // of the command that go-smtp is handling

	// tlsRequested is set from the consent to STARTTLS until the first dialogue has ended.
	tlsRequested atomic.Bool
	// omitsGreeting is set after the handshake, until go-smtp has written its greeting.
	omitsGreeting atomic.Bool

	// inEnvelope means that a transaction has begun or may begin, and only MAIL, RCPT and NOOP have followed.
	inEnvelope atomic.Bool
	// expectsMail is set by a greeting or an RSET that invites a transaction, until that has ended.
	expectsMail atomic.Bool

	mu      sync.Mutex
	leaving frontend.Reason // empty: the client may stay
	// idle means that the server waits for a command. SetReadDeadline, which go-smtp calls before
	// each command, sets idle to true. busy sets it to false when the client sends a message.
	idle bool
	line int // bytes of the command so far, while idle
}

// open returns the conn for a client. Deliveries continue after the end of ctx, because the sender
// still waits for the reply.
func (s *Server) open(ctx context.Context, nc *frontend.Conn) *conn {
	c := &conn{Conn: nc, srv: s, stop: ctx, idle: true}
	c.ctx, c.abort = context.WithCancel(context.WithoutCancel(ctx))
	c.in = bufio.NewReader(readerFunc(c.readSocket))
	c.inviteMail()
	return c
}

// inviteMail follows an answer after which an MTA commits a mail to this connection. A 421 to its MAIL would
// defer that mail for minutes, so a planned end that begins now lets the transaction run.
func (c *conn) inviteMail() {
	c.expectsMail.Store(true)
	c.work.Touch(time.Now())
}

// endTransaction makes the connection idle at once.
func (c *conn) endTransaction() {
	c.expectsMail.Store(false)
	c.work.Touch(time.Unix(0, 0))
}

// isFinished reports whether a planned end allows no further transaction. The connection then ends before
// it answers the RSET by which an MTA tests it, and the MTA takes a new one.
func (c *conn) isFinished() bool { return c.work.Planned() && !c.expectsMail.Load() }

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (c *conn) Remote() netip.Addr { return frontend.AddressOf(c) }

var _ ending.Session = (*conn)(nil)

// Work counts the connection as idle between transactions, except just after inviteMail.
func (c *conn) Work() *ending.Work { return &c.work }
func (c *conn) User() string       { return "" }

// Leave makes the next read from the socket end the connection. It gives up the deliveries that are still
// running, so that the sender gets the replies for the completed ones, and does not repeat them.
func (c *conn) Leave(why frontend.Reason) {
	if c.work.Activity()&ending.Writing != 0 {
		c.abort()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaving = why
	c.Conn.SetReadDeadline(past) // fails only if the connection is closed
}

// refuseWork ends a connection whose planned end allows no further mail. It closes the socket, because go-smtp
// would answer pipelined commands with 5xx.
func (c *conn) refuseWork() error {
	c.sayGoodbye(c.work.Reason())
	c.Conn.Close()
	return reply(421, 4, 3, 2, string(c.work.Reason()))
}

func (c *conn) sayGoodbye(why frontend.Reason) {
	limit := time.AfterFunc(ending.GoodbyeTime, func() { c.Conn.Close() }) // if the client does not read
	defer limit.Stop()
	io.WriteString(c, frontend.Goodbye("lmtp", why))
}

var past = time.Unix(1, 0)

// Close ends the connection, and aborts its deliveries.
func (c *conn) Close() error {
	c.abort()
	c.work.End()
	c.srv.frontend.Exit(c) // first, since the client may connect again as soon as it sees the end
	return c.Conn.Close()
}

// SetReadDeadline is called by go-smtp before it waits for a command. It ignores the deadline,
// because readSocket sets its own.
func (c *conn) SetReadDeadline(time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle, c.line = true, 0
	return nil
}

func (c *conn) busy() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = false
}

// message returns the reader for a message that go-smtp offers as r. The caller must call skipRest
// after its last read.
func (c *conn) message(r io.Reader) (_ io.Reader, skipRest func()) {
	c.busy()
	if _, chunks := r.(*io.PipeReader); chunks {
		return readerFunc(func(p []byte) (int, error) {
			defer c.busy() // each chunk follows a command of its own, before which idle was set
			return r.Read(p)
		}), func() {}
	}
	data := dataReader(tappedInput{c})
	return data, func() {
		if _, err := io.Copy(io.Discard, data); err == nil {
			c.pending = []byte(".\r\n") // go-smtp still looks for the end
		}
	}
}

// Read gives go-smtp at most one line, so that its buffer never has a part of the message after DATA.
func (c *conn) Read(p []byte) (int, error) {
	if c.tlsRequested.Load() {
		return 0, net.ErrClosed
	}
	if len(c.pending) == 0 {
		if err := c.readPending(); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.pending)
	c.pending = c.pending[n:]
	return n, nil
}

// readPending reads the next line, or a part of it.
func (c *conn) readPending() error {
	read := c.readArrived
	if c.inEnvelope.Load() {
		read = c.readEnvelopeLine
	}
	part, err := read()
	if err != nil {
		return err
	}
	c.tapInput(part)
	c.pending = part
	c.original = arguments{}
	if c.inEnvelope.Load() {
		c.pending, c.original = adaptCommand(part)
	}
	return c.noteCommand(part)
}

// readArrived waits for input, and returns it up to the end of its first line.
func (c *conn) readArrived() ([]byte, error) {
	if _, err := c.in.Peek(1); err != nil {
		return nil, err
	}
	part, _ := c.in.Peek(c.in.Buffered())
	if i := bytes.IndexByte(part, '\n'); i >= 0 {
		part = part[:i+1]
	}
	c.in.Discard(len(part))
	return part, nil
}

// noteCommand looks at a part of a line, if the server waits for a command.
func (c *conn) noteCommand(part []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.idle {
		return nil
	}
	if c.line == 0 && bytes.HasPrefix(part, []byte("LHLO ")) {
		_, c.via, _ = strings.Cut(strings.TrimSpace(string(part)), viaWord) // go-smtp ignores this word
	}
	c.line += len(part)
	if c.line > maxCommandLine {
		return smtp.ErrTooLongLine
	}
	if part[len(part)-1] == '\n' {
		c.line = 0
	}
	return nil
}

// readSocket waits for data from the client, at most for the timeout, and not at all if the client must
// leave. After a failure it closes the connection, and returns net.ErrClosed. Within a
// chunk (BDAT), go-smtp would take io.EOF for the end of the message and deliver a part of it, and
// would answer other errors with 554, so that the mail is returned.
func (c *conn) readSocket(p []byte) (int, error) {
	c.arm()
	n, err := c.Conn.Read(p)
	if err == nil && c.isFinished() { // the end has begun during the wait
		n, err = 0, os.ErrDeadlineExceeded
	}
	if err == nil {
		return n, nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.sayGoodbye(c.arm())
	}
	c.tap().Closed(err.Error())
	c.Close()
	return n, fmt.Errorf("%w: %v", net.ErrClosed, err)
}

// arm sets the deadline for the next read, and returns its meaning.
func (c *conn) arm() frontend.Reason {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaving == "" && c.isFinished() {
		c.leaving = c.work.Reason()
	}
	if c.leaving != "" {
		c.Conn.SetReadDeadline(past)
		return c.leaving
	}
	c.Conn.SetReadDeadline(time.Now().Add(c.srv.o.Timeout))
	return frontend.Timeout
}
