package passthrough

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/network/fence"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// A Target is the server of one user, and the login there.
type Target struct {
	Login    auth.Login
	Upstream string // the name of the user's backend; empty for a local user
	Name     string // the user's name on the server, if a lookup has named another one
	// Local, if not nil, serves the user in place of a server. Only Login is set then.
	Local   *LocalService
	Address string // host:port; with Dial, any name of the server
	// Dial, if not nil, connects to the server, and returns the host that its certificate must name.
	Dial func(context.Context) (nc net.Conn, host string, err error)
	TLS  *tls.Config // nil: no encryption
	// Implicit means TLS from the first byte. Otherwise the connection begins with STARTTLS.
	Implicit bool
	// SendProxy means that the server expects a PROXY header with the client's address.
	SendProxy bool
	// Mechanism and Initial are a SASL mechanism and its first message, which contains all credentials.
	Mechanism string
	Initial   []byte
	// Sender, if not empty, is the only address from which a submission may send. The login at the
	// server is then another account's, so the server would allow that account's addresses too.
	Sender string
	// HidesLogin is set by a client's login if the server has not offered any. That may work all the same.
	HidesLogin bool

	// The remaining fields may be nil.

	// Verify checks the credentials, for a server that does not. Nil: they are verified already.
	Verify func(context.Context) error
	// Held is called before each write to the server. Its error ends the connection.
	Held func() error
	// Notice announces the planned end of the session. Lost is closed when it must end at once.
	Notice *ending.Notice
	Lost   <-chan struct{}
	// Greeted gets the result of connecting and of reading the server's features, unless this node has
	// ended the attempt.
	Greeted func(error)
	// SentQuit is called when the client sends POP3's QUIT, which changes the mailbox. ended is called
	// before Done. QUIT is abandoned if the session ends before the server has closed the connection.
	// waitingSince returns the time since which the session has been waiting for data of the server.
	SentQuit func(waitingSince func() time.Time) (ended func(abandoned bool))
	// Done is called at the end of a session.
	Done func()
}

func (t *Target) done() {
	if t.Done != nil {
		t.Done()
	}
}

func (t *Target) dial(ctx context.Context) (nc net.Conn, host string, err error) {
	if t.Dial != nil {
		return t.Dial(ctx)
	}
	host, _, _ = net.SplitHostPort(t.Address) // DialContext reports a malformed address
	nc, err = new(net.Dialer).DialContext(ctx, "tcp", t.Address)
	return nc, host, err
}

// A server is a connection to a Target, or else the session of its LocalService.
type server struct {
	*Target
	local LocalSession // if it is set, no field below is

	*lineConn
	socket   net.Conn // below TLS
	host     string   // in the certificate
	hostname string   // of this node
	features []string
	// described means that the server has accepted XCLIENT. It then has the features for the client.
	described bool
	client    *client // nil if the connection only asks for the features
	trace     tracing.Slot

	isDovecot       bool // by its greeting
	sentCredentials bool
}

// close does nothing if s is nil.
func (s *server) close() {
	if s != nil && s.local == nil {
		s.socket.Close()
	}
}

// needsStartTLS reports whether the connection must begin TLS by a command.
func (s *server) needsStartTLS() bool { return s.TLS != nil && !s.Implicit }

func (s *server) startTLS() error {
	if s.r.Buffered() > 0 {
		return errors.New("the server has sent data before TLS began")
	}
	config := s.TLS.Clone()
	config.ServerName = cmp.Or(config.ServerName, s.host)
	tc := tls.Client(s.socket, config)
	s.lineConn = newLineConn(tc)
	s.observer = s
	return tc.Handshake()
}

// A loginFunc logs in on a connection whose features are known.
type loginFunc func(context.Context, *server) error

// connect connects to t for a client, which may be nil, learns the features, and calls logIn. After
// an error, no connection is open.
func (srv *Server) connect(ctx context.Context, service Service, t *Target, c *client, logIn loginFunc) (*server, error) {
	ctx, cancel := context.WithTimeout(ctx, srv.o.DialTimeout)
	defer cancel()
	go func() {
		select {
		case <-t.Lost:
			cancel()
		case <-ctx.Done():
		}
	}()
	nc, host, err := t.dial(ctx)
	if err != nil {
		t.greeted(ctx, err)
		return nil, err
	}
	nc = fence.Conn(nc, t.Held)
	s := &server{lineConn: newLineConn(nc), Target: t, socket: nc, host: host, hostname: srv.o.Hostname, client: c}
	s.observer = s
	s.tap().Connected()
	var remote netip.Addr
	if c != nil {
		remote = c.remote
	}
	stopClosing := context.AfterFunc(ctx, s.close)
	err = s.open(service, remote)
	t.greeted(ctx, cmp.Or(ctx.Err(), err)) // after a timeout, err only says that the socket is closed
	if err == nil {
		srv.features[service].learn(t.Address, s.features)
		err = logIn(ctx, s)
	}
	closed := !stopClosing()
	if closed {
		err = ctx.Err()
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// greeted calls t.Greeted, unless the attempt was cancelled or the right to use the server is lost.
func (t *Target) greeted(ctx context.Context, err error) {
	if t.Greeted != nil && ctx.Err() != context.Canceled && t.leaseErr() == nil {
		t.Greeted(err)
	}
}

// leaseErr returns an error if this node must no longer use the server for this user.
func (t *Target) leaseErr() error {
	if t.Held == nil {
		return nil
	}
	return t.Held()
}

// open prepares a new connection for the login of a client at remote, and sets s.features.
func (s *server) open(service Service, remote netip.Addr) (err error) {
	if err := s.prepare(remote); err != nil {
		return err
	}
	s.features, err = protocols[service].open(s)
	return err
}

// prepare does what a server needs before it greets.
func (s *server) prepare(remote netip.Addr) error {
	if s.SendProxy {
		if err := clientconn.WriteProxyHeader(s.socket, remote); err != nil {
			return err
		}
	}
	if s.TLS != nil && s.Implicit {
		return s.startTLS()
	}
	return nil
}

// logInTo logs in to t, and returns the server's response.
func (c *client) logInTo(ctx context.Context, t *Target) (s *server, r response, err error) {
	if t.Local != nil {
		return c.openLocal(ctx, t)
	}
	s, err = c.srv.connect(ctx, c.o.Service, t, c, func(ctx context.Context, s *server) (err error) {
		t.HidesLogin = !offersLogin(c.o.Service, s.features)
		r, err = protocols[c.o.Service].login(ctx, s, c)
		if err == nil && !r.ok {
			return s.explainDistrust(c.o.Service, refusedError{s.explainOAuth(c.o.Service, r)})
		}
		return err
	})
	if _, refused := errors.AsType[refusedError](err); err != nil && !refused {
		c.tap().Event("cannot log in to " + t.Address + ": " + err.Error())
	}
	return s, r, err
}

// credentials returns the content of t.Initial.
func (t *Target) credentials() (c auth.Credentials) {
	parser, ok := auth.NewSASLServer(t.Mechanism, func(parsed auth.Credentials) error {
		c = parsed
		return nil
	})
	if ok {
		parser.Next(t.Initial) // c stays empty if the message is malformed
	}
	return c
}

// isOwnPassword reports whether a name and a password suffice to express the credentials.
func isOwnPassword(c auth.Credentials) bool {
	return c.Password != "" && (c.Identity == "" || c.Identity == c.User)
}

// saslFor returns a mechanism that a server offers for the credentials of t, and the client's messages
// in base64. If there is none, it returns the mechanism of t, since not all servers name theirs.
func (t *Target) saslFor(offered []string) (mechanism string, messages []string) {
	b64 := func(s string) string { return encode([]byte(s)) }
	c := t.credentials()
	switch {
	case has(offered, t.Mechanism): // needs no conversion
	case has(offered, "LOGIN") && isOwnPassword(c):
		return "LOGIN", []string{b64(c.User), b64(c.Password)}
	case has(offered, auth.XOAuth2) && c.Token != "":
		return auth.XOAuth2, []string{b64("user=" + c.User + "\x01auth=Bearer " + c.Token + "\x01\x01")}
	case has(offered, auth.OAuthBearer) && c.Token != "":
		name := strings.NewReplacer("=", "=3D", ",", "=2C").Replace(c.User) // RFC 5801 §4
		return auth.OAuthBearer, []string{b64("n,a=" + name + ",\x01auth=Bearer " + c.Token + "\x01\x01")}
	}
	return t.Mechanism, []string{encode(t.Initial)}
}

// exchange sends a command that logs in, and answers the server's challenges with the messages. A server
// that refuses a token sends one more challenge, whose answer has no content (RFC 7628 §3.2.3).
func (s *server) exchange(command string, messages []string, emptyAnswer string, read func(*lineConn) (response, error)) (response, error) {
	var answers [][]string
	for _, m := range messages {
		answers = append(answers, []string{m})
	}
	return s.exchangeLines([]string{command}, answers, emptyAnswer, read)
}

// exchangeLines is exchange for a command and messages with literals.
func (s *server) exchangeLines(command []string, messages [][]string, emptyAnswer string, read func(*lineConn) (response, error)) (response, error) {
	r, err := s.doLines(command, read)
	for i, m := range append(messages, []string{emptyAnswer}) {
		if err == nil && r.challenge {
			s.sentCredentials = i >= len(messages)-1
			r, err = s.doLines(m, read)
		}
	}
	if err == nil && r.challenge {
		err = errors.New("the server does not end the login")
	}
	return r, err
}
