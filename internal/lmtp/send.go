package lmtp

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

const (
	sendTimeout    = 20 * time.Second
	redirectedFrom = "X-Sieve-Redirected-From"
	maxReceived    = 40 // below the 50 at which Postfix bounces
)

// carryOut does the actions in an order that lets the MTA repeat a failed delivery: after an error, nothing is
// stored and nothing is sent.
func (s *Server) carryOut(ctx context.Context, m *mail, to recipient, header string, r sieve.Result) error {
	log := s.o.Log.With().Str("id", m.trace.id).Str("user", to.User.Name).Str("message_id", m.sentAs.messageID).Logger()
	if r.Rejection != nil {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "filter", Err: reply(550, 5, 7, 1, replyText(*r.Rejection))}
	}
	var out *outgoing
	var sent sieve.Seen
	if len(r.Redirects) > 0 {
		sent = sieve.Seen{Key: m.digest(r.Redirects), For: 12 * time.Hour}
		err := s.checkLoop(ctx, m, to, sent.Key)
		if err == nil {
			out, err = s.beginSending(ctx, m.trace.from, r.Redirects, m.trace.utf8)
			defer out.close()
		}
		if err != nil && !isPermanent(err) {
			return deferral(err)
		}
		if err != nil {
			log.Warn().Err(err).Strs("to", r.Redirects).Msg("mail kept instead of redirected")
			if len(r.Copies) == 0 {
				r.Copies = keepOnly
			}
		}
	}
	if len(r.Copies) > 0 {
		if err := s.store(ctx, m, to, header, r.Copies); err != nil {
			return err
		}
	}
	switch {
	case out != nil && len(out.accepted) > 0:
		own := redirectedFrom + ": " + path(to.User.Name) + "\r\n" + m.trace.received(to.address)
		err := out.finish(io.MultiReader(strings.NewReader(own), m.spool.Reader()))
		_, answered := errors.AsType[*smtp.SMTPError](err)
		switch {
		case err == nil:
			log.Info().Strs("to", out.accepted).Msg("mail redirected")
			r.Seen = append(r.Seen, sent)
		case len(r.Copies) > 0:
			log.Warn().Err(err).Strs("to", out.accepted).Msg("mail kept instead of redirected")
		case answered && !isPermanent(err):
			return deferral(err)
		default: // without an answer the MTA may have the mail, and would get it again at each retry
			log.Warn().Err(err).Strs("to", out.accepted).Msg("mail kept instead of redirected")
			if err := s.store(ctx, m, to, header, keepOnly); err != nil {
				return err
			}
		}
	case len(r.Copies) == 0:
		log.Info().Str("from", m.trace.from).Msg("mail discarded by a filter")
	}
	for _, seen := range r.Seen {
		if _, err := filters.Record(ctx, s.o.Filters, to.User.Account, seen, true); err != nil {
			log.Warn().Err(err).Msg("a filter's record is not stored")
		}
	}
	if r.Vacation != nil {
		if err := s.answer(ctx, m, to, r.Vacation); err != nil {
			log.Info().Err(err).Str("to", m.trace.from).Msg("no vacation reply")
		} else {
			log.Info().Str("to", m.trace.from).Msg("vacation reply sent")
		}
	}
	return nil
}

// deferral hides the MTA's own reply, which status would pass on.
func deferral(err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "redirect by sieve.smtp", Text: err.Error()}
}

func isPermanent(err error) bool {
	answer, ok := errors.AsType[*smtp.SMTPError](err)
	return ok && answer.Code >= 500
}

func replyText(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, strings.Join(strings.Fields(s), " "))
	if s == "" {
		return "the recipient refuses this mail"
	}
	return s[:min(len(s), 400)]
}

// digest identifies a mail on its way to some addresses, whatever trace fields it has gained. Some senders use one
// Message-ID for all their mail.
func (m *mail) digest(to []string) string {
	h, head := sha256.New(), m.head()
	fmt.Fprintf(h, "%q", to)
	for _, name := range []string{"Message-ID", "Resent-Message-ID", "Date", "From", "Subject"} {
		fmt.Fprintf(h, "%q", message.FieldValues(head, name))
	}
	_, _ = io.Copy(h, io.NewSectionReader(m.spool, int64(len(head)), m.spool.Size()))
	return fmt.Sprintf("%.16x", h.Sum(nil))
}

func (s *Server) checkLoop(ctx context.Context, m *mail, to recipient, key string) error {
	isUser := func(value string) bool { return strings.EqualFold(strings.Trim(value, "<>"), path(to.User.Name)) }
	if slices.ContainsFunc(message.FieldValues(m.head(), redirectedFrom), isUser) || len(message.FieldValues(m.head(), "Received")) > maxReceived {
		return reply(554, 5, 4, 6, "the mail is in a loop")
	}
	seen, err := filters.Seen(ctx, s.o.Filters, to.User.Account, key)
	if seen {
		return reply(554, 5, 4, 6, "the mail has been redirected already")
	}
	return err
}

// An outgoing is a transaction with the MTA.
type outgoing struct {
	client   *smtp.Client
	stop     func() bool
	accepted []string
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}

// beginSending sends the envelope. After a permanent error, some recipients may still be accepted. Call close in any case.
func (s *Server) beginSending(ctx context.Context, from string, to []string, utf8 bool) (*outgoing, error) {
	if s.o.Sieve.SMTP == "" {
		return nil, reply(554, 5, 3, 5, "sieve.smtp is not set")
	}
	conn, err := (&net.Dialer{Timeout: sendTimeout}).DialContext(ctx, "tcp", s.o.Sieve.SMTP)
	if err != nil {
		return nil, err
	}
	o := &outgoing{client: smtp.NewClient(conn), stop: context.AfterFunc(ctx, func() { conn.Close() })}
	o.client.CommandTimeout, o.client.SubmissionTimeout = sendTimeout, sendTimeout
	if err := o.client.Hello(s.o.Hostname); err != nil {
		return o, errors.New(err.Error()) // it says nothing about this mail
	}
	offered, _ := o.client.Extension("SMTPUTF8")
	needed := !isASCII(from + strings.Join(to, ""))
	if needed && !offered {
		return o, reply(553, 5, 6, 7, "the MTA lacks SMTPUTF8")
	}
	if err := o.client.Mail(path(from), &smtp.MailOptions{UTF8: needed || utf8 && offered}); err != nil {
		return o, err
	}
	var refusal error
	for _, address := range to {
		switch err := o.client.Rcpt(address, nil); {
		case err == nil:
			o.accepted = append(o.accepted, address)
		case isPermanent(err):
			refusal = err
		default:
			return o, err
		}
	}
	return o, refusal
}

func (o *outgoing) finish(text io.Reader) error {
	w, err := o.client.Data()
	if err != nil {
		return err
	}
	stalled := time.AfterFunc(15*sendTimeout, func() { o.client.Close() }) // go-smtp sets no deadline for the text
	defer stalled.Stop()
	if _, err := io.Copy(w, text); err != nil {
		return err // without the dot
	}
	return w.Close()
}

func (o *outgoing) close() {
	if o != nil {
		o.client.CommandTimeout = time.Second
		_ = o.client.Quit()
		o.stop()
		o.client.Close()
	}
}

// answer sends a vacation reply, or returns the reason why not.
func (s *Server) answer(ctx context.Context, m *mail, to recipient, v *sieve.Vacation) error {
	u, err := s.o.Store.User(ctx, to.User.Name)
	if err != nil {
		return err
	}
	own := append([]string{u.Name}, u.Aliases...)
	if !strings.HasPrefix(to.name, "*@") { // a catch-all would answer each guess of a spammer
		own = append(own, to.address)
	}
	text, err := v.Reply(m.head(), m.trace.from, own, s.o.Hostname)
	if err != nil {
		return err
	}
	errAnswered := errors.New("the sender has had a reply")
	if seen, err := filters.Seen(ctx, s.o.Filters, u.Account, v.Key); err != nil || seen {
		return errors.Join(err, map[bool]error{true: errAnswered}[seen])
	}
	out, err := s.beginSending(ctx, "", []string{path(m.trace.from)}, false)
	defer out.close()
	if err != nil {
		return err // nothing is claimed, so the sender's next mail gets the reply
	}
	if isNew, err := filters.Record(ctx, s.o.Filters, u.Account, v.Seen, false); err != nil || !isNew {
		return errors.Join(err, errAnswered)
	}
	return out.finish(bytes.NewReader(text))
}
