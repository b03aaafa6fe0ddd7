package auth

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"

	"github.com/emersion/go-sasl"
)

// MaxResponseLen is the largest length of a response from a SASL client, in bytes after decoding
// base64. It allows two names, a password and the separators.
const MaxResponseLen = 2*MaxNameLen + MaxPasswordLen + 2

// ErrSASL means that a client's response does not follow its mechanism.
var ErrSASL = errors.New("malformed SASL response")

// Mechanisms returns the SASL mechanisms that use passwords, by their names in AUTH= capabilities.
func Mechanisms() []string { return []string{sasl.Plain, sasl.Login} }

// An Exchange has the data and functions that the server side of a SASL exchange needs.
type Exchange struct {
	// Login verifies credentials. The exchange calls it once, when it has all of them. An error of
	// Login ends the exchange. Only if a token is refused, the client must first answer one more
	// challenge.
	Login func(Credentials) error

	// Keys returns the keys of a user for SCRAM. Nil: there is no SCRAM.
	Keys func(user string) (Keys, error)
	// TLS is the state of the client's TLS connection; nil if there is none, or if it ends at
	// another server. Certificates has all certificates that the client may have got from this
	// server.
	TLS          *tls.ConnectionState
	Certificates []*x509.Certificate
	// Certified is the name of the user whom the client's certificate names. Empty: the client has
	// no valid certificate.
	Certified string
}

// NewSASLServer returns the server side of a mechanism that needs only the function Login of an
// Exchange.
func NewSASLServer(mechanism string, login func(Credentials) error) (sasl.Server, bool) {
	return Exchange{Login: login}.Server(mechanism)
}

// Server returns the server side of a mechanism. It returns false if the mechanism is unknown, or
// needs a part of the Exchange that is missing.
func (e Exchange) Server(mechanism string) (sasl.Server, bool) {
	login := e.Login
	switch strings.ToUpper(mechanism) {
	case sasl.External:
		return sasl.NewExternalServer(func(identity string) error {
			proof := &Proof{certified: true, nonce: rand.Text()}
			return login(Credentials{Identity: identity, User: e.Certified, Mechanism: sasl.External, Proof: proof})
		}), e.Certified != ""
	case SCRAM:
		return &scramServer{exchange: &e}, e.Keys != nil
	case SCRAMPlus:
		return &scramServer{exchange: &e, plus: true}, e.Keys != nil && e.TLS != nil
	case sasl.Plain:
		return &plainServer{sasl.NewPlainServer(func(identity, user, password string) error {
			return login(Credentials{Identity: identity, User: user, Password: password})
		})}, true
	case sasl.Login:
		return &loginServer{login: login}, true
	case OAuthBearer:
		return &bearerServer{mechanism: OAuthBearer, parse: parseOAuthBearer, login: login}, true
	case XOAuth2:
		return &bearerServer{mechanism: XOAuth2, parse: parseXOAuth2, login: login}, true
	}
	return nil, false
}

// A plainServer is the server for PLAIN of go-sasl, with a limit for the response.
type plainServer struct{ sasl.Server }

func (s *plainServer) Next(response []byte) ([]byte, bool, error) {
	// RFC 4616 §2: the response has two NULs and a non-empty password.
	if response != nil && (len(response) > MaxResponseLen || strings.Count(string(response), "\x00") != 2) {
		return nil, false, ErrSASL
	}
	return s.Server.Next(response)
}

// A loginServer asks for the name, then for the password (draft-murchison-sasl-login). The
// mechanism is obsolete, but some clients have no other.
type loginServer struct {
	login func(Credentials) error
	asked int // number of challenges sent
	user  string
}

func (s *loginServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if len(response) > MaxResponseLen {
		return nil, false, ErrSASL
	}
	if s.asked == 0 {
		s.asked++
		if response == nil { // no initial response: send the first challenge
			return []byte("Username:"), false, nil
		}
	}
	switch s.asked {
	case 1:
		s.asked, s.user = 2, string(response)
		return []byte("Password:"), false, nil
	case 2:
		s.asked = 3
		return nil, true, s.login(Credentials{User: s.user, Password: string(response)})
	}
	return nil, false, sasl.ErrUnexpectedClientResponse
}
