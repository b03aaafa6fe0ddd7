package status

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// This file describes the failure of one service of a server.

// protocolsOf returns the protocols of the clients that use these services.
func protocolsOf(services ...health.Service) (list []string) {
	for _, service := range services {
		protocol, _, _ := strings.Cut(string(service), " ")
		list = append(list, protocol)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// serviceNames has the words for each service in a sentence.
var serviceNames = map[health.Service]string{
	health.IMAP:        "IMAP logins",
	health.Commands:    "IMAP commands",
	health.LMTP:        "LMTP deliveries",
	health.POP3:        "POP3 logins",
	health.ManageSieve: "ManageSieve logins",
	health.Submission:  "submission logins",
}

// serviceImpacts has the impact of each unreachable service other than IMAP.
var serviceImpacts = map[health.Service]string{
	health.LMTP:        "New mail for its users waits at the MTA.",
	health.POP3:        "Its users cannot fetch mail with POP3.",
	health.ManageSieve: "Its users cannot edit their Sieve scripts.",
	health.Submission:  "Its users cannot send mail.",
}

// isUntrusted reports whether the verification of a server's certificate has failed.
func isUntrusted(err error) bool {
	_, unknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, wrongName := errors.AsType[x509.HostnameError](err)
	_, invalid := errors.AsType[x509.CertificateInvalidError](err)
	return unknownCA || wrongName || invalid
}

// certificateRemedy returns the remedy for an error of which isUntrusted is true.
func certificateRemedy(err error) string {
	if _, wrongName := errors.AsType[x509.HostnameError](err); wrongName {
		return "Set server_name in the [[upstream]] to a name in the certificate, or correct address."
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return "Renew the certificate on the backend. If it has not expired, check this node's clock."
	}
	return "Add the certificate's CA, or the self-signed certificate itself, to ca_file in the [[upstream]]."
}

// isPlaintext reports whether a server has answered a TLS handshake without TLS.
func isPlaintext(err error) bool {
	_, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok
}

const submissionRemedy = "Check the backend's log. The usual causes are a milter, the authentication service and a per-client limit."

// isPolicyRefusal reports whether a server has deferred a login without blaming itself.
func isPolicyRefusal(err error) bool {
	refusal, ok := errors.AsType[health.LoginRefusal](err)
	return ok && refusal.IsPolicy()
}

// isSilent reports whether a service accepts connections, but sends no greeting.
func isSilent(s health.Status) bool {
	err, ok := errors.AsType[net.Error](s.Err)
	return s.Outcome == health.Busy && ok && err.Timeout()
}

func serviceProblem(b *BackendFacts, s health.Status) Problem {
	name := b.name()
	service := serviceNames[s.Service]
	// The director takes timeouts beside working sessions for a full listen queue, but a firewall is as
	// likely.
	failedToConnect := s.State == health.Suspect || s.State == health.Unreachable || s.Outcome == health.Timeout
	// A server that does not greet is merely full only if its sessions prove it.
	hangs := isSilent(s) && !s.SessionsAnswer
	hangsUp := s.Outcome == health.Busy && !isSilent(s) && b.Symptoms.Sessions == 0
	full := s.State == health.Full && s.Outcome != health.Timeout || s.State == health.Suspect && s.Outcome == health.Busy
	users := s.Accounts
	var p Problem
	switch {
	case isUntrusted(s.Err):
		p = newProblem(BackendUnreachable, name, "The certificate of the backend %s is not trusted, so %s fail.", name, service)
		p.Impact = "This node opens no new connections to it. Established sessions stay."
		if b.Pool {
			p.Impact += " A user who needs a new one fails over, if the node trusts another backend of the pool."
		}
		p.Remedy = certificateRemedy(s.Err)
		users = slices.Concat(b.Users, b.TurnedAway)
	case isPlaintext(s.Err) && s.Service == health.IMAP:
		p = newProblem(BackendUnreachable, name, "The backend %s does not use implicit TLS at this port, so %s fail.", name, service)
		p.Remedy = `Set tls = "starttls" in the [[upstream]], or use the backend's port for implicit TLS.`
		users = slices.Concat(b.Users, b.TurnedAway)
	case s.Outcome == health.NoLogin:
		p = newProblem(BackendFailing, name, "The backend %s offers no login that Starling can use, so %s fail.", name, service)
		p.Impact = serviceImpacts[s.Service]
		p.Remedy = "If the backend requires TLS, put starttls:// before its address in the [[upstream]]. Otherwise check the port, " +
			"and enable the mechanism PLAIN there."
	case hangsUp:
		p = newProblem(BackendUnreachable, name, "The backend %s closes connections for %s at once.", name, service)
		p.Remedy = "Check the backend's log. It may be at a limit, or expect a PROXY header (send_proxy) or a different TLS mode (tls)."
		users = slices.Concat(b.Users, b.TurnedAway)
	case full && !hangs:
		const text = "The backend %s accepts no further %s: it is at a connection limit, overloaded, or hangs."
		p = newProblem(BackendFull, name, text, name, service)
	case hangs, failedToConnect && s.Outcome == health.Busy:
		const text = "The backend %s accepts connections for %s, but does not answer: it hangs, is very slow, or is at its process limit."
		p = newProblem(BackendUnreachable, name, text, name, service)
		p.Remedy = "Check the backend's load, log and process limit (Dovecot: process_limit), and that tls in the [[upstream]] matches the port. " +
			"The backend may also expect a PROXY header (send_proxy)."
		users = slices.Concat(b.Users, b.TurnedAway)
	case s.Outcome == health.Unexplained:
		p = newProblem(BackendFailing, name, "The backend %s turns new connections away, so %s fail.", name, service)
		p.Remedy = "The cause quotes the backend's answer. Its log has the reason."
		if s.Service != health.IMAP {
			p.Remedy += " If the answer is of another protocol, correct the port."
		}
	case failedToConnect && s.Outcome != health.Failed && s.Service == health.IMAP:
		p = newProblem(BackendUnreachable, name, "The backend %s is unreachable.", name)
		users = slices.Concat(b.Users, b.TurnedAway)
	case failedToConnect && s.Outcome != health.Failed:
		p = newProblem(BackendUnreachable, name, "The backend %s is unreachable for %s.", name, service)
	case isPolicyRefusal(s.Err) && len(s.Accounts) < clientstage.MinRefusedUsers:
		p = newProblem(UsersFailing, name, "The backend %s defers %s.", name, service)
		p.Remedy = submissionRemedy
	default:
		p = newProblem(BackendFailing, name, "The backend %s answers, but %s fail.", name, service)
		if s.SparesSessions {
			p.Impact = "New logins fail. Established sessions stay."
			p.Remedy = "The cause quotes the backend's answer. Its log has the reason."
		}
		if s.Service == health.LMTP && b.RefusesAll {
			p.Impact = "All nodes defer the mail that this backend refuses, until it accepts a recipient."
			p.Remedy = fmt.Sprintf(`Check the backend's user database. If you have removed these users, run "imapd upstream up %s".`, name)
		}
		if s.Service == health.Submission {
			p.Remedy = submissionRemedy
		}
	}
	switch {
	case s.Service == health.LMTP && p.Kind == BackendUnreachable:
		users = slices.Concat(s.Accounts, b.Symptoms.Recipients)
	case s.Service == health.IMAP:
		users = slices.Concat(users, b.CutOff)
	}
	if s.Err != nil {
		p = p.because(s.Err.Error())
	}
	if p.Kind == BackendUnreachable {
		p.Impact = cmp.Or(serviceImpacts[s.Service], p.Impact)
	}
	if s.Service == health.IMAP && len(b.TurnedAway) > 0 { // also if they are too few for a symptom
		p.Stages = []string{"imap " + string(clientstage.Login)}
	}
	p.protocols = protocolsOf(s.Service)
	p.evidence = evidenceOf(s)
	p.probed = s.Outcome == health.NoLogin || s.Outcome == health.Unexplained
	if p.Kind == BackendFull {
		// After a restart, those who are kept out cannot become known users. A pool gives them another server.
		if !b.Pool && len(users) >= clientstage.MinRefusedUsers && len(users) > len(b.Users) {
			p.Severity = Critical
		}
		return p.causedBy(users...)
	}
	return p.affecting(users...)
}

// slowServicesProblem is for services whose probes take long, but not as long as a login may.
func slowServicesProblem(b *BackendFacts) Problem {
	var names []string
	for _, service := range b.Symptoms.SlowServices {
		names = append(names, serviceNames[service])
	}
	p := newProblem(BackendSlow, b.name(), "The backend %s is slow for %s.", b.name(), display.Enumerate(names))
	p.Impact = "These logins are delayed."
	p.Remedy = "Check the backend's load and its DNS. If this becomes critical, the backend hangs, or waits for TLS or a PROXY header."
	p.protocols = protocolsOf(b.Symptoms.SlowServices...)
	return p.because("a probe has waited for several seconds")
}
