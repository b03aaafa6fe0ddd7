package webhook

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/network/httpclient"
	"github.com/starling-mail/starling/mailbox"
)

// judge returns nil if the receiver has accepted an event, or an error for the durable group. The
// error is of the kind failure if the receiver could not handle any event now. It is of kind
// Unavailable if the receiver limits the rate: then the event is sent again until the receiver
// accepts or refuses it.
func judge(resp *http.Response, now time.Time, failure mailbox.Kind) error {
	refusal := answerError(resp, mailbox.Cannot)
	switch code := resp.StatusCode; {
	case code >= 200 && code < 300:
		return nil
	case code == http.StatusGone:
		return fmt.Errorf("%s: %s: %w", refusal.Op, refusal.Text, durable.ErrPause)
	case code >= 300 && code < 400:
		refusal.Text += redirect(resp) + "; redirects are not followed"
	case code == http.StatusRequestTimeout || code == http.StatusTooManyRequests || code >= 500:
		err := answerError(resp, failure)
		if code == http.StatusTooManyRequests {
			err.Kind = mailbox.Unavailable
		}
		if pause := httpclient.RetryAfter(resp.Header, now); pause > 0 {
			return &busy{err, pause}
		}
		return err
	}
	return refusal
}

// answerError returns an error that quotes the receiver's status.
func answerError(resp *http.Response, kind mailbox.Kind) *mailbox.Error {
	text := "the receiver answered " + strconv.Itoa(resp.StatusCode) + " " + http.StatusText(resp.StatusCode)
	return &mailbox.Error{Kind: kind, Op: "send to " + resp.Request.URL.Host, Text: text}
}

// redirect names the host to which the receiver redirects.
func redirect(resp *http.Response) string {
	if u, err := url.Parse(resp.Header.Get("Location")); err == nil && u.Host != "" {
		return " to " + strconv.Quote(u.Scheme+"://"+u.Host)
	}
	return ""
}

// A busy is the error of a receiver that has asked for a pause.
type busy struct {
	error
	pause time.Duration
}

// RetryAfter is read by package durable.
func (b *busy) RetryAfter() time.Duration { return b.pause }

// Unwrap returns the error with its kind.
func (b *busy) Unwrap() error { return b.error }
