package lmtp

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/format/smtpclient"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/internal/network/fence"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// A hop is a connection to the LMTP server of some recipients of one message.
type hop struct {
	address  string
	timeout  time.Duration   // for each write and each reply
	ctx      context.Context // ends when the connection cannot be used any more; its cause says why
	end      context.CancelCauseFunc
	routes   []*Route
	holding  sync.WaitGroup // routes that are not done
	to       []string       // recipients that the server has accepted, in the form in which it got them
	accepted []*Route       // their routes
	envelope []string       // the commands MAIL and RCPT so far

	// reportEnd is set from the greeting until a Route.Result has got the end of the connection.
	reportEnd bool
	// syntaxErrors counts the replies 500 and 501 since the last NOOP.
	syntaxErrors int

	client *conn // whose mail is passed on; may be nil
	slot   tracing.Slot
	work   ending.Work

	socketMu sync.Mutex
	socket   net.Conn // below conn; nil before the dial and after closeSocket

	conn net.Conn
	text *smtpclient.Conn // on conn
}

// viaWord begins the second argument of LHLO between nodes: the IDs of the Servers that the mail
// has passed.
const viaWord = " via="

var (
	errLost       = errors.New("the node must not use this server any more")
	errLoop error = reply(451, 4, 4, 6, "routing loop: the user's LMTP server passes the mail back to this node")
)

func newHop(ctx context.Context, address string, timeout time.Duration) *hop {
	h := &hop{address: address, timeout: timeout}
	h.ctx, h.end = context.WithCancelCause(ctx)
	h.work.Set(ending.Running)
	return h
}

// keep ends the hop when r is lost, and releases r as soon as the hop has ended. It does not wait
// for the sender, which may be silent for minutes.
func (h *hop) keep(r *Route, user string) {
	h.routes = append(h.routes, r)
	stopFollowing := r.Notice.Follow(hopSession{h, user})
	h.holding.Go(func() {
		select {
		case <-r.Lost:
			h.end(r.lostReason())
		case <-h.ctx.Done():
		}
		h.closeSocket() // before the user can get another server
		stopFollowing()
		h.work.End()
		r.release()
	})
}

// closeSocket returns when the connection is closed. Any goroutine may call it.
func (h *hop) closeSocket() {
	h.socketMu.Lock()
	defer h.socketMu.Unlock()
	if h.socket != nil {
		h.socket.Close()
		h.socket = nil
	}
}

// A hopSession is a hop in the planned end of one of its recipients.
type hopSession struct {
	hop  *hop
	user string
}

func (s hopSession) Work() *ending.Work { return &s.hop.work }
func (s hopSession) User() string       { return s.user }

// Leave spares a mail that the server may have got already: its reply can still arrive until Route.Lost.
func (s hopSession) Leave(why ending.Reason) {
	if s.hop.work.Activity()&ending.Writing == 0 {
		s.hop.end(fmt.Errorf("%w: %w", errLost, why))
	}
}

// Close only ends the wait for the hop. Route.Lost follows.
func (s hopSession) Close() error {
	s.hop.work.End()
	return nil
}

// lostReason returns errLost, with the reason if the route knows it.
func (r *Route) lostReason() error {
	if r.Held == nil {
		return errLost
	}
	if err := r.Held(); err != nil {
		return fmt.Errorf("%w: %w", errLost, err)
	}
	return errLost
}

// held returns an error unless the hop may write for all of its recipients.
func (h *hop) held() error {
	if err := h.routesHeld(); err != nil {
		return err
	}
	return context.Cause(h.ctx)
}

func (h *hop) routesHeld() error {
	for _, r := range h.routes {
		if r.Held != nil {
			if err := r.Held(); err != nil {
				return err
			}
		}
	}
	return nil
}

// begin connects to the server of r, and begins the transaction of t there.
func (h *hop) begin(s *Server, r *Route, t trace) error {
	if strings.Contains(t.via, s.id) {
		return errLoop
	}
	extensions, err := h.greet(s, r, t)
	if r.Greeted != nil && !h.endedHere() {
		r.Greeted(err)
	}
	if err != nil {
		if r.Failed != nil && !h.endedHere() {
			r.Failed()
		}
		// The server refuses this node, not the mail. So even 5xx must not reach the sender.
		return errors.New(err.Error())
	}
	h.reportEnd = true
	command := "MAIL FROM:<" + t.forwardedSender() + ">"
	if extensions["8BITMIME"] {
		command += " BODY=8BITMIME"
	}
	// Senders also ask for SMTPUTF8 if they do not need it. A server without it decides for itself.
	if t.utf8 && extensions["SMTPUTF8"] {
		command += " SMTPUTF8"
	}
	return h.offer(command)
}

// endedHere reports whether the hop has ended because the sender is gone, a route is lost, or the
// mail is deferred.
func (h *hop) endedHere() bool {
	cause := context.Cause(h.ctx)
	return errors.Is(cause, errLost) || errors.Is(cause, lmtpreply.ErrDeferred) || errors.Is(cause, context.Canceled) || h.routesHeld() != nil
}

// report passes the result for a recipient to its route.
func (h *hop) report(r *Route, err error) {
	if r.Result == nil || errors.Is(err, smtpclient.ErrLineBreak) {
		return
	}
	_, refused := errors.AsType[*smtp.SMTPError](err)
	if err != nil && (!refused || errors.Is(err, errLoop)) {
		if !h.reportEnd || h.endedHere() {
			return
		}
		h.reportEnd = false
	}
	r.Result(err)
}

// greet connects, begins TLS if r and the server have it, and returns the server's extensions.
func (h *hop) greet(s *Server, r *Route, t trace) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(h.ctx, h.timeout)
	defer cancel()
	nc, host, err := r.dial(ctx)
	if err != nil {
		return nil, err
	}
	h.socketMu.Lock()
	h.socket = nc
	h.socketMu.Unlock()
	context.AfterFunc(h.ctx, h.closeSocket)
	h.conn = fence.Conn(nc, h.held)
	h.tap().Connected()
	h.listen()
	greeting, err := h.reply(2)
	if err != nil {
		return nil, err
	}
	hello := "LHLO " + s.o.Hostname
	if strings.Contains(greeting, product) {
		hello += viaWord + t.via + s.id + ","
	}
	extensions, err := h.hello(hello)
	if err != nil || r.TLS == nil || !extensions["STARTTLS"] {
		return extensions, err
	}
	if _, err := h.do(2, "STARTTLS"); err != nil {
		return nil, err
	}
	config := r.TLS.Clone()
	config.ServerName = cmp.Or(config.ServerName, host)
	h.conn = tls.Client(h.conn, config)
	h.listen() // drops lines that came before TLS (RFC 3207 §4.2)
	return h.hello(hello)
}

func (h *hop) listen() { h.text = smtpclient.New(h.tapReplies(h.conn), h) }

func (h *hop) hello(command string) (map[string]bool, error) {
	text, err := h.do(2, command)
	return smtpclient.Extensions(text), err
}

func (h *hop) Write(p []byte) (int, error) {
	if err := context.Cause(h.ctx); err != nil {
		return 0, err
	}
	h.conn.SetDeadline(time.Now().Add(h.timeout))
	h.tap().Commands(p)
	return h.conn.Write(p)
}

// do sends a command, and returns the text of a reply whose code begins with the digit want.
func (h *hop) do(want int, command string) (string, error) {
	if err := h.writeCommand(command); err != nil {
		return "", err
	}
	return h.reply(want)
}

// maxSyntaxErrors is the number of invalid addresses after which the server gets a NOOP. Dovecot ends the
// connection after more than ten invalid commands in a row, which would look like its own failure.
const maxSyntaxErrors = 5

// offer is do for MAIL and RCPT.
func (h *hop) offer(command string) error {
	if h.syntaxErrors == maxSyntaxErrors {
		h.syntaxErrors = 0
		h.do(2, "NOOP") // if the hop ends, the next write returns the cause
	}
	if err := h.writeCommand(command); err != nil {
		return err
	}
	h.envelope = append(h.envelope, command)
	_, err := h.readReply(2, envelopeConnectionCodes)
	refusal, refused := errors.AsType[*smtp.SMTPError](err)
	if refused && (refusal.Code == 500 || refusal.Code == 501) {
		h.syntaxErrors++
	}
	return err
}

func (h *hop) writeCommand(command string) error {
	if err := context.Cause(h.ctx); err != nil { // there may never have been a connection
		return err
	}
	h.tap().Resume(tracing.Command, tracing.Response)
	err := h.text.Send(command)
	if err != nil && !errors.Is(err, smtpclient.ErrLineBreak) {
		h.end(err)
	}
	return err
}

// connectionCodes are the replies about the connection or about this node, not about a mail:
// closing, command unknown or out of order, and TLS or AUTH required (RFC 3207 §4).
var connectionCodes = []int{421, 500, 502, 503, 521, 530}

// envelopeConnectionCodes are the connectionCodes for MAIL and RCPT. Every server knows these commands,
// so 500 refuses their arguments. Dovecot sends it for an address that is not UTF-8.
var envelopeConnectionCodes = []int{421, 502, 503, 521, 530}

// reply reads a reply. A refusal is an *lmtpreply.Refusal. Any other error ends the hop.
func (h *hop) reply(want int) (string, error) {
	return h.readReply(want, connectionCodes)
}

// readReply is reply with the codes that end the hop.
func (h *hop) readReply(want int, fatalCodes []int) (string, error) {
	h.conn.SetDeadline(time.Now().Add(h.timeout))
	text, err := h.text.Reply(want)
	if err == nil {
		return text, nil
	}
	reply, isReply := errors.AsType[*textproto.Error](err)
	refused := isReply && 400 <= reply.Code && reply.Code <= 599
	if !refused || slices.Contains(fatalCodes, reply.Code) {
		h.tap().Closed(err.Error())
		h.end(err)
		return "", context.Cause(h.ctx)
	}
	return "", &lmtpreply.Refusal{SMTPError: parseRefusal(reply.Code, text), Envelope: h.envelope}
}

// parseRefusal separates the enhanced code from the text of a reply. Cyrus has it only in the last line.
func parseRefusal(code int, text string) *smtp.SMTPError {
	refusal := &smtp.SMTPError{Code: code}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		var e smtp.EnhancedCode
		if _, err := fmt.Sscanf(line, "%d.%d.%d ", &e[0], &e[1], &e[2]); err == nil {
			_, lines[i], _ = strings.Cut(line, " ")
			refusal.EnhancedCode = e
		}
	}
	refusal.Message = strings.Join(lines, "\n")
	return refusal
}

// send sends a message, and returns the errors by recipient.
func (h *hop) send(m mail) map[string]error {
	if len(h.to) == 0 {
		return nil
	}
	for _, r := range h.accepted {
		if err := r.admit(true); err != nil {
			h.end(err) // LMTP cannot withdraw a single recipient
		}
	}
	h.work.Touch(time.Now())
	mayWrite := h.work.Set(ending.Running | ending.Writing | ending.Delivering)
	if !mayWrite {
		h.end(errLost)
	}
	answered := h.accepted[0].waiting()
	_, err := h.do(3, "DATA")
	answered()
	if err == nil {
		err = smtpclient.WriteData(h, m.forwarded())
	}
	errs := make(map[string]error)
	if err != nil {
		h.end(err)
		for _, to := range h.to {
			errs[to] = h.forSender(context.Cause(h.ctx))
		}
		return errs
	}

	ended := make([]func(bool), len(h.accepted))
	for i, r := range h.accepted {
		ended[i] = r.sent()
	}
	for i, to := range h.to {
		err := h.readResult(h.accepted[i])
		if err != nil {
			errs[to] = h.forSender(err)
		}
		abandoned := err != nil && h.hasGivenUp()
		ended[i](abandoned)
	}
	return errs
}

// readResult reads the reply to the message for the next recipient.
func (h *hop) readResult(r *Route) error {
	// After the end of the hop, a late reply could be taken for that of the next recipient.
	if err := context.Cause(h.ctx); err != nil {
		return err
	}
	answered := r.waiting()
	defer answered()
	_, err := h.reply(2)
	return err
}

// hasGivenUp reports whether this node has ended the hop, and not the server.
func (h *hop) hasGivenUp() bool {
	return h.endedHere() || errors.Is(context.Cause(h.ctx), os.ErrDeadlineExceeded)
}

// forSender returns the refusal of the recipient's server, or an error that lets the sender try again.
func (h *hop) forSender(err error) error {
	if _, refused := errors.AsType[*smtp.SMTPError](err); refused {
		return err
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "pass mail on to " + h.address, Err: err}
}

func (h *hop) close() {
	h.timeout = time.Second
	h.do(2, "QUIT")
	h.end(net.ErrClosed)
	h.holding.Wait()
}
