package imapclient

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/network/fence"
	"github.com/starling-mail/starling/internal/network/park"
	"github.com/starling-mail/starling/internal/proxy/clientcommand"
	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// A Conn is one connection to a server. Only one goroutine at a time may use it, except that any
// goroutine may call Close at any time.
type Conn struct {
	// Updates, if set, receives the server's data that no command requested. The function is called
	// during operations only, by the goroutine that uses the Conn, and must not use the Conn. The
	// caller may set another function between operations.
	Updates func(Update)
	// Follow, if set, receives all news of the selected mailbox, also those that a command in progress
	// takes for its own. So one user of a Conn can follow the mailbox while others send commands. It is
	// called in the same way as Updates. When the mailbox is left or selected again, Follow gets an
	// Update of kind Left, and is cleared.
	Follow func(Update)
	// Notified, if set, receives the responses that Notify causes in place of Updates, and the other
	// updates that neither Updates nor Follow receives. It is called in the same way as Updates.
	Notified func(Update)
	// Seen is for the caller's own use: a mod-sequence up to which the server certainly applies all
	// changes to commands on this connection. Selecting a mailbox sets it to 0.
	Seen mailbox.ModSeq
	// Refused, if set, receives each NO and BAD. It is called in the same way as Updates.
	Refused func(*StatusError)
	// Odd, if set, receives the beginning of each response with invalid syntax that was ignored,
	// at most 200 octets, of any value. It is called in the same way as Updates.
	Odd func(response string)
	// TokenRenewAt is Token.RenewAt of a login with Auth.WithToken, and otherwise zero.
	TokenRenewAt time.Time
	// Locks, if set, makes commands that scan or rename the files of a mailbox wait for those of other
	// connections. Starling's pool sets it for Courier.
	Locks *courier.Holder

	dialer     *Dialer
	serverName string    // in the server's certificate, unless dialer.TLS has another one
	socket     *socket   // the network connection, with deadlines
	top        io.Writer // writes to socket, to TLS on it, or through DEFLATE
	r          reader
	w          writer
	trace      connTrace

	tls          *tls.Conn // nil without TLS
	greetingText string
	caps         imap.CapSet
	capsAsSent   string // for Detach
	messageLimit uint32 // of one command (RFC 9738), or 0
	capsKnown    bool   // false if the server may have other capabilities now, after STARTTLS or a login
	utf8         bool   // ENABLE UTF8=ACCEPT or IMAP4rev2
	qresync      bool
	notifying    bool // NOTIFY SET is in effect
	loggedIn     bool
	selected     Selected
	uidNext      imap.UID       // see UIDNext
	modseq       mailbox.ModSeq // see ModSeq
	latest       mailbox.ModSeq // see LatestModSeq
	unnumbered   bool           // a change was reported whose mod-sequence the server has not sent yet
	exists       uint32         // see Exists
	roundTrip    time.Duration  // see RoundTrip
	namespaces   Namespaces
	delimiter    string // see Delimiter
	listedRoot   bool   // the server has sent the delimiter, which may be NIL

	encodesHeaders bool // see EnableForNames

	echo  echoGuard
	skips skipGuard

	tags     uint64
	pending  []*pending
	messages *Messages // of the Fetch in progress
	bye      *ByeError
	writeErr error // see readAcknowledgements
	skipped  uint64
	sentName bool // by ID

	resemblesDovecot bool // see MayBeDovecot

	alerts *Alerts       // nil before the first ALERT or ShareAlerts
	idling *parkedIdle   // of the StartIdle in progress
	woken  chan struct{} // of the AwaitInput in progress

	closed     atomic.Bool
	mu         sync.Mutex
	err        error      // why the connection ended
	spot       *park.Spot // nil before the first StartIdle
	cancelLock func()     // ends the latest wait for Locks; may be nil
}

// A pending is a command that was sent, with its tag.
type pending struct {
	tag       string
	cmd       Command
	mailbox   string // the first name among its arguments, in UTF-8
	arguments refusal.Arguments
	done      bool
	unsent    bool          // done, because the writer has rejected it
	limit     *messageLimit // from the answer
	retriedOn error         // the refusal that has set more
	more      bool          // done, but to be sent again for further messages
}

// Selected is the mailbox that a connection has selected. Name is empty if no mailbox is selected.
type Selected struct {
	Name        string
	ReadOnly    bool
	UIDValidity uint32
}

// Greeting returns the text of the server's greeting, at most 1 KiB.
func (c *Conn) Greeting() string { return c.greetingText }

// IsDovecot reports whether the greeting is Dovecot's. It returns false for a Dovecot server whose
// administrator has changed the greeting (login_greeting).
func (c *Conn) IsDovecot() bool { return strings.HasPrefix(c.greetingText, "Dovecot") }

// MayBeDovecot is like IsDovecot, but also judges by the capabilities before the login, and by the
// answer to ID. So it may be true for other servers.
func (c *Conn) MayBeDovecot() bool { return c.IsDovecot() || c.resemblesDovecot }

// IsCyrus reports whether the greeting is that of Cyrus. It returns false if the administrator has
// removed the name from the greeting (serverinfo: off).
func (c *Conn) IsCyrus() bool { return strings.Contains(c.greetingText, "Cyrus IMAP") }

// TLS describes the connection's TLS. It is nil without TLS.
func (c *Conn) TLS() *tls.ConnectionState {
	if c.tls == nil {
		return nil
	}
	return new(c.tls.ConnectionState())
}

// Remote returns the server's address.
func (c *Conn) Remote() net.Addr { return c.socket.RemoteAddr() }

// Local returns the local address. The server may see another address, for example with NAT.
func (c *Conn) Local() net.Addr { return c.socket.LocalAddr() }

// Caps returns the capabilities that the server sent last. There may be fewer before login. Names
// are in upper case, except IMAP4rev1 and IMAP4rev2. The caller must not change the set.
func (c *Conn) Caps() imap.CapSet { return c.caps }

// Selected returns the selected mailbox.
func (c *Conn) Selected() Selected { return c.selected }

// Selecting reports whether a Select is in progress. Updates may then concern the previous mailbox.
func (c *Conn) Selecting() bool {
	return slices.ContainsFunc(c.pending, func(p *pending) bool {
		_, isSelect := p.cmd.(*Select)
		return isSelect && (!p.done || p.more)
	})
}

// UIDNext returns a UID that is higher than all UIDs of the selected mailbox that Select and Fetch
// have reported, or 0 if they have reported none. There may be newer messages: a server may look
// for them only during a command such as Noop (RFC 9051 §5.2).
func (c *Conn) UIDNext() imap.UID { return c.uidNext }

// Namespaces returns the result of the last Namespace command. It is empty if there was no such
// command.
func (c *Conn) Namespaces() Namespaces { return c.namespaces }

// Delimiter returns the hierarchy delimiter of mailbox names. It is known after a List whose only
// pattern is empty. Until then, or if there are no levels, it is "".
func (c *Conn) Delimiter() string { return c.delimiter }

// QResync reports whether QRESYNC is enabled. If so, expunges are reported as Vanished.
func (c *Conn) QResync() bool { return c.qresync }

// Err returns why the connection has ended, or nil if it is usable. Any goroutine may call it.
func (c *Conn) Err() error {
	if !c.closed.Load() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close ends the connection without LOGOUT. An operation in progress fails. See also Logout.
func (c *Conn) Close() error {
	_ = c.end(&NetworkError{Op: "close", Err: ErrClosed})
	return nil
}

// end closes the connection and returns the reason: err, or the earlier reason if it was closed
// before.
func (c *Conn) end(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
		c.closed.Store(true)
		c.traceEnd(err)
		if c.socket.observer != nil {
			c.socket.observer.Closed()
		}
		c.unpark()
		if c.cancelLock != nil {
			c.cancelLock()
		}
		_ = fence.Close(c.socket.Conn) // not tls.Conn.Close, which waits for the server to accept close_notify
	}
	return c.err
}

// begin starts an operation, and finish completes it. If ctx ends during the operation, so does the
// connection.
func (c *Conn) begin(ctx context.Context) (finish func(error) error, err error) {
	if err := c.Err(); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx) // nothing was sent
	}
	c.r.begin()
	c.traceClient(ctx)
	c.socket.serve(clientcommand.From(ctx), c)
	stop := context.AfterFunc(ctx, func() {
		_ = c.end(&NetworkError{Op: "wait", Err: context.Cause(ctx)})
	})
	return func(err error) error {
		if !stop() && err == nil {
			// ctx has ended, which closes the connection. But all requested data has arrived, so
			// return no error.
			_ = c.end(&NetworkError{Op: "wait", Err: context.Cause(ctx)})
		}
		c.Locks.Unlock()
		c.socket.serve(nil, nil)
		c.observeCommands(err)
		clear(c.pending)
		c.pending = c.pending[:0]
		c.w.release()
		c.r.release()
		c.trace.client.Store(nil)
		return err
	}, nil
}

// Do sends commands in one write and waits for all replies. It returns the error of the first
// command that failed. If the connection has ended, it returns the connection's error. Each command
// has its own outcome in Reply.Err.
//
// The server also runs the commands after a failed one. So after a Select, send only commands that
// are harmless without a selected mailbox. A server may process only some messages of a command
// (RFC 9738). Do then repeats this command for the others, after the replies to all commands.
//
// Do reads nothing while it writes, except to wait for permission to send a literal. So send a few
// commands at a time, not thousands.
func (c *Conn) Do(ctx context.Context, cmds ...Command) error {
	finish, err := c.begin(ctx)
	if err != nil {
		return unsent(cmds, err)
	}
	return finish(c.run(cmds))
}

// unsent gives commands the error that has prevented them, and returns it.
func unsent(cmds []Command, err error) error {
	for _, cmd := range cmds {
		cmd.reply().Err = err
	}
	return err
}

func (c *Conn) run(cmds []Command) error {
	begun := time.Now()
	err := c.send(cmds)
	if err == nil {
		err = c.wait()
	}
	if err == nil {
		wasAsked := slices.ContainsFunc(c.pending, func(p *pending) bool { return !p.unsent })
		if len(cmds) > 0 && wasAsked {
			c.noteRoundTrip(time.Since(begun))
		}
		return FirstError(cmds...)
	}
	for _, cmd := range cmds {
		if r := cmd.reply(); r.Err == nil && !c.isDone(cmd) {
			r.Err = err
		}
	}
	if err == errEcho {
		return FirstError(cmds...) // the server's reply says more
	}
	return err
}

// noteRoundTrip records the time in which the server has answered commands.
func (c *Conn) noteRoundTrip(took time.Duration) {
	took = max(took, time.Nanosecond) // 0 means that nothing was measured
	if c.roundTrip == 0 || took < c.roundTrip {
		c.roundTrip = took
	}
}

// FirstError returns the error of the first command that has failed, or nil.
func FirstError(cmds ...Command) error {
	for _, cmd := range cmds {
		if err := cmd.reply().Err; err != nil {
			return err
		}
	}
	return nil
}

// isDone reports whether the command's reply has been read.
func (c *Conn) isDone(cmd Command) bool {
	return slices.ContainsFunc(c.pending, func(p *pending) bool { return p.cmd == cmd && p.done && !p.more })
}

// send writes commands.
func (c *Conn) send(cmds []Command) error {
	if c.Locks != nil {
		return c.sendWithLocks(cmds)
	}
	return c.pipeline(cmds)
}

// pipeline writes commands together, unless their responses would be ambiguous.
func (c *Conn) pipeline(cmds []Command) error {
	for _, cmd := range cmds {
		if c.ambiguous(cmd) {
			if err := c.w.flush(); err != nil {
				return err
			}
			if err := c.wait(); err != nil {
				return err
			}
		}
		p := &pending{tag: c.tag(), cmd: cmd}
		c.pending = append(c.pending, p)
		c.w.command(p)
	}
	return c.w.flush()
}

// ambiguous reports whether cmd must wait for the commands in progress (RFC 9051 §5.5). A SEARCH
// response does not name its command, and a search may have any number of them. See also SearchAll.
func (c *Conn) ambiguous(cmd Command) bool {
	isSearch := func(cmd Command) bool {
		s, ok := cmd.(*Search)
		return ok && !s.pipelined
	}
	if !isSearch(cmd) || c.usesESearch() {
		return false
	}
	return slices.ContainsFunc(c.pending, func(p *pending) bool { return !p.done && isSearch(p.cmd) })
}

// wait reads responses until all commands have ended.
func (c *Conn) wait() error {
	_, err := c.advance(true, nil)
	return err
}

// advance reads responses until a message for Messages begins, or until all commands have ended. If
// repeat is set, it sends the commands again that have messages left. The end of the command until, which
// may be nil, also ends the call.
func (c *Conn) advance(repeat bool, until Command) (atMessage bool, err error) {
	for c.expectsReply(repeat) {
		if until != nil && c.isDone(until) {
			break
		}
		if c.current() == nil { // the server has refused the repeated command before its literal
			continue
		}
		switch a, err := c.step(); {
		case err != nil:
			return false, err
		case a == continued:
			return false, c.end(&ProtocolError{Msg: "unexpected continuation request"})
		case a == message:
			return true, nil
		}
	}
	return false, nil
}

// expectsReply reports whether a command is in progress. If there is none and repeat is set, it first sends the
// commands again that have messages left.
func (c *Conn) expectsReply(repeat bool) bool {
	if c.current() != nil {
		return true
	}
	c.w.checkForSkip()
	return repeat && c.proceed()
}

// await reads responses until the server sends "+" for p. It returns false if the server has ended
// p instead.
func (c *Conn) await(p *pending) (bool, error) {
	for !p.done {
		switch a, err := c.step(); {
		case err != nil:
			return false, err
		case a == continued && (c.current() == p.cmd || isWrite(c.current())): // its reply may be delayed
			return true, nil
		case a == continued:
			return false, c.end(&ProtocolError{Msg: "unexpected continuation request"})
		case a == message:
			return false, c.end(errors.New("conn: a command with a literal cannot follow a FETCH in one write"))
		}
	}
	return false, nil
}

// isWrite reports whether a command, which may be nil, adds messages or changes their flags.
func isWrite(cmd Command) bool {
	switch cmd.(type) {
	case *Append, *Copy, *Store:
		return true
	}
	return false
}

// readAcknowledgements reads the replies that have arrived before a write failed with err. Otherwise the
// outcome of the earlier commands of the operation would be unknown.
func (c *Conn) readAcknowledgements(err error) {
	if len(c.pending) < 2 || !isWrite(c.pending[1].cmd) {
		return
	}
	c.writeErr = err
	c.socket.awaitNext(awaitArrived)
	_ = c.wait() // the connection ends in any case
}

// lackedMessages reports whether p was sent behind a Select that has failed, or has found no messages. A
// refusal of p then says nothing about the server's health.
func (c *Conn) lackedMessages(p *pending) bool {
	switch p.cmd.(type) {
	case *Messages, *Search:
	default:
		return false
	}
	return slices.ContainsFunc(c.pending, func(earlier *pending) bool {
		s, ok := earlier.cmd.(*Select)
		return ok && earlier.done && (s.Err != nil || s.Exists == 0)
	})
}

// RoundTrip returns the shortest time in which the server has answered commands. It is 0 before the
// first answer.
func (c *Conn) RoundTrip() time.Duration { return c.roundTrip }
