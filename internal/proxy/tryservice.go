package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"

	"github.com/starling-mail/starling/internal/format/smtpclient"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// This file tries the services of a user's server for "imapd check-upstream". Its functions need no
// Attach. For a user of a pool, poolMember is the IMAP address of the server.

// A Trial is the result of trying a service.
type Trial struct {
	Address string // empty if the user has no server for the service
	// LearnsAddress means that the server accepts the addresses of clients from this node.
	LearnsAddress bool
}

// routeOn is Route with the caller's choice within a pool.
func (p *Proxy) routeOn(ctx context.Context, l Login, poolMember string) (*Route, error) {
	r, err := p.Route(ctx, l)
	if err != nil || r.Address != "" {
		return r, err
	}
	s, err := serviceOf(r.Upstream, l.Protocol)
	if err != nil {
		return nil, err
	}
	r.Server, err = s.at(poolServer(poolMember))
	return r, err
}

// TryService logs in to a passthrough service, with credentials that have just worked for IMAP.
func (p *Proxy) TryService(ctx context.Context, l Login, service passthrough.Service, poolMember, hostname string) (trial Trial, err error) {
	l.Protocol = Protocol(service)
	l.verified = true
	r, err := p.routeOn(ctx, l, poolMember)
	if err != nil {
		return trial, err
	}
	trial.Address = r.Address
	_, err = p.connectRoute(ctx, r, l, func(ctx context.Context, t *passthrough.Target) (err error) {
		if l.TokenOwner != "" {
			name := tokenLoginName(r.Upstream, l.Protocol, r.LoginName, stripDomain(r.Upstream, l.TokenOwner), l.Token)
			t.Mechanism, t.Initial, _ = imapclient.XOAuth2(name, l.Token).SASL()
		}
		trial.LearnsAddress, err = passthrough.Check(ctx, service, t, hostname, r.Upstream.LoginTimeout)
		return err
	})
	return trial, err
}

// TryDelivery asks the LMTP server whether it accepts mail for a user. It sends no message.
func (p *Proxy) TryDelivery(ctx context.Context, name, poolMember, hostname string) (Trial, error) {
	return p.TryRecipient(ctx, name, "", poolMember, hostname)
}

// TryRecipient is TryDelivery, but offers another recipient to the user's server, unless that is empty.
func (p *Proxy) TryRecipient(ctx context.Context, name, recipient, poolMember, hostname string) (Trial, error) {
	r, err := p.routeOn(ctx, withoutClient(name, protocolLMTP), poolMember)
	if err != nil {
		return Trial{}, noRecipient(err)
	}
	trial := Trial{Address: r.Address}
	config, err := p.tlsConfig(r.Server, r.Upstream.CAFile)
	if err != nil {
		return trial, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.Upstream.LoginTimeout)
	defer cancel()
	socket, host, err := p.dial(r.Address, timeouts(r.Upstream))(ctx)
	if err != nil {
		return trial, err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	if config != nil {
		config.ServerName = cmp.Or(config.ServerName, host)
	}
	if recipient == "" {
		recipient, _ = cutMaster(r.Upstream, r.LoginName)
	}
	err = offerRecipient(socket, config, hostname, recipient)
	return trial, cmp.Or(ctx.Err(), err)
}

// offerRecipient begins an LMTP transaction, and quits before DATA. config may be nil.
func offerRecipient(socket net.Conn, config *tls.Config, hostname, recipient string) error {
	text, err := greetLMTP(socket, config, hostname)
	if err != nil {
		return err
	}
	for _, command := range []string{"MAIL FROM:<>", "RCPT TO:<" + recipient + ">"} {
		if _, err := text.Do(positiveReply, command); err != nil {
			return err
		}
	}
	text.Do(positiveReply, "QUIT") // the result is known
	return nil
}

// positiveReply is the first digit of an LMTP server's consent.
const positiveReply = 2

// greetLMTP reads the greeting, sends LHLO, and begins TLS if the server offers it. config may be nil.
func greetLMTP(socket net.Conn, config *tls.Config, hostname string) (*smtpclient.Conn, error) {
	text := smtpclient.New(socket, socket)
	if _, err := text.Reply(positiveReply); err != nil {
		return nil, err
	}
	reply, err := text.Do(positiveReply, "LHLO "+hostname)
	if err != nil || config == nil || !smtpclient.Extensions(reply)["STARTTLS"] {
		return text, err
	}
	if _, err := text.Do(positiveReply, "STARTTLS"); err != nil {
		return nil, err
	}
	encrypted := tls.Client(socket, config)
	text = smtpclient.New(encrypted, encrypted)
	_, err = text.Do(positiveReply, "LHLO "+hostname)
	return text, err
}
