package passthrough

import (
	"errors"
	"fmt"
)

// errDistrusted is wrapped by a temporary refusal of a submission server that does not trust the node.
var errDistrusted = errors.New("the backend does not offer XCLIENT to this node, so it counts the wrong passwords of all clients together")

// learnsAddress reports whether the server gets the addresses of clients. It is for open connections.
func (s *server) learnsAddress(service Service) bool {
	if s.SendProxy {
		return true
	}
	switch service {
	case POP3:
		return has(s.features, trusts)
	case ManageSieve:
		_, offered := fields(s.features, `"XCLIENT"`)
		return offered
	}
	attributes, _ := fields(s.features, "XCLIENT")
	return has(attributes, "ADDR") || s.described
}

// explainDistrust adds errDistrusted to a refused login that it may have caused.
func (s *server) explainDistrust(service Service, refusal error) error {
	if service != Submission || !IsServerFailure(refusal) || s.learnsAddress(service) {
		return refusal
	}
	return fmt.Errorf("%w; %w", refusal, errDistrusted)
}

// DistrustRemedy says how a server comes to accept the addresses of clients from the nodes.
func DistrustRemedy(service Service) string {
	if service == Submission {
		return "Add the nodes to smtpd_authorized_xclient_hosts in Postfix, or to login_trusted_networks in Dovecot."
	}
	return "Add the nodes to login_trusted_networks in Dovecot."
}
