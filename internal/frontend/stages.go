package frontend

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// This file records the stages before a client sends credentials.

// portCheckWithin is the time in which a load balancer closes a connection that only checks the port.
// A mail client waits longer for its greeting.
const portCheckWithin = time.Second

// filesRemedy is the remedy for the process's limit of open files.
const filesRemedy = "Raise the limit of open files (LimitNOFILE= in the systemd unit, or ulimit -n), and restart the node."

var (
	// errNoFiles is told to clients as Full.
	errNoFiles = fmt.Errorf("%w for the limit of open files", Full)
	errNoInput = errors.New("clients without a login have sent too much")

	errUnknownRequest = errors.New("HTTP request with an unknown method or path")
	errLeft           = errors.New("the client disconnected before logging in")
)

// keyOf returns the setting that has caused a refusal, or "".
func (f *Frontend) keyOf(refusal error) string {
	switch refusal {
	case Full:
		return f.o.LimitKey
	case AddressFull:
		return "imap.max_per_address"
	case Untrusted:
		return f.o.TrustedKey
	case errNoFiles:
		return "server.reserved_files"
	case Shutdown, Drained, errNoInput:
		return ""
	}
	return "listen.proxy_from"
}

// remedyFor returns the remedy for a limit, or "".
func (f *Frontend) remedyFor(limit error) string {
	switch limit {
	case Full:
		return "Raise " + f.o.LimitKey + "."
	case AddressFull:
		return "Raise imap.max_per_address. If this is a load balancer, enable the PROXY protocol on it."
	case errNoFiles:
		return filesRemedy
	}
	return ""
}

// UserFullResult returns the result of a login that Frontend.Login has refused.
func UserFullResult() clientstage.Result {
	return clientstage.Result{Outcome: clientstage.Refused, Severe: true, Err: UserFull, Remedy: "Raise imap.max_per_user."}
}

// recordAcceptError records that a listener cannot take connections.
func (f *Frontend) recordAcceptError(protocol string, err error) {
	result := clientstage.Result{Outcome: clientstage.Blocked, Err: err}
	if errors.Is(err, syscall.EMFILE) {
		result.Remedy = filesRemedy
	}
	f.Stages().Record(clientstage.Attempt{Protocol: protocol, Stage: clientstage.Accept}, 0, result)
}

// recordAdmission records the result of admit.
func (f *Frontend) recordAdmission(l *Listener, remote netip.Addr, err error) {
	result := clientstage.Result{Err: err, Remedy: f.remedyFor(err)}
	switch {
	case err == nil:
	case err == Shutdown, err == Drained:
		result.Outcome = clientstage.Aborted
	case err == Untrusted:
		result.Outcome = f.turnedAway(remote)
		result.Remedy = "If this is your " + trustedPeer(l.Protocol) + ", add it to " + f.o.TrustedKey + ", and restart the node."
	case err == AddressFull && !f.Stages().IsShared(remote):
		result.Outcome = clientstage.Refused
	default:
		result.Outcome = clientstage.Blocked
	}
	if key := f.keyOf(err); err != nil && err != errNoFiles && key != "" {
		result.Err = fmt.Errorf("%w (%s)", err, key)
	}
	f.Stages().Record(clientstage.Attempt{Protocol: l.Protocol, Stage: clientstage.Accept, Address: remote}, 0, result)
}

// turnedAway returns the outcome for a peer that the configuration does not provide for.
func (f *Frontend) turnedAway(peer netip.Addr) clientstage.Outcome {
	if isListed(f.o.Balancers, peer) {
		return clientstage.Failed
	}
	return clientstage.Unlisted
}

// trustedPeer names the usual client of a listener that is not public.
func trustedPeer(protocol string) string {
	if protocol == clientstage.Admin {
		return "load balancer or Prometheus"
	}
	return "mail server"
}

// RecordRequest records whether an HTTP request on a connection of HTTP has had a known method and path.
// It ignores other connections.
func RecordRequest(nc net.Conn, known bool) {
	c, ok := nc.(*httpConn)
	if !ok {
		return
	}
	var result clientstage.Result
	if !known {
		result.Outcome = c.frontend.turnedAway(c.Remote())
		result.Err = errUnknownRequest
		result.Remedy = `If this is your load balancer, configure it to check "GET /readyz".`
	}
	c.frontend.Stages().Record(clientstage.Attempt{Protocol: c.protocol, Stage: clientstage.Command, Address: c.Remote()}, 0, result)
}

// recordHeader records the result of reading a PROXY header, if the peer must send one.
func (f *Frontend) recordHeader(l *Listener, peer netip.Addr, took time.Duration, err error) {
	if !isListed(l.ProxyFrom, peer) {
		return
	}
	result := clientstage.Result{Err: err}
	switch {
	case err == nil:
	case f.closing.Err() != nil, isHangUp(err) && took < portCheckWithin:
		result.Outcome = clientstage.Aborted
	default:
		result.Outcome = clientstage.Failed
		result.Remedy = "Enable the PROXY protocol on this load balancer, or remove it from proxy_from in the [[listen]]."
	}
	f.Stages().Record(clientstage.Attempt{Protocol: l.Protocol, Stage: clientstage.ProxyHeader, Address: peer}, took, result)
}

func (f *Frontend) recordUnlistedProxy(l *Listener, peer, claimed netip.Addr) {
	result := clientstage.Result{
		Outcome: clientstage.Unlisted,
		Err:     unlisted,
		Remedy:  "If this is your load balancer, add it to proxy_from in the [[listen]]. For LMTP, disable the PROXY protocol.",
	}
	f.Stages().Record(clientstage.Attempt{Protocol: l.Protocol, Stage: clientstage.ProxyHeader, Address: peer, Claimed: claimed}, 0, result)
}

// recordYield records that a client has lost its place before its login.
func (f *Frontend) recordYield(uc *unauthenticatedClient) {
	if !f.o.Public { // its clients need no login
		return
	}
	result := clientstage.Result{
		Outcome: clientstage.Refused,
		Severe:  true,
		Err:     fmt.Errorf("disconnected before the login: %w", uc.limit),
		Remedy:  f.remedyFor(uc.limit),
	}
	f.Stages().Record(uc.loginAttempt(), time.Since(uc.arrived), result)
}

// recordDeparture records a client that has talked, but never sent credentials: it may miss STARTTLS
// or its mechanism, or speak another protocol. uc may be nil. The caller holds the lock.
func (f *Frontend) recordDeparture(uc *unauthenticatedClient) {
	if uc == nil || uc.recorded || uc.input == 0 || f.draining || f.closing.Err() != nil {
		return
	}
	f.Stages().Record(uc.loginAttempt(), time.Since(uc.arrived), clientstage.Result{Outcome: clientstage.Refused, Err: errLeft})
}

func (uc *unauthenticatedClient) loginAttempt() clientstage.Attempt {
	return clientstage.Attempt{Protocol: uc.protocol, Stage: clientstage.Login, Address: uc.client.Remote()}
}

// isHangUp reports whether the client has closed the connection.
func isHangUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
