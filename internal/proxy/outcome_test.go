package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestConnectionResult lists the errors of a new connection. Only Refused and Timeout end working sessions.
func TestConnectionResult(t *testing.T) {
	dial := func(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	for want, errs := range map[health.Outcome][]error{
		health.Refused: {
			dial(syscall.ECONNREFUSED), dial(syscall.EHOSTUNREACH), dial(syscall.ENETUNREACH),
			dial(&net.DNSError{IsNotFound: true}), &net.DNSError{IsNotFound: true},
		},
		health.Timeout: {dial(os.ErrDeadlineExceeded)},
		health.Busy:    {io.EOF, syscall.ECONNRESET, os.ErrDeadlineExceeded},
		health.Unusable: {
			&tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}},
			tls.AlertError(70), tls.RecordHeaderError{},
			&fs.PathError{Op: "open", Path: "ca.pem", Err: syscall.ENOENT},
			dial(syscall.EPERM), dial(syscall.EACCES), errOwn, errors.New("no STARTTLS"),
		},
		health.Neutral: {dial(syscall.EMFILE), dial(syscall.ENOBUFS), dial(syscall.ENOMEM), dial(context.Canceled)},
	} {
		for _, err := range errs {
			if got := connectionResult(err).Outcome; got != want {
				t.Errorf("%v: got %d, want %d", err, got, want)
			}
		}
	}
}
