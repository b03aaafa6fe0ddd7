package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/netip"
	"strings"

	"github.com/emersion/go-sasl"
	"github.com/xdg-go/scram"

	"github.com/starling-mail/starling/mailbox"
)

// The mechanisms of SCRAM with SHA-256 (RFC 7677). With SCRAMPlus, client and server also prove
// that both are ends of the same TLS connection (channel binding, RFC 5802 §6).
const (
	SCRAM     = "SCRAM-SHA-256"
	SCRAMPlus = "SCRAM-SHA-256-PLUS"
)

// A KeyStore has the keys of users for SCRAM; *Authenticator is one.
type KeyStore interface {
	// Keys returns the keys of a user. For an unknown user it returns keys that no password fits.
	Keys(ctx context.Context, user string) (Keys, error)
}

// Keys are the data with which the server verifies a client's proof. The client gets the salt and
// the number of iterations.
type Keys struct {
	hash   string // the stored hash; empty: no password fits
	stored scram.StoredCredentials
}

// A Proof replaces a password after an exchange by SCRAM or with a certificate. Only an Exchange
// can make one.
type Proof struct {
	// certified means that TLS has verified the client's certificate. Of the fields below, only
	// nonce is then set.
	certified bool

	hash  string // the hash whose keys were used
	fault string // the reason for the log if the proof is wrong
	err   error  // the keys could not be read
	// nonce differs for each exchange. So the throttle counts each wrong proof, also for the same
	// password.
	nonce string
}

// A scramServer is the server side of SCRAM.
type scramServer struct {
	exchange *Exchange
	plus     bool // the client has chosen SCRAMPlus
	asked    int  // number of challenges sent
	keys     Keys
	failed   error // the error of Exchange.Keys
	nonce    string
	// If the client names the server's certificate as the channel binding, there is a conversation
	// for each certificate that it may have got. Otherwise there is only one.
	conversations []*scram.ServerConversation
}

func (s *scramServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if len(response) > MaxResponseLen {
		return nil, false, ErrSASL
	}
	if s.asked == 0 {
		s.asked++
		if response == nil { // no initial response
			return nil, false, nil
		}
	}
	s.asked++
	switch s.asked {
	case 2:
		return s.begin(string(response))
	case 3:
		return s.finish(string(response))
	case 4: // the client has accepted the server's signature
		return nil, true, nil
	}
	return nil, false, sasl.ErrUnexpectedClientResponse
}

// begin handles the client's first message, and returns the salt and the number of iterations.
func (s *scramServer) begin(message string) ([]byte, bool, error) {
	server, err := scram.SHA256.NewServer(func(user string) (scram.StoredCredentials, error) {
		if s.conversations == nil {
			s.keys, s.failed = s.exchange.Keys(user)
		}
		return s.keys.stored, s.failed
	})
	if err != nil {
		return nil, false, err
	}
	s.nonce = rand.Text()
	server.WithNonceGenerator(func() string { return s.nonce }) // the same in all conversations
	var answer string
	for _, binding := range s.bindings(message) {
		c := server.NewConversationWithChannelBinding(binding)
		if s.plus {
			c = server.NewConversationWithChannelBindingRequired(binding)
		}
		answer, err = c.Step(message)
		if err != nil {
			return nil, false, s.refuse(c, answer)
		}
		s.conversations = append(s.conversations, c)
	}
	return []byte(answer), false, nil
}

// refuse returns the error for a refused first message.
func (s *scramServer) refuse(c *scram.ServerConversation, answer string) error {
	proof := Proof{err: s.failed, nonce: s.nonce}
	switch answer {
	case scram.ErrServerDoesSupportChannelBinding, scram.ErrChannelBindingNotSupported, scram.ErrUnsupportedChannelBindingType:
		proof.fault = "channel-binding"
	case scram.ErrUnknownUser: // the function Keys has failed
	default:
		return ErrSASL
	}
	return s.exchange.Login(Credentials{Identity: c.AuthzID(), User: c.Username(), Mechanism: SCRAM, Proof: &proof})
}

// finish verifies the client's proof, and returns the server's signature.
func (s *scramServer) finish(message string) ([]byte, bool, error) {
	proof := Proof{hash: s.keys.hash, fault: "wrong-password", nonce: s.nonce}
	if s.keys.hash == "" {
		proof.fault = "no-scram-keys"
	}
	var signature string
	mismatches := 0
	for _, c := range s.conversations {
		answer, err := c.Step(message)
		switch {
		case c.Valid():
			proof.fault, signature = "", answer
		case err != nil && answer == "":
			return nil, false, ErrSASL
		case answer == scram.ErrChannelBindingsDontMatch:
			mismatches++
		}
	}
	if mismatches == len(s.conversations) {
		proof.fault = "channel-binding"
	}
	c := s.conversations[0]
	err := s.exchange.Login(Credentials{Identity: c.AuthzID(), User: c.Username(), Mechanism: SCRAM, Proof: &proof})
	return []byte(signature), false, err
}

// bindings returns the channel bindings of the kind that the client's first message requests. If it
// requests none, the result only tells whether the server supports channel binding.
func (s *scramServer) bindings(message string) []scram.ChannelBinding {
	none := []scram.ChannelBinding{{}}
	if s.exchange.TLS == nil {
		return none
	}
	header, _, _ := strings.Cut(message, ",")
	kind, requested := strings.CutPrefix(header, "p=")
	if !requested {
		return []scram.ChannelBinding{{Type: scram.ChannelBindingTLSExporter, Data: []byte("unused")}}
	}
	if list := channelBindings(scram.ChannelBindingType(kind), s.exchange.TLS, s.exchange.Certificates); len(list) > 0 {
		return list
	}
	return none
}

// channelBindings returns the possible values of a channel binding (RFC 5929, RFC 9266).
func channelBindings(
	kind scram.ChannelBindingType,
	state *tls.ConnectionState,
	certificates []*x509.Certificate,
) (list []scram.ChannelBinding) {
	add := func(b scram.ChannelBinding, err error) {
		if err == nil && b.IsSupported() {
			list = append(list, b)
		}
	}
	switch kind {
	case scram.ChannelBindingTLSExporter:
		add(scram.NewTLSExporterBinding(state))
	case scram.ChannelBindingTLSUnique: // only in TLS 1.2
		add(scram.NewTLSUniqueBinding(state.TLSUnique), nil)
	case scram.ChannelBindingTLSServerEndpoint:
		for _, c := range certificates {
			add(scram.NewTLSServerEndpointBinding(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{c}}))
		}
	}
	return list
}

// Keys implements KeyStore. The salt for a user without SCRAM keys is always the same, as if the
// user had some. So it does not tell who has an account here.
func (a *Authenticator) Keys(ctx context.Context, user string) (Keys, error) {
	name := a.newRequest(netip.Addr{}, Credentials{User: user}, nil).name // in "alice*root", that of root
	if name != "" {
		u, err := a.usersFor(Credentials{}).User(ctx, name)
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return Keys{}, err
		}
		if stored, ok := scramCredentials(u.Password); ok {
			return Keys{hash: u.Password, stored: stored}, nil
		}
	}
	salt := hmac.New(sha256.New, a.o.SaltKey)
	salt.Write([]byte(name))
	keys := make([]byte, 2*sha256.Size)
	rand.Read(keys)
	return Keys{stored: scram.StoredCredentials{
		KeyFactors: scram.KeyFactors{Salt: string(salt.Sum(nil)[:saltLen]), Iters: a.o.Hasher.scram},
		StoredKey:  keys[:sha256.Size],
		ServerKey:  keys[sha256.Size:],
	}}, nil
}

// verifyProof finishes a login by SCRAM or with a certificate.
func (a *Authenticator) verifyProof(ctx context.Context, r request) (Login, error) {
	if r.Proof.err != nil {
		return Login{}, r.Proof.err
	}
	u, err := a.findVerified(ctx, r, r.name)
	method := BySCRAM
	switch {
	case err != nil && !errors.Is(err, ErrDisabled): // only a right proof may reveal a disabled user
		return Login{}, err
	case r.Proof.certified:
		method = ByCertificate
	case r.Proof.fault != "":
		return Login{}, wrongCredentials(r.Proof.fault)
	case u.Password != r.Proof.hash: // the password was changed during the exchange
		return Login{}, wrongCredentials("wrong-password")
	}
	if err != nil {
		return Login{}, err
	}
	return NewLogin(u, method), nil
}
