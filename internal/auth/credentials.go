package auth

import (
	"context"
	"net/netip"
	"time"
)

// Credentials are a user name and a password or token, as sent by a client.
type Credentials struct {
	// Identity is the name of the user that the client wants to act for (authzid, RFC 4616 §2). If
	// Identity is empty, the client acts for the user who logs in.
	Identity string
	User     string // as the client wrote it
	Password string // from PLAIN, LOGIN and the command LOGIN
	// Token and Mechanism are set for OAUTHBEARER and XOAUTH2. Password is empty then. A Proof has
	// a Mechanism too.
	Token, Mechanism string
	Proof            *Proof // from SCRAM or EXTERNAL, instead of a password
	Protocol         string // ProtocolIMAP, ProtocolSMTP, ProtocolPOP3 or ProtocolSieve; empty: ProtocolIMAP
	// Port is the port to which the client has connected, and Attempt counts the logins on its
	// connection, from 1. Sources may decide by them. 0: not known.
	Port    uint16
	Attempt int
	// Peer is the address of a webmail server that has reported the client's address; otherwise zero.
	Peer netip.Addr
	// EnforcesReadOnly means that the caller lets the client change nothing if the AppPassword of the
	// login's result is read-only. Without it, such passwords are rejected.
	EnforcesReadOnly bool
	// Uncached is for access that outlasts a connection. The login does not use the cache, which may
	// have a password that another node has replaced.
	Uncached bool

	appPasswordVerified bool
}

// String hides the content, so that no password is logged by mistake.
func (Credentials) String() string { return "(credentials)" }

// GoString hides the content too.
func (Credentials) GoString() string { return "auth.Credentials{}" }

func (c *Credentials) hasToken() bool { return c.Mechanism != "" && c.Proof == nil }

func (c *Credentials) secret() string {
	if c.Proof != nil {
		return c.Proof.nonce
	}
	return c.Password + c.Token
}

// A RefusedError is a refusal by a server or a source, with its own words for the client.
type RefusedError struct {
	Err  error         // wraps ErrCredentials, ErrDisabled or ErrExpired
	Code string        // an IMAP response code with its arguments, such as "ALERT"; may be empty
	Text string        // not empty
	Wait time.Duration // Authenticate delays the refusal by this time
}

func (e *RefusedError) Error() string { return e.Err.Error() + ": " + e.Text }

func (e *RefusedError) Unwrap() error { return e.Err }

// A Verifier checks credentials in place of Upstreams.Verify, see Authenticator.AuthenticateWith.
type Verifier func(ctx context.Context, remote netip.Addr, name string, c Credentials) (Login, error)

// Upstreams are other servers that verify the logins of their own users. The methods may be called
// from any number of goroutines.
type Upstreams interface {
	// Serves reports whether the user with this normalised name belongs to a backend. It returns
	// immediately.
	Serves(name string) bool

	// Verify lets the user's backend check the credentials of a client with the address remote.
	// name and c.Identity are normalised. After each successful login, the caller of Authenticate must
	// call EndLogin of the store when the client disconnects (mailstore.Logins), or in relay mode only
	// Release of the Credential. Until then, the implementation may keep the credentials in memory. It
	// must not store them anywhere else.
	//
	// The error is ErrCredentials, ErrDisabled or ErrExpired. It is of kind NoPerm if the user may
	// not act for c.Identity, and of kind Unavailable, Limit or InUse if the credentials were not
	// checked.
	Verify(ctx context.Context, remote netip.Addr, name string, c Credentials) (Login, error)

	// Mechanisms returns the mechanisms that at least one backend supports: OAuthBearer, XOAuth2,
	// both or none.
	Mechanisms() []string
}
