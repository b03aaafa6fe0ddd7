package lmtp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/mailbox"
)

// A Route leads to the LMTP server of a user whose mail another server keeps.
type Route struct {
	Address string      // host:port
	User    string      // the user's name there, if it is another one
	TLS     *tls.Config // used if the server offers STARTTLS; nil: no encryption
	// These may be nil. Lost is closed when the connection must end at once, Failed is called if the server
	// cannot be reached, and Done after the delivery.
	Lost   <-chan struct{}
	Failed func()
	Done   func()
}

func (r *Route) done() {
	if r.Done != nil {
		r.Done()
	}
}

// forwarded returns the recipient's address for another server, which may have no default domain.
func (r recipient) forwarded() string {
	if name, domain, ok := strings.Cut(r.route.User, "@"); name != "" {
		if r.detail != "" {
			local := r.address
			if i := strings.LastIndexByte(local, '@'); i >= 0 {
				local = strings.TrimSuffix(local[:i], `"`)
			}
			name += local[max(len(local)-len(r.detail)-1, 0):] // with the separator that the sender has used
		}
		if ok {
			name += "@" + domain
		}
		return path(name)
	}
	if !strings.Contains(r.address, "@") {
		return path(r.user.Name)
	}
	return path(r.address)
}

// A hop is a connection to the LMTP server of some recipients of one message.
type hop struct {
	address string
	client  *smtp.Client
	ended   chan struct{} // closed by close
	routes  []*Route
	to      map[string]bool // recipients that the server has accepted, in the form in which it got them
}

// hops are the connections for one message, by address.
type hops map[string]*hop

// add asks the recipient's server whether it accepts the recipient. The server's own refusal is the
// error.
func (h hops) add(ctx context.Context, s *Server, t trace, r recipient) error {
	next := h[r.route.Address]
	if next == nil {
		var err error
		if next, err = s.dial(ctx, r.route, t); err != nil {
			if r.route.Failed != nil {
				r.route.Failed()
			}
			r.route.done()
			return forwardError(r.route.Address, err)
		}
		h[r.route.Address] = next
	}
	next.routes = append(next.routes, r.route)
	if lost := r.route.Lost; lost != nil {
		go func() {
			select {
			case <-lost:
				next.client.Close()
			case <-next.ended:
			}
		}()
	}
	to := r.forwarded()
	if next.to[to] {
		return nil
	}
	if err := next.client.Rcpt(to, nil); err != nil {
		return forwardError(r.route.Address, err)
	}
	next.to[to] = true
	return nil
}

// dial connects to an LMTP server and begins the transaction of t there.
func (s *Server) dial(ctx context.Context, r *Route, t trace) (*hop, error) {
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	client, err := s.greet(ctx, r, nil)
	if err == nil && r.TLS != nil {
		if ok, _ := client.Extension("STARTTLS"); ok {
			client.Close()
			client, err = s.greet(ctx, r, r.TLS)
		}
	}
	if err != nil {
		return nil, err
	}
	client.CommandTimeout, client.SubmissionTimeout = s.o.Timeout, s.o.Timeout
	from := t.from
	if from != "" {
		from = path(from)
	}
	if err := client.Mail(from, &smtp.MailOptions{UTF8: t.utf8}); err != nil {
		client.Close()
		return nil, err
	}
	return &hop{address: r.Address, client: client, ended: make(chan struct{}), to: map[string]bool{}}, nil
}

// greet connects to a server. With config, it begins TLS.
func (s *Server) greet(ctx context.Context, r *Route, config *tls.Config) (client *smtp.Client, err error) {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", r.Address)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	nc = timed{nc, s.o.Timeout}
	if config == nil {
		client = smtp.NewClientLMTP(nc)
	} else if client, err = lmtpOverTLS(ctx, nc, config, r.Address); err != nil {
		nc.Close()
		return nil, err
	}
	if err := client.Hello(s.o.Hostname); err != nil {
		client.Close()
		return nil, err
	}
	return client, nil
}

// A timed connection limits the time of each write: go-smtp sets no deadline while it sends a message.
type timed struct {
	net.Conn
	limit time.Duration
}

func (c timed) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.limit)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// lmtpOverTLS sends STARTTLS, which go-smtp does for SMTP only.
func lmtpOverTLS(ctx context.Context, nc net.Conn, config *tls.Config, address string) (*smtp.Client, error) {
	for _, command := range []string{"", "LHLO localhost\r\n", "STARTTLS\r\n"} {
		if _, err := io.WriteString(nc, command); err != nil {
			return nil, err
		}
		if line, err := readReply(nc); err != nil || !strings.HasPrefix(line, "2") {
			return nil, errors.Join(fmt.Errorf("the server answers %q", line), err)
		}
	}
	config = config.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address)
	}
	tc := tls.Client(nc, config)
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return smtp.NewClientLMTP(&greeted{Conn: tc}), nil
}

// readReply reads a reply byte by byte, so that nothing after it is lost. It returns the last line.
func readReply(r io.Reader) (string, error) {
	var line []byte
	for b := make([]byte, 1); len(line) < 1000; {
		if _, err := io.ReadFull(r, b); err != nil {
			return string(line), err
		}
		if b[0] != '\n' {
			line = append(line, b[0])
			continue
		}
		if len(line) < 4 || line[3] != '-' {
			return strings.TrimSpace(string(line)), nil
		}
		line = line[:0]
	}
	return string(line), errors.New("the reply is too long")
}

// A greeted connection gives a new client the greeting that it expects, which no server repeats after
// STARTTLS.
type greeted struct {
	net.Conn
	greeting sync.Once
}

func (g *greeted) Read(b []byte) (n int, err error) {
	g.greeting.Do(func() { n = copy(b, "220 \r\n") })
	if n > 0 {
		return n, nil
	}
	return g.Conn.Read(b)
}

// deliver sends a message to all servers at the same time. It returns the error for each recipient, by
// the address as the sender wrote it.
func (h hops) deliver(s *Server, m mail, recipients []recipient) map[string]error {
	type result struct {
		hop  *hop
		errs map[string]error
	}
	results := make(chan result, len(h))
	for _, next := range h {
		go func() { results <- result{next, next.send(m)} }()
	}
	out := make(map[string]error)
	for range h {
		r := <-results
		for _, to := range recipients {
			if to.route == nil || to.route.Address != r.hop.address {
				continue
			}
			err := r.errs[to.forwarded()]
			if out[to.address] = err; err == nil {
				s.o.Log.Info().Str("id", m.trace.id).Str("to", to.address).Str("server", r.hop.address).Int64("size", m.spool.size).Str("from", m.trace.from).
					Str("message_id", m.sentAs.messageID).Str("queue_id", m.sentAs.queueID).Msg("mail passed on")
			}
		}
	}
	return out
}

// send sends a message, and returns the errors by recipient.
func (h *hop) send(m mail) map[string]error {
	errs := make(map[string]error)
	all := func(err error) map[string]error {
		for to := range h.to {
			errs[to] = forwardError(h.address, err)
		}
		return errs
	}
	w, err := h.client.Data()
	if err != nil {
		return all(err)
	}
	if _, err := io.Copy(w, io.MultiReader(strings.NewReader(m.trace.received("")), m.spool.reader())); err != nil {
		h.client.Close() // QUIT would first end the message, so that a part of it is delivered
		return all(err)
	}
	done, err := w.CloseWithLMTPResponse()
	refused, _ := errors.AsType[smtp.LMTPDataError](err)
	for to := range h.to {
		if done[to] != nil {
			continue
		}
		cause := err
		if refused[to] != nil {
			cause = refused[to]
		}
		errs[to] = forwardError(h.address, cause)
	}
	return errs
}

// close ends the connections.
func (h hops) close() {
	for _, next := range h {
		next.client.CommandTimeout = time.Second
		next.client.Quit()
		next.client.Close()
		close(next.ended)
		for _, r := range next.routes {
			r.done()
		}
	}
}

// forwardError returns the reply of the recipient's server, or an error that lets the sender try again.
func forwardError(address string, err error) error {
	if refusal, ok := errors.AsType[*smtp.SMTPError](err); ok {
		return refusal
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "pass mail on to " + address, Err: err}
}
