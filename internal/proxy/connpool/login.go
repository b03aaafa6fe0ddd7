package connpool

import (
	"context"
	"net/netip"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A Login has the credentials for an account.
type Login struct {
	Auth imapclient.Auth // the client's credentials, which the server verifies
	// Pool has the credentials for further connections, such as a master user's. If it is nil, Auth
	// is used.
	Pool *imapclient.Auth
	// Verified says that the caller has verified Auth itself. Then even the first connection uses Pool.
	Verified bool
	// Acting says that Auth belongs to another user with the right to act for the account's user.
	// That user may have fewer rights than the master user, so Pool is used only with Verified.
	Acting bool
	// Remote is the client's address. It is sent to the server if Options.Forward is set or the
	// server is Dovecot.
	Remote netip.Addr
	// Verifier, if not nil, must accept Auth too when the pool verifies it again. With Verified, it
	// decides alone.
	Verifier Verifier
	// Fence, if not nil, is asked before each write to the server.
	Fence Fence
}

// A Verifier verifies the credentials of one login without the server, for example in a directory.
type Verifier interface {
	// Accepts reports whether the login would succeed again. The error means that this is unknown.
	Accepts(context.Context) (bool, error)
}

// A Fence keeps a node from writing to a server that it must not use any more.
type Fence interface {
	// Held returns nil while the node may write.
	Held() error
}

func (l *Login) pool() imapclient.Auth {
	if l.Pool != nil {
		return *l.Pool
	}
	return l.Auth
}

// own returns the credentials for a connection that verifies the login.
func (l *Login) own() imapclient.Auth {
	if l.Verified {
		return l.pool()
	}
	return l.Auth
}

// expires reports whether further connections would log in with a client's token.
func (l *Login) expires() bool {
	auth := l.pool()
	if l.Acting && !l.Verified {
		auth = l.Auth
	}
	mechanism, _, _ := auth.SASL()
	return mechanism != "PLAIN" && auth.Source() == nil
}
