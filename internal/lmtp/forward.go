package lmtp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/mailbox"
)

// A Route leads to the LMTP server of a user whose mail another server keeps. All fields but
// Address may be zero.
type Route struct {
	Address string      // host:port; with Dial, any name of the server
	User    string      // the user's name there, if it is another one
	TLS     *tls.Config // used if the server offers STARTTLS; nil: no encryption
	// DeferRefusal makes a refusal of the recipient temporary, since a later attempt may reach a
	// better server. A reply that shows that the server knows the user is passed on. Result may still set it.
	DeferRefusal bool
	// Admit is called before the server gets RCPT, and again before DATA. Its error defers the mail, and
	// does not count as a failure of the server.
	Admit func(beforeData bool) error
	// Dial connects to the server, and returns the host that its certificate must name.
	Dial func(context.Context) (nc net.Conn, host string, err error)
	// Held is called before each write to the server. Its error ends the connection.
	Held func() error
	// Notice announces the planned end of the connection.
	Notice *ending.Notice
	// Lost is closed when the connection must end at once. Failed is called if the server cannot be
	// reached, and Done when the connection has ended.
	Lost   <-chan struct{}
	Failed func()
	Done   func()

	// These hooks show how the server behaves. They are not called if this node has ended the
	// connection. Recipients with the same Address share one connection: only the route of the first
	// gets Greeted, and only one Result reports that the connection broke.

	// Greeted gets the result of connecting and of LHLO.
	Greeted func(error)
	// Began is called when the recipient has a connection to the server.
	Began func()
	// Waiting is called when the server's next reply is for this recipient, and done when that wait has
	// ended in any way.
	Waiting func() (done func())
	// Sent is called when the server has got the whole message, and ended when it has replied or closed
	// the connection, or when this node stops waiting. The server may still store an abandoned message.
	Sent func() (ended func(abandoned bool))
	// Accepted is called when the server has accepted the recipient, before the message is sent.
	Accepted func()
	// Result gets nil for a delivery, an *lmtpreply.Refusal for a refusal, or the connection's error.
	Result func(error)

	// Owner is the user and the account that get the mail.
	Owner mailbox.User
	// Delivered is called when the server has accepted the message, before the sender gets the reply.
	// size is in bytes. summarize reads the message once for all recipients, and is valid during the call.
	Delivered func(size int64, summarize func() (message.Summary, error))
	// Flush, if set, follows Delivered for all recipients. It returns when their events are stored, or ctx ends.
	Flush func(ctx context.Context)
}

func (r *Route) dial(ctx context.Context) (nc net.Conn, host string, err error) {
	if r.Dial != nil {
		return r.Dial(ctx)
	}
	host, _, _ = net.SplitHostPort(r.Address)
	nc, err = new(net.Dialer).DialContext(ctx, "tcp", r.Address)
	return nc, host, err
}

func (r *Route) admit(beforeData bool) error {
	if r.Admit == nil {
		return nil
	}
	if err := r.Admit(beforeData); err != nil {
		return fmt.Errorf("%w: %w", lmtpreply.ErrDeferred, err)
	}
	return nil
}

// release lets the user move to another server. r is nil for a local user.
func (r *Route) release() {
	if r != nil && r.Done != nil {
		r.Done()
	}
}

func (r *Route) waiting() (done func()) {
	if r.Waiting == nil {
		return func() {}
	}
	return r.Waiting()
}

func (r *Route) sent() (ended func(abandoned bool)) {
	if r.Sent == nil {
		return func(bool) {}
	}
	return r.Sent()
}

func (r *Route) accept() {
	if r.Accepted != nil {
		r.Accepted()
	}
}

// hops are the connections for one message, by address.
type hops map[string]*hop

// admit returns the reason why a recipient may not be offered to its server now, or nil.
func (h hops) admit(r *Route) error {
	err := r.admit(false)
	next := h[r.Address]
	// The mail occupies its connection anyway, and only its delivery can show that the server works.
	if next != nil && len(next.accepted) > 0 && errors.Is(err, lmtpreply.ErrSlowServer) {
		return nil
	}
	return err
}

// add asks the recipient's server whether it accepts the recipient. The server's own refusal is the
// error.
func (h hops) add(ctx context.Context, s *Server, t trace, r recipient) error {
	if err := h.admit(r.route); err != nil {
		r.route.release()
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "pass mail on to " + r.route.Address, Err: err}
	}
	next, known := h[r.route.Address]
	if !known {
		next = newHop(ctx, r.route.Address, s.o.Timeout)
		next.client = r.client
		h[r.route.Address] = next
	}
	next.keep(r.route, r.User.Name)
	if !known {
		if err := next.begin(s, r.route, t); err != nil {
			next.tap().Closed(err.Error())
			next.end(err)
		}
	}
	if next.ctx.Err() == nil && r.route.Began != nil {
		r.route.Began()
	}
	to := r.forwarded()
	if next.ctx.Err() == nil && slices.Contains(next.to, to) {
		r.route.accept()
		return nil
	}
	command := "RCPT TO:<" + to + ">"
	for _, parameter := range r.original.parameters {
		command += " " + parameter
	}
	answered := r.route.waiting()
	err := next.offer(command)
	answered()
	if err != nil {
		next.report(r.route, err)
		if r.route.DeferRefusal && !lmtpreply.Classify(err).KnowsUser() {
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "pass mail on", Text: "the server refuses all recipients: " + err.Error()}
		}
		return next.forSender(err)
	}
	next.to = append(next.to, to)
	next.accepted = append(next.accepted, r.route)
	r.route.accept()
	return nil
}

// deliver sends a message to all servers at the same time. It returns the error for each recipient, by
// the address as the sender wrote it.
func (h hops) deliver(s *Server, m mail, recipients []recipient) map[string]error {
	out := make(map[string]error)
	var mu sync.Mutex // guards out
	var sending sync.WaitGroup
	var finished atomic.Int64
	for address, next := range h {
		sending.Go(func() {
			errs := next.send(m)
			if finished.Add(1) < int64(len(h)) {
				defer next.close() // its users must be free to move, even if another server hangs
			}
			mu.Lock()
			defer mu.Unlock()
			for _, to := range recipients {
				if to.route == nil || to.route.Address != address {
					continue
				}
				err := errs[to.forwarded()]
				out[to.address] = err
				next.report(to.route, err)
				if err == nil {
					s.frontend.Stages().DeliveredAt(address, s.bareName(to.address))
					s.o.Log.Info().Str("id", m.trace.id).Str("to", to.address).Str("server", address).
						Int64("size", m.spool.Size()).Str("from", m.trace.from).
						Str("message_id", m.sentAs.messageID).Str("queue_id", m.sentAs.queueID).Msg("mail passed on")
				}
			}
		})
	}
	sending.Wait()
	reportDeliveries(m.spool, recipients, out)
	return out
}

// flushWait is how long the reply to a message waits until its events are stored.
const flushWait = time.Second

// reportDeliveries calls Route.Delivered and Route.Flush for the recipients without an error.
func reportDeliveries(text *spooled, recipients []recipient, errs map[string]error) {
	var summarize func() (message.Summary, error)
	var flushes []func(context.Context)
	for _, to := range recipients {
		if to.route == nil || to.route.Delivered == nil || errs[to.address] != nil {
			continue
		}
		if summarize == nil {
			summarize = sync.OnceValues(text.summarize)
		}
		to.route.Delivered(text.Size(), summarize)
		if to.route.Flush != nil {
			flushes = append(flushes, to.route.Flush)
		}
	}
	if len(flushes) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushWait) // the message is delivered, even if its sender has left
	defer cancel()
	for _, flush := range flushes {
		flush(ctx)
	}
}

// close ends the connections.
func (h hops) close() {
	for _, next := range h {
		next.close()
	}
}
