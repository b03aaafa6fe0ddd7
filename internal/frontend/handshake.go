package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// A handshakeFault is the field "reason" of the log line for a failed handshake. The filter for
// fail2ban in the manual relies on these words.
type handshakeFault string

const (
	certificateRejected handshakeFault = "certificate"
	handshakeAbandoned  handshakeFault = "abandoned"
	versionMismatch     handshakeFault = "version"  // a user's old mail program
	protocolMismatch    handshakeFault = "protocol" // no TLS, or no common cipher
)

// certificateAlerts are the alerts by which clients reject a certificate (RFC 8446 §6.2).
var certificateAlerts = []tls.AlertError{42, 43, 44, 45, 46, 48}

// badRecordMAC is the node's own alert if a client rejects the certificate without encrypting its
// alert, as OpenSSL does in TLS 1.3.
const badRecordMAC tls.AlertError = 20

// unsupportedVersions begins the error for a client below tls.min_version. Package tls gives it no type.
const unsupportedVersions = "tls: client offered only unsupported versions"

const certificateRemedy = `Clients reject the certificate. Run "imapd check-config", and check that the certificate ` +
	`covers the name that clients use, and that its file includes the intermediate certificates.`

// StartTLS is Conn.StartTLS for the connection of c. It records the result, and logs a failure.
func (f *Frontend) StartTLS(ctx context.Context, protocol string, c Client, conn *Conn, config *tls.Config, unread int) error {
	began := time.Now()
	attempt := clientstage.Attempt{Protocol: protocol, Stage: clientstage.TLS, Address: c.Remote()}
	err := f.handshake(ctx, c, conn, config, unread)
	took := time.Since(began)
	if err == nil {
		f.Stages().Record(attempt, took, clientstage.Result{})
		return nil
	}

	uc := f.markRecorded(c)
	endedHere := uc == nil || f.closing.Err() != nil || errors.Is(err, net.ErrClosed) || context.Cause(ctx) == Drained
	if endedHere || uc.input == 0 && isHangUp(err) && took < portCheckWithin {
		f.Stages().Record(attempt, took, clientstage.Result{Outcome: clientstage.Aborted, Bulk: true})
		return err
	}
	if isOverload(err) { // fail2ban must not blame the client
		f.Stages().Record(attempt, took, overloadResult(err))
		return err
	}
	fault := faultOf(err)
	result := clientstage.Result{Outcome: clientstage.Refused, Err: err}
	if fault == certificateRejected {
		result.Outcome = clientstage.Failed
		result.Remedy = certificateRemedy
	}
	f.Stages().Record(attempt, took, result)
	if due, before := f.lines.Due("TLS " + protocol + " " + attempt.Address.String()); due {
		// The filter for fail2ban needs the address before any text from the client.
		f.o.Log.Warn().Stringer("remote", attempt.Address).Str("reason", string(fault)).Str("protocol", protocol).
			Err(err).Int("and_before", before).Msg("TLS handshake failed")
	}
	return err
}

// handshake is Conn.StartTLS, when the node has time for it.
func (f *Frontend) handshake(ctx context.Context, c Client, conn *Conn, config *tls.Config, unread int) error {
	if f.set.Admission == nil || unread > 0 {
		return conn.StartTLS(ctx, config, unread)
	}
	if done := f.inheritedTurn(c); done != nil {
		defer done()
		return conn.StartTLS(ctx, config, unread)
	}
	var deadline time.Time
	if timeout := f.limits.Load().LoginTimeout; timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	if err := awaitHello(ctx, conn, deadline); err != nil {
		return err
	}
	done, err := f.await(withDeparture(ctx, c, conn, unread), admission.FirstStep)
	if err != nil {
		return err
	}
	defer done()
	if !deadline.IsZero() { // not earlier: the timers of a whole queue would start their goroutines at once
		if time.Now().After(deadline) { // the client's time has passed in the queue
			f.logOverload(admission.ErrOverloaded)
			return admission.ErrOverloaded
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	return conn.StartTLS(ctx, config, unread)
}

// markRecorded keeps Exit from recording c. It returns nil if c has yielded.
func (f *Frontend) markRecorded(c Client) *unauthenticatedClient {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	uc := f.clients[c]
	if uc != nil {
		uc.recorded = true
	}
	return uc
}

func faultOf(err error) handshakeFault {
	network, isNetwork := errors.AsType[*net.OpError](err)
	// Package tls does not export the type of these alerts, but AlertError has the same texts.
	is := func(alert tls.AlertError) bool { return network.Err.Error() == alert.Error() }
	switch {
	case isNetwork && network.Op == "remote error" && slices.ContainsFunc(certificateAlerts, is):
		return certificateRejected
	case isNetwork && network.Op == "local error" && is(badRecordMAC):
		return certificateRejected
	case isHangUp(err), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return handshakeAbandoned
	case isNetwork && network.Op != "local error":
		return handshakeAbandoned
	case strings.HasPrefix(err.Error(), unsupportedVersions):
		return versionMismatch
	}
	return protocolMismatch
}
