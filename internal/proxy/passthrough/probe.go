package passthrough

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/auth"
)

// ErrNoLogin is wrapped by the error of a Probe if the server offers none of the ways in which the node logs in.
var ErrNoLogin = errors.New("the server offers no login")

// farewellWait limits the wait for the answer to QUIT, which decides nothing.
const farewellWait = 500 * time.Millisecond

// loginMechanisms are those that Target.saslFor can return.
var loginMechanisms = []string{"PLAIN", "LOGIN", auth.XOAuth2, auth.OAuthBearer}

// Probe goes as far as a login does before it sends credentials, and says goodbye. t.Greeted gets the result of
// waiting for the server's first byte.
func Probe(ctx context.Context, service Service, t *Target, hostname string) error {
	nc, host, err := t.dial(ctx)
	if err != nil {
		t.greeted(ctx, err)
		return err
	}
	s := &server{lineConn: newLineConn(nc), Target: t, socket: nc, host: host, hostname: hostname}
	defer s.close()
	defer context.AfterFunc(ctx, s.close)()

	err = s.prepare(netip.Addr{})
	if err == nil {
		_, err = s.r.Peek(1)
	}
	err = cmp.Or(ctx.Err(), err) // after a timeout, err only says that the socket is closed
	t.greeted(ctx, err)
	if err != nil {
		return err
	}

	defer s.sayGoodbye(service)
	s.features, err = protocols[service].open(s)
	switch {
	case err != nil:
		return cmp.Or(ctx.Err(), err)
	case offersLogin(service, s.features):
		return nil
	case s.SendProxy: // the server's offer depends on the client in the header, and a probe has none
		return nil
	case s.TLS == nil:
		return fmt.Errorf("%w without TLS", ErrNoLogin)
	}
	return ErrNoLogin
}

// sayGoodbye keeps the server from logging a lost connection, which fail2ban may count.
func (s *server) sayGoodbye(service Service) {
	farewell := "QUIT"
	if service == ManageSieve {
		farewell = "LOGOUT"
	}
	s.SetDeadline(time.Now().Add(farewellWait))
	if err := s.say(farewell); err == nil {
		s.line() // the result of the probe is known
	}
}

// offersLogin reports whether the features of a server have a way in which the node can log in, or show nothing.
func offersLogin(service Service, features []string) bool {
	switch service {
	case POP3:
		refusesCapa := len(features) == 0 || slices.Equal(features, []string{trusts})
		_, hasUser := fields(features, "USER")
		offered, _ := fields(features, "SASL")
		return refusesCapa || hasUser || hasLoginMechanism(offered)
	case ManageSieve:
		offered, _ := fields(features, `"SASL"`)
		return hasLoginMechanism(unquoted(offered))
	}
	return hasLoginMechanism(smtpMechanisms(features)) || takesLoginByXClient(features)
}

func hasLoginMechanism(offered []string) bool {
	return slices.ContainsFunc(loginMechanisms, func(mechanism string) bool { return has(offered, mechanism) })
}
