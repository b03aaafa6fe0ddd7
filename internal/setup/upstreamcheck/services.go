package upstreamcheck

import (
	"cmp"
	"context"
	"errors"
	"net/textproto"
	"os"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// services tries the protocols other than IMAP. One that fails is a fault, since IMAP is usable.
func (k *check) services(ctx context.Context) {
	systemName, _ := os.Hostname()
	hostname := cmp.Or(k.config.Server.Hostname, systemName, "localhost")
	for _, service := range []passthrough.Service{passthrough.POP3, passthrough.ManageSieve, passthrough.Submission} {
		protocol := string(service)
		if !k.hasService(protocol, k.upstream.Service(protocol)) {
			continue
		}
		trial, err := k.router.TryService(ctx, k.opts.Login, service, k.route.Address, hostname)
		k.reportTrial(protocol, trial, "accepts the login", err)
		if service == passthrough.Submission && k.refusesRightPassword(err) {
			k.advise("IMAP accepts this password. Only if Postfix has no passwords, as behind nginx, " +
				"add -o smtpd_discard_ehlo_keywords=auth to the service in master.cf that only the nodes use, " +
				"and list the nodes in its smtpd_authorized_xclient_hosts (docs/guides/protocols.md#logins)")
		}
		if err == nil && !trial.LearnsAddress {
			k.adviseXCLIENT(service, trial.Address)
		}
	}
	if k.hasService(config.ProtocolLMTP, k.upstream.LMTP) {
		trial, err := k.router.TryDelivery(ctx, k.opts.Login.Name, k.route.Address, hostname)
		k.reportTrial(config.ProtocolLMTP, trial, "accepts the recipient; no message was sent", err)
		offer := func(recipient string) error {
			_, err := k.router.TryRecipient(ctx, k.opts.Login.Name, recipient, k.route.Address, hostname)
			return err
		}
		k.checkRecipientDomain(ctx, hostname, err, offer)
		k.noteStrippedRecipient()
	}
	isPool := len(k.target.Upstream.Servers) > 1 // k.upstream has only the user's server
	if isPool && k.upstream.LMTP == "" {
		k.advise("mail for a pool must go through the nodes, or one server stores a user's mail while another has it open: " +
			"set lmtp in the [[upstream]], and let the MTA deliver to the nodes (docs/guides/protocols.md#lmtp)")
	}
}

// adviseXCLIENT names the consequences if a server takes this node's address for that of all clients.
func (k *check) adviseXCLIENT(service passthrough.Service, address string) {
	var risks []string
	if k.upstream.Login != config.LoginOAuth { // otherwise wrong passwords never reach the server
		risks = append(risks, "It counts the wrong passwords of all clients together, so password guessing can lock everybody out.")
	}
	if service == passthrough.Submission {
		risks = append(risks, "If it is a Postfix with permit_mynetworks, and the nodes are in mynetworks, "+
			"it accepts any sender address from every user.")
	}
	if len(risks) > 0 {
		k.advise("%s does not offer XCLIENT to this node. %s %s", address, strings.Join(risks, " "), passthrough.DistrustRemedy(service))
	}
}

// refusesRightPassword reports whether err is a service's own refusal of a password that IMAP has accepted.
func (k *check) refusesRightPassword(err error) bool {
	imapWorks := slices.Contains(k.working, config.ProtocolIMAP)
	usesToken := k.opts.Login.Token != "" || k.upstream.Login == config.LoginOAuth
	refused := errors.Is(err, auth.ErrCredentials) && passthrough.Answer(err) != ""
	return imapWorks && !usesToken && refused
}

// keepDomainRemedy is the advice for virtual users on Debian 13.
const keepDomainRemedy = "Debian 13's /etc/dovecot/conf.d/20-lmtp.conf removes the domain from recipients: " +
	"set auth_username_format = %{user | lower} in a block protocol lmtp { } in local.conf (docs/start/example.md#dovecot-24)"

// checkRecipientDomain finds a backend whose LMTP service and logins disagree about the domain of a
// user's name. refusal is the result for the login name, and offer asks the user's server about others.
func (k *check) checkRecipientDomain(ctx context.Context, hostname string, refusal error, offer func(recipient string) error) {
	const remedy = "set auth_username_format in Dovecot, or strip_domain = true in the [[upstream]] " +
		"(docs/guides/protocols.md#system-users)"
	name := k.opts.Login.Name
	hasDomain := strings.Contains(name, "@")
	switch {
	case k.upstream.StripDomain:
	case hasDomain && isUnknownRecipient(refusal):
		k.advise("if the backend's users have a domain, as virtual users do: %s", keepDomainRemedy)
		k.advise("only if the backend's LMTP service knows its users without a domain, %s", remedy)
	case hasDomain && refusal == nil && k.deliversWithoutDomain(offer):
		k.advise("LMTP accepts any recipient, and ignores its domain. If logins do not ignore it too, "+
			"mail is stored where the user does not see it. %s", keepDomainRemedy)
	case hasDomain && refusal == nil && k.findsUserInAnyDomain(offer): // which is right for system users
		k.say("note", "LMTP ignores the recipient's domain. If logins do not ignore it too, this user's mail goes to "+
			"another account. %s", keepDomainRemedy)
	case !hasDomain && refusal == nil:
		_, err := k.router.TryDelivery(ctx, name+"@"+hostname, k.route.Address, hostname)
		if isUnknownRecipient(err) {
			k.advise("LMTP accepts %s, but refuses %[1]s@%s. Your MTA sends recipients with their domain, so mail bounces "+
				"unless the backend knows that domain. For system users, %s", name, hostname, remedy)
		}
	}
}

// deliversWithoutDomain reports whether a Dovecot removes the domain from recipients, and accepts
// unknown ones (allow_all_users). No reply shows the resulting name. But such a server refuses an address
// without a local part, of which nothing is left.
func (k *check) deliversWithoutDomain(offer func(recipient string) error) bool {
	if !strings.EqualFold(k.serverName, "Dovecot") {
		return false
	}
	_, domain, _ := strings.CutLast(k.opts.Login.Name, "@")
	return offer("starling-check-no-such-user@"+domain) == nil && isUnknownRecipient(offer(`""@`+domain))
}

// findsUserInAnyDomain reports whether a Dovecot knows its recipients by their local parts alone.
func (k *check) findsUserInAnyDomain(offer func(recipient string) error) bool {
	if !strings.EqualFold(k.serverName, "Dovecot") {
		return false
	}
	const domain = "@starling-check.invalid"
	local, _, _ := strings.CutLast(k.opts.Login.Name, "@")
	return offer(local+domain) == nil && isUnknownRecipient(offer("starling-check-no-such-user"+domain))
}

// noteStrippedRecipient names the cost of strip_domain. It is no advice, because many sites need the key.
func (k *check) noteStrippedRecipient() {
	if !k.upstream.StripDomain {
		return
	}
	k.say("note", "strip_domain also removes the domain from LMTP recipients, so Sieve sends no vacation replies, "+
		"and filters on the envelope stop matching")
	k.say("", "one server with one domain can use Dovecot's auth_username_format instead; pools, migrations, lookups "+
		"and several domains need strip_domain (docs/guides/protocols.md#system-users)")
}

// isUnknownRecipient reports whether err is the usual reply for an unknown user (RFC 5321 §4.2.3).
func isUnknownRecipient(err error) bool {
	const mailboxUnavailable = 550
	reply, ok := errors.AsType[*textproto.Error](err)
	return ok && reply.Code == mailboxUnavailable
}

// hasService reports whether the backend has an address for a protocol. It mentions a listener that
// lacks one.
func (k *check) hasService(protocol, address string) bool {
	listens := slices.ContainsFunc(k.config.Listen, func(l config.Listen) bool { return strings.TrimSuffix(l.Protocol, "s") == protocol })
	if address == "" && listens {
		k.say(protocol, "not tried: the [[upstream]] has no %s setting, so the listener refuses its users", protocol)
	}
	return address != ""
}

func (k *check) reportTrial(protocol string, trial proxy.Trial, success string, err error) {
	if err != nil {
		k.say(protocol, "%s fails: %v", cmp.Or(trial.Address, "the lookup"), err)
		k.fault("%s does not work", protocol)
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
			k.advise("the service hangs, or %s in the [[upstream]] has the wrong port: "+
				"Starling uses implicit TLS only for the ports 995 and 465", protocol)
		}
		return
	}
	k.say(protocol, "%s %s", trial.Address, success)
	k.working = append(k.working, protocol)
}
