// Package mta hands the mail that filters send to the site's MTA, by SMTP without AUTH and TLS (RFC 5321).
// It has no queue: the caller learns each result, and keeps or defers the mail.
//
// A Transaction has two steps, so that the caller can store its own copies between envelope and text.
package mta

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"strings"
	"time"
	"unicode"

	"github.com/starling-mail/starling/internal/format/smtpclient"
)

// A Client sends mail to one MTA. Any number of goroutines may use it.
type Client struct {
	Address  string // host:port; if it is empty, all mail is refused
	Hostname string // for EHLO
	// Dial connects to Address. Nil: by TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	health health
}

// An Envelope has paths as RFC 5321 §4.1.2 writes them, without angle brackets and control characters.
type Envelope struct {
	From string // may be empty
	To   []string
	// UTF8 asks for SMTPUTF8 if the MTA offers it. Addresses beyond ASCII always need it.
	UTF8 bool
	User string // whose filter sends the mail, for Failure
}

// A Transaction is one mail on its way to the MTA. Only one goroutine at a time may use it.
type Transaction struct {
	// Accepted are the recipients that Send will reach.
	Accepted []string
	// Refused has an error for each other recipient.
	Refused []Refusal

	client    *Client
	budget    *Budget
	user      string
	conn      net.Conn // nil if there is none, or it has failed
	text      *smtpclient.Conn
	lacksUTF8 bool // the MTA does not offer SMTPUTF8
}

// A Refusal says why a recipient gets no mail.
type Refusal struct {
	To  string
	Err *Error
}

// Begin sends an envelope. The caller must close the result. All waiting ends with ctx or the budget.
func (c *Client) Begin(ctx context.Context, budget *Budget, e Envelope) *Transaction {
	budget.allowFor(len(e.To))
	ctx, spent := budget.spend(ctx)
	defer spent()
	defer c.health.await(e.User)()
	t := &Transaction{client: c, budget: budget, user: e.User}
	failure := t.connect(ctx)
	if failure == nil {
		defer t.watch(ctx)()
		failure = t.sendSender(ctx, e)
	}
	for _, to := range e.To {
		refusal := failure
		if refusal == nil {
			refusal = t.sendRecipient(ctx, to)
		}
		if refusal == nil {
			t.Accepted = append(t.Accepted, to)
			continue
		}
		t.Refused = append(t.Refused, Refusal{To: to, Err: refusal})
		if refusal.endsConnection() {
			failure = refusal
		}
	}
	if failure != nil {
		for _, to := range t.Accepted {
			t.Refused = append(t.Refused, Refusal{To: to, Err: failure})
		}
		t.Accepted = nil
	}
	return t
}

func (t *Transaction) connect(ctx context.Context) *Error {
	if t.client.Address == "" {
		return t.report(&Error{Step: stepConnect, Err: ErrNotConfigured}, "")
	}
	dial := t.client.Dial
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	conn, err := dial(ctx, t.client.Address)
	if err != nil {
		return t.fail(ctx, stepConnect, "", err)
	}
	t.conn = conn
	t.text = smtpclient.New(conn, conn)
	return nil
}

// watch closes the connection if ctx ends before the call of stop.
func (t *Transaction) watch(ctx context.Context) (stop func() bool) {
	conn := t.conn
	return context.AfterFunc(ctx, func() { conn.Close() })
}

// sendSender greets the MTA, and sends MAIL.
func (t *Transaction) sendSender(ctx context.Context, e Envelope) *Error {
	_, err := t.text.Reply(220)
	if err != nil {
		return t.fail(ctx, stepGreeting, "", err)
	}
	reply, err := t.command(250, "EHLO "+t.client.Hostname)
	if err != nil {
		return t.fail(ctx, stepEHLO, "", err)
	}
	extensions := smtpclient.Extensions(reply)
	command := "MAIL FROM:<" + e.From + ">"
	if extensions["8BITMIME"] {
		command += " BODY=8BITMIME" // RFC 6152
	}
	t.lacksUTF8 = !extensions["SMTPUTF8"]
	if t.lacksUTF8 && !isASCII(e.From) {
		return &Error{Step: stepMail, Err: errNoUTF8}
	}
	if !t.lacksUTF8 && (e.UTF8 || !isASCII(e.From+strings.Join(e.To, ""))) {
		command += " SMTPUTF8" // RFC 6531 §3.4
	}
	_, err = t.command(250, command)
	if err != nil {
		return t.fail(ctx, stepMail, "", err)
	}
	return nil
}

func (t *Transaction) sendRecipient(ctx context.Context, to string) *Error {
	if t.lacksUTF8 && !isASCII(to) {
		return &Error{Step: stepRcpt, Err: errNoUTF8}
	}
	const anySuccess = 25 // 250 or 251
	_, err := t.command(anySuccess, "RCPT TO:<"+to+">")
	if err != nil {
		return t.fail(ctx, stepRcpt, to, err)
	}
	return nil
}

// Send sends the text to the accepted recipients, of which there must be one. Its lines end in CRLF. If the
// error has no Code, the MTA may have the mail all the same.
func (t *Transaction) Send(ctx context.Context, text io.Reader) *Error {
	ctx, spent := t.budget.spend(ctx)
	defer spent()
	defer t.client.health.await(t.user)()
	defer t.watch(ctx)()
	_, err := t.command(354, "DATA")
	if err != nil {
		return t.fail(ctx, stepData, "", err)
	}
	err = smtpclient.WriteData(t.conn, text)
	if err == nil {
		_, err = t.text.Reply(250)
	}
	if err != nil {
		return t.fail(ctx, stepText, "", err)
	}
	t.client.health.succeeded(t.Accepted)
	return nil
}

// Close ends the connection. It does not wait for the reply to QUIT, which decides nothing.
func (t *Transaction) Close() {
	if t.conn == nil {
		return
	}
	const quitTime = 100 * time.Millisecond // a healthy socket has room at once
	t.conn.SetDeadline(time.Now().Add(quitTime))
	t.text.Send("QUIT")
	t.conn.Close()
}

// command sends a line, and returns the text of the reply.
func (t *Transaction) command(expected int, line string) (string, error) {
	if strings.ContainsFunc(line, unicode.IsControl) {
		return "", errControl
	}
	return t.text.Do(expected, line)
}

// fail returns the Error for a failed step. to is the recipient of RCPT.
func (t *Transaction) fail(ctx context.Context, step, to string, cause error) *Error {
	if reply, ok := errors.AsType[*textproto.Error](cause); ok {
		return t.report(&Error{Step: step, Code: reply.Code, Text: shorten(reply.Msg)}, to)
	}
	if errors.Is(cause, errControl) {
		return &Error{Step: step, Err: cause}
	}
	if t.conn != nil { // without QUIT, which could become a part of the text
		t.conn.Close()
		t.conn = nil
	}
	if ctx.Err() == nil {
		return t.report(&Error{Step: step, Err: cause}, to)
	}
	failure := &Error{Step: step, Err: context.Cause(ctx)}
	if errors.Is(failure.Err, errTimeout) {
		return t.report(failure, to)
	}
	return failure // the node is stopping, or the sender has gone
}

func (t *Transaction) report(err *Error, to string) *Error {
	t.client.health.failed(err, to, t.user)
	return err
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}

// shorten returns a reply as one line for the log.
func shorten(reply string) string {
	return fmt.Sprintf("%.300s", strings.Join(strings.Fields(reply), " "))
}
