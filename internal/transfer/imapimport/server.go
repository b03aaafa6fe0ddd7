package imapimport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// A Server is the remote mail server. It may be used for several accounts at the same time.
type Server struct {
	Dialer *imapclient.Dialer
	// Patience is how long a request is repeated while the server is down or overloaded.
	Patience time.Duration
	// Pause is the time before a request is repeated for the first time. Each further pause is
	// twice as long as the previous one, up to maxPause.
	Pause time.Duration

	reached atomic.Bool // a connection has succeeded, so the address is right
}

// Reach tries once to connect. If it succeeds, the address must be right. Later failures to connect
// are then temporary, and the import tries again.
func (s *Server) Reach(ctx context.Context) error {
	c, err := s.dial(ctx)
	if err != nil {
		return err
	}
	s.reached.Store(true)
	_ = c.Logout(ctx) // the answer does not matter
	return nil
}

// dial connects. If a server refuses logins on a connection without TLS, it gets one with STARTTLS.
func (s *Server) dial(ctx context.Context) (*imapclient.Conn, error) {
	c, err := s.Dialer.Dial(ctx)
	if err != nil || s.Dialer.Security != imapclient.Plain {
		return c, err
	}
	if !c.Caps().Has(imap.CapLoginDisabled) || !c.Caps().Has(imap.CapStartTLS) || c.Caps().Has(imap.AuthCap("PLAIN")) {
		return c, nil
	}
	c.Close()
	return s.withStartTLS().Dial(ctx)
}

// withStartTLS returns a Dialer for the same server that uses STARTTLS.
func (s *Server) withStartTLS() *imapclient.Dialer {
	d := s.Dialer
	return &imapclient.Dialer{
		Addr:     d.Addr,
		Security: imapclient.StartTLS,
		TLS:      d.TLS,
		Roots:    d.Roots,
		Limits:   d.Limits,
		Timeouts: d.Timeouts,
		Deflate:  d.Deflate,
		Connect:  d.Connect,
	}
}

const maxPause = 5 * time.Minute

// A retry tells how long a request is repeated after an error.
type retry uint8

const (
	retryNever retry = iota
	retryFew         // a few times: the server gave no reason, or closed the connection
	retryLong        // until Server.Patience is over: the server is overloaded or unreachable
)

// retry decides how long to repeat a request after an error. An overloaded server may not say so:
// Exchange answers with a NO without a response code, and Gmail with ALERT. After such answers, a
// few more attempts follow.
func (s *Server) retry(err error) retry {
	if e, ok := errors.AsType[*imapclient.StatusError](err); ok {
		switch e.Code {
		case imap.ResponseCodeLimit, imap.ResponseCodeUnavailable, imap.ResponseCodeInUse:
			return retryLong
		case "", "ALERT", imap.ResponseCodeServerBug, imap.ResponseCodeOverQuota:
			if imapclient.ReasonOf(err) != refusal.NonExistent {
				return retryFew
			}
		}
		return retryNever
	}
	if errors.Is(err, errDropped) {
		return retryFew
	}
	if _, ok := errors.AsType[*imapclient.ByeError](err); ok {
		return retryLong
	}
	if _, ok := errors.AsType[*imapclient.ProtocolError](err); ok {
		return retryFew
	}
	_, distrusted := errors.AsType[*tls.CertificateVerificationError](err)
	if _, ok := errors.AsType[*imapclient.NetworkError](err); !ok || errors.Is(err, imapclient.ErrNoStartTLS) || distrusted {
		return retryNever
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound || !s.reached.Load() {
		return retryNever
	}
	return retryLong
}
