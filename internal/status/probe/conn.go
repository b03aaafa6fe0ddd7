package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap"
	"github.com/emersion/go-imap/client"
	"github.com/emersion/go-imap/commands"
	"github.com/emersion/go-imap/responses"
	"github.com/emersion/go-sasl"
)

// A conn is one login on one node, used by one goroutine at a time.
type conn struct {
	node    Node
	timeout time.Duration // time limit of each answer
	poll    time.Duration
	wire    *socket
	client  *client.Client
	view    *view
	idles   bool   // the server has IDLE
	box     string // the selected mailbox
}

// A socket records the first error of a connection. It returns only io.EOF to the IMAP client of
// go-imap, because the client would print any other error.
type socket struct {
	net.Conn
	mu    sync.Mutex
	cause error
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if err == nil {
		return n, nil
	}
	s.note(err)
	return n, io.EOF
}

// note records the first cause. It leaves out port numbers, which differ each time, so that equal
// causes have equal texts.
func (s *socket) note(err error) {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cause = cmp.Or(s.cause, err)
}

// cut closes the connection, and records the cause instead of the error that the client then gets.
func (s *socket) cut(cause error) {
	s.note(cause)
	s.Close()
}

func (s *socket) why() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cause
}

// dial connects and logs in. The caller closes the conn.
func dial(ctx context.Context, o *Options, n Node) (_ *conn, err error) {
	c := &conn{node: n, timeout: o.Timeout, poll: o.Poll, view: newView()}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", n.Name, err)
		}
	}()
	ctx, cancel := context.WithTimeoutCause(ctx, o.Timeout, noAnswer(o.Timeout))
	defer cancel()
	var d net.Dialer
	raw, err := d.DialContext(ctx, "tcp", n.Addr)
	if err != nil {
		return nil, err
	}
	c.wire = &socket{Conn: raw}
	// The client's methods have no context, so the end of ctx closes the connection.
	defer context.AfterFunc(ctx, func() { c.wire.cut(context.Cause(ctx)) })()
	if err := c.open(ctx, o); err != nil {
		if lost := c.wire.why(); lost != nil && !errors.Is(lost, io.EOF) && !errors.Is(lost, net.ErrClosed) {
			err = lost // go-imap's own error says less
		}
		c.close()
		return nil, err
	}
	return c, nil
}

// open begins TLS, if the node needs it, and logs in.
func (c *conn) open(ctx context.Context, o *Options) (err error) {
	conf := cmp.Or(o.TLS, new(tls.Config)).Clone()
	if conf.ServerName == "" {
		conf.ServerName, _, _ = net.SplitHostPort(c.node.Addr)
	}
	var stream net.Conn = c.wire
	if c.node.Security == ImplicitTLS {
		t := tls.Client(c.wire, conf)
		if err := t.HandshakeContext(ctx); err != nil {
			return fmt.Errorf("TLS: %w", tlsFault(err))
		}
		stream = t
	}
	stream, err = checkGreeting(stream)
	if err != nil {
		return err
	}
	cl, err := client.New(stream)
	if err != nil {
		return fmt.Errorf("no greeting: %w", err)
	}
	cl.ErrorLog = log.New(io.Discard, "", 0)
	c.client = cl
	if c.node.Security == StartTLS {
		if err := c.startTLS(conf); err != nil {
			return err
		}
	}
	if err := c.login(o.User, o.Password); err != nil {
		return fmt.Errorf("login of %s: %w", o.User, err)
	}
	c.idles, err = cl.Support("IDLE")
	return err
}

// startTLS begins TLS. If the server does not offer STARTTLS, startTLS returns an error, unless the
// server is on this machine.
func (c *conn) startTLS(conf *tls.Config) error {
	ok, err := c.client.SupportStartTLS()
	if err != nil {
		return err
	}
	if ok {
		if err := c.client.StartTLS(conf); err != nil {
			return fmt.Errorf("STARTTLS: %w", tlsFault(err))
		}
		return nil
	}
	if peer, ok := c.wire.RemoteAddr().(*net.TCPAddr); ok && peer.IP.IsLoopback() {
		return nil
	}
	return &mismatch{errors.New("the server does not offer STARTTLS; with plain:// the password would be sent in clear text")}
}

// tlsFault returns a mismatch if the server's certificate is not trusted, or if the server does not
// speak TLS. It returns any other error unchanged, for example that of a lost connection.
func tlsFault(err error) error {
	_, disbelieved := errors.AsType[*tls.CertificateVerificationError](err)
	_, other := errors.AsType[tls.RecordHeaderError](err)
	if disbelieved || other {
		return &mismatch{err}
	}
	return err
}

func (c *conn) login(user, password string) error {
	plain, err := c.client.SupportAuth(sasl.Plain)
	switch {
	case err != nil:
		return err
	case plain:
		initial := base64.StdEncoding.EncodeToString([]byte("\x00" + user + "\x00" + password)) // RFC 4616
		err = c.run(&commands.Authenticate{Mechanism: sasl.Plain}, newLiteral(initial+"\r\n"))
	case !ascii(user) || !ascii(password):
		return &mismatch{errors.New("the server has no AUTHENTICATE PLAIN, and LOGIN takes ASCII only")}
	default:
		disabled, supportErr := c.client.Support("LOGINDISABLED")
		if supportErr != nil {
			return supportErr
		}
		if disabled {
			return &mismatch{errors.New("the server does not accept passwords on this connection (LOGINDISABLED)")}
		}
		err = c.run(&commands.Login{Username: user, Password: password}, nil)
	}
	if err == nil {
		c.client.SetState(imap.AuthenticatedState, nil)
		_, err = c.client.Capability() // the login may change the capabilities
	}
	return err
}

func ascii(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}

// close ends the connection immediately, and waits for the client's reader.
func (c *conn) close() {
	c.wire.Close()
	if c.client != nil {
		<-c.client.LoggedOut()
	}
}

// do runs one command within the time limit. After any error except a refusal, the connection is
// lost.
func (c *conn) do(cmd imap.Commander, h responses.Handler) error {
	return c.guard(func() error { return c.execute(cmd, h) })
}

// execute runs one command, however long it takes.
func (c *conn) execute(cmd imap.Commander, h responses.Handler) error {
	if err := c.run(cmd, h); err != nil {
		return fmt.Errorf("%s: %w", c.node.Name, err)
	}
	return nil
}

// run does the same as execute, but its errors do not name the node.
func (c *conn) run(cmd imap.Commander, h responses.Handler) error {
	status, err := c.client.Execute(cmd, tee{c.view, h})
	if err != nil {
		return c.lost(err)
	}
	if err := status.Err(); err != nil {
		return &refusal{cmd.Command().Name, err.Error(), status.Code == "UNAVAILABLE"}
	}
	return nil
}

// guard runs f, which waits for the server. If f takes too long, guard closes the connection.
func (c *conn) guard(f func() error) error {
	t := time.AfterFunc(c.timeout, func() { c.wire.cut(noAnswer(c.timeout)) })
	defer t.Stop()
	return f()
}

func noAnswer(after time.Duration) error { return fmt.Errorf("no answer in %v", after) }

// lost returns the error of a connection that has ended.
func (c *conn) lost(err error) error {
	if text := c.view.farewell(); text != "" {
		return fmt.Errorf("the server ended the connection: %q", text)
	}
	if c.client.State() == imap.LogoutState { // BYE arrived between two commands
		return errors.New("the server ended the connection")
	}
	if cause := c.wire.why(); cause != nil && !errors.Is(cause, io.EOF) {
		err = cause
	}
	return fmt.Errorf("connection lost: %w", err)
}

// A refusal is a command's NO or BAD. The connection stays usable.
type refusal struct {
	command, text string
	temporary     bool // the refusal is temporary (UNAVAILABLE, RFC 5530)
}

func (r *refusal) Error() string { return fmt.Sprintf("%s refused: %q", r.command, r.text) }

func refused(err error) bool {
	_, ok := errors.AsType[*refusal](err)
	return ok
}

// A mismatch is a conflict between the server and the options.
type mismatch struct{ error }

func (m *mismatch) Unwrap() error { return m.error }

// lasting reports whether another attempt would fail in the same way.
func lasting(err error) bool {
	if r, ok := errors.AsType[*refusal](err); ok {
		return !r.temporary
	}
	_, ok := errors.AsType[*mismatch](err)
	return ok
}
