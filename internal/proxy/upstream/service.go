package upstream

import (
	"context"
	"errors"
	"net"
	"strings"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A Service describes how to log in to other services of a user's server, such as POP3.
type Service struct {
	Host
	Upstream string // ServerOptions.Name
	// Mechanism and Initial are a SASL mechanism and its first message, which has all credentials.
	Mechanism string
	Initial   []byte
}

// Service returns the other services for an open account. While the account is open, the user stays on
// this server.
//
// Deprecated: Find the user's server before the login, and use LogIn.
func (s *Store) Service(account mailbox.AccountID) (Service, error) {
	acc := s.account(account)
	if acc == nil {
		return Service{}, s.noUser(context.Background(), "find the user's server")
	}
	out := Service{Upstream: acc.server.o.Name, Host: hostOf(acc.server.o.Dialer)}
	s.mu.Lock()
	af := acc.affinity
	s.mu.Unlock()
	if af != nil {
		out.Host = af.place.host()
	}
	credentials := acc.Credentials()
	var ok bool
	out.Mechanism, out.Initial, ok = credentials.SASL()
	if !ok {
		cause := errors.New("the name or the password has a character that is not allowed")
		return out, &mailbox.Error{Kind: mailbox.Cannot, Op: "log in to another service", Err: cause}
	}
	return out, nil
}

// A Visit keeps a user on one server while the caller connects to another service there.
type Visit struct {
	Host
	Address string          // of the IMAP server
	User    string          // the user's name there, if it is another one
	Lost    <-chan struct{} // closed when the caller must end its connections at once; may be nil
	Failed  func()          // tells that the server cannot be reached
	Done    func()          // ends the visit
}

// Visit finds the server that has the mail of the user with this normalised name. The error is of kind
// NonExistent if there is no such user, as far as the lookup knows.
//
// Deprecated: Find the user's server before the login, and use LogIn.
func (s *Store) Visit(ctx context.Context, name string) (*Visit, error) {
	sv := s.serverOf(name)
	if sv == nil {
		return nil, s.noUser(ctx, "find the user's server")
	}
	d := sv.o.Dialer
	v := &Visit{Address: d.Addr, Host: hostOf(d), Failed: func() {}, Done: func() {}}
	if sv.placed == nil {
		return v, nil
	}
	af, err := s.visit(ctx, sv.placed, Question{User: name, Delivery: true})
	if errors.Is(err, ErrCredentials) {
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: "find the user's server", Text: "no such user"}
	} else if errors.Is(err, ErrDisabled) {
		return nil, &mailbox.Error{Kind: mailbox.NoPerm, Op: "find the user's server", Text: "user is disabled"}
	} else if err != nil {
		return nil, err
	}
	p := &af.place
	v.Host = p.host()
	v.Address = p.Address
	v.User = p.User
	v.Lost = p.Lost
	v.Failed = af.server.Check
	v.Done = af.done
	return v, nil
}

// Reachable reports whether this node can reach one of the servers that Locate has named for a
// backend, as far as it knows.
//
// Deprecated: Find the user's server before the login, and use LogIn.
func (s *Store) Reachable(upstream, address string) bool {
	sv := s.serverNamed(upstream)
	return sv == nil || sv.placed == nil || sv.placed.reachable(endpoint{address, sv.o.Dialer.Security, false})
}

// A Host is the machine with a user's mail, for connections to its other services.
type Host struct {
	Name           string
	Plain          bool // without TLS
	AnyCertificate bool // the certificate is not verified
}

// hostOf returns the host of the first of a server's addresses.
func hostOf(d *imapclient.Dialer) Host {
	address, _, _ := strings.Cut(d.Addr, " ")
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return Host{Name: address, Plain: d.Security == imapclient.Plain}
}

func (p *Place) host() Host {
	h := hostOf(&imapclient.Dialer{Addr: p.Address, Security: p.Security})
	h.AnyCertificate = p.AnyCertificate
	return h
}
