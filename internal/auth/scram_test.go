package auth

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/xdg-go/scram"

	"github.com/starling-mail/starling/mailbox"
)

// newSCRAMServer returns a server whose new password hashes are keys for SCRAM. The password of
// alice has characters that clients prepare.
func newSCRAMServer(t *testing.T, change func(*Options)) *testServer {
	t.Helper()
	hasher, err := NewHasher(HashOptions{Memory: 64, Time: 1, SCRAM: 4096})
	if err != nil {
		t.Fatal(err)
	}
	s := newTestServer(t, func(o *Options) {
		o.Hasher = hasher
		if change != nil {
			change(o)
		}
	})
	if err := s.SetPassword(t.Context(), "alice", scramPassword); err != nil {
		t.Fatal(err)
	}
	return s
}

const scramPassword = "ge\u2460heim" // with "1" in a circle

// talk runs an exchange between a client and the server, and returns the error with which the
// server ends it. If there is none, the client has verified the server's signature.
func talk(t *testing.T, s *testServer, mechanism string, e Exchange, client *scram.ClientConversation) (err error) {
	t.Helper()
	e.Keys = func(user string) (Keys, error) { return s.Keys(t.Context(), user) }
	e.Login = func(c Credentials) error {
		_, err := s.Authenticate(t.Context(), testRemote, c)
		return err
	}
	server, ok := e.Server(mechanism)
	if !ok {
		t.Fatalf("%s is not offered", mechanism)
	}
	var challenge []byte
	done := false
	for response := []byte(nil); !done; {
		if challenge, done, err = server.Next(response); err != nil {
			return err
		}
		answer, err := client.Step(string(challenge))
		if err != nil && !done {
			t.Fatalf("client: %v", err)
		}
		response = []byte(answer)
	}
	if !client.Valid() {
		t.Error("the client has not verified the server")
	}
	return nil
}

func scramClient(t *testing.T, user, password, identity string) *scram.Client {
	t.Helper()
	c, err := scram.SHA256.NewClient(user, password, identity)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestSCRAM logs in with right and wrong passwords, and as users who do not exist or have no keys.
func TestSCRAM(t *testing.T) {
	var log bytes.Buffer
	s := newSCRAMServer(t, func(o *Options) { o.Throttle.Disabled, o.Log = true, zerolog.New(&log) })
	for _, name := range []string{"dora", "a,b=c"} {
		if _, err := s.Add(t.Context(), NewUser{Name: name, Password: "secret"}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Disable(t.Context(), "dora"); err != nil {
		t.Fatal(err)
	}
	old, err := newTestHasher(t).Hash(t.Context(), "secret")
	if err != nil {
		t.Fatal(err)
	}
	s.store.users["old@example.org"] = mailbox.User{Name: "old@example.org", Password: old, Account: mailbox.NewAccountID()}
	s.store.users["damaged@example.org"] = mailbox.User{Name: "damaged@example.org", Password: scramPrefix + "4096,c2FsdA=="}
	if got := s.Mechanisms(); !slices.Equal(got, []string{"PLAIN", "LOGIN", "SCRAM-SHA-256"}) {
		t.Error(got)
	}
	for _, c := range []struct {
		user, password, identity string
		want                     error
		reason                   string
	}{
		{"alice", scramPassword, "", nil, ""},
		{"AL@example.org", scramPassword, "alice", nil, ""},
		{"a,b=c", "secret", "", nil, ""},
		{"alice", "secret", "", ErrCredentials, "wrong-password"},
		{"nobody", "secret", "", ErrCredentials, "unknown-user"},
		{"old", "secret", "", ErrCredentials, "no-scram-keys"},
		{"damaged", "secret", "", ErrCredentials, "no-scram-keys"},
		{"dora", "secret", "", ErrDisabled, ""},
		{"dora", "wrong", "", ErrCredentials, "wrong-password"},
	} {
		log.Reset()
		err := talk(t, s, SCRAM, Exchange{}, scramClient(t, c.user, c.password, c.identity).NewConversation())
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		if c.reason != "" && !strings.Contains(log.String(), `"reason":"`+c.reason+`"`) {
			t.Errorf("%+v: the log has %s", c, log.String())
		}
	}
	if err := talk(t, s, SCRAM, Exchange{}, scramClient(t, "alice", scramPassword, "dora").NewConversation()); mailbox.KindOf(err) != mailbox.NoPerm {
		t.Errorf("alice logs in for another user: got %v, want an error of kind NoPerm", err)
	}
	// After a login with the password, the user has keys.
	s.o.Renew = s.store.RenewPassword
	if _, err := s.tryPassword(t.Context(), testRemote, "old", "secret"); err != nil {
		t.Fatal(err)
	}
	if err := talk(t, s, SCRAM, Exchange{}, scramClient(t, "old", "secret", "").NewConversation()); err != nil {
		t.Errorf("SCRAM fails after a login with the password: %v", err)
	}
	s.store.fail = &mailbox.Error{Kind: mailbox.Unavailable, Op: "user"}
	if err := talk(t, s, SCRAM, Exchange{}, scramClient(t, "alice", scramPassword, "").NewConversation()); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("the store does not answer: got %v, want an error of kind Unavailable", err)
	}
}

// TestAdminLoginBySCRAM: an administrator can log in for a user with the administrator's password,
// but not with the user's.
func TestAdminLoginBySCRAM(t *testing.T) {
	s := newSCRAMServer(t, func(o *Options) { o.AdminLogin = true })
	if _, err := s.Add(t.Context(), NewUser{Name: "root", Password: "master", Admin: true}); err != nil {
		t.Fatal(err)
	}
	if err := talk(t, s, SCRAM, Exchange{}, scramClient(t, "alice*root", "master", "").NewConversation()); err != nil {
		t.Errorf("login as alice*root: %v", err)
	}
	if err := talk(t, s, SCRAM, Exchange{}, scramClient(t, "alice*root", scramPassword, "").NewConversation()); !errors.Is(err, ErrCredentials) {
		t.Errorf("login as alice*root with the password of alice: got %v, want ErrCredentials", err)
	}
}

// TestUnknownSalts: the first challenge does not tell whether a user exists.
func TestUnknownSalts(t *testing.T) {
	s := newSCRAMServer(t, func(o *Options) { o.SaltKey = []byte("key") })
	again := newSCRAMServer(t, func(o *Options) { o.SaltKey = []byte("key") })
	first, err := s.Keys(t.Context(), "nobody")
	if err != nil {
		t.Fatal(err)
	}
	second, err := again.Keys(t.Context(), "NOBODY@example.org")
	if err != nil || first.stored.KeyFactors != second.stored.KeyFactors {
		t.Errorf("the salt has changed, %v", err)
	}
	alice, err := s.Keys(t.Context(), "alice")
	if err != nil || len(alice.stored.Salt) != len(first.stored.Salt) || alice.stored.Iters != first.stored.Iters {
		t.Errorf("the salt of an unknown user has another form, %v", err)
	}
	if other, err := s.Keys(t.Context(), "somebody"); err != nil || other.stored.Salt == first.stored.Salt {
		t.Errorf("two users have the same salt, %v", err)
	}
}

// TestGuessingBySCRAM: wrong proofs are slowed down like wrong passwords.
func TestGuessingBySCRAM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSCRAMServer(t, nil)
		start := time.Now()
		for range 4 {
			if err := talk(t, s, SCRAM, Exchange{}, scramClient(t, "alice", "guess", "").NewConversation()); !errors.Is(err, ErrCredentials) {
				t.Fatal(err)
			}
		}
		if waited, want := time.Since(start), 3500*time.Millisecond; waited != want {
			t.Errorf("four attempts took %v, want %v", waited, want)
		}
	})
}

func selfSigned(t testing.TB) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

// tlsStates returns the states of both ends of a TLS connection, and the server's certificate.
func tlsStates(t testing.TB, version uint16) (client, server tls.ConnectionState, certificate *x509.Certificate) {
	t.Helper()
	cert := selfSigned(t)
	near, far := net.Pipe()
	s := tls.Server(far, &tls.Config{Certificates: []tls.Certificate{cert}, MaxVersion: version})
	c := tls.Client(near, &tls.Config{InsecureSkipVerify: true, MaxVersion: version})
	done := make(chan error, 1)
	go func() {
		err := s.Handshake()
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		done <- err
	}()
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	near.Close()
	far.Close()
	return c.ConnectionState(), s.ConnectionState(), cert.Leaf
}

// TestChannelBinding: with SCRAM-SHA-256-PLUS, an attacker between client and server has another
// TLS connection with each of them, and cannot use the client's proof.
func TestChannelBinding(t *testing.T) {
	var log bytes.Buffer
	s := newSCRAMServer(t, func(o *Options) { o.Throttle.Disabled, o.Log = true, zerolog.New(&log) })
	must := func(b scram.ChannelBinding, err error) scram.ChannelBinding {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	newest, server13, certificate := tlsStates(t, tls.VersionTLS13)
	older, server12, _ := tlsStates(t, tls.VersionTLS12)
	attacker, _, _ := tlsStates(t, tls.VersionTLS13)
	certificates := []*x509.Certificate{selfSigned(t).Leaf, certificate}
	with13, with12 := Exchange{TLS: &server13, Certificates: certificates}, Exchange{TLS: &server12}
	for name, c := range map[string]struct {
		mechanism string
		exchange  Exchange
		binding   scram.ChannelBinding
		want      bool
	}{
		"tls-exporter":                   {SCRAMPlus, with13, must(scram.NewTLSExporterBinding(&newest)), true},
		"tls-server-end-point":           {SCRAMPlus, with13, must(scram.NewTLSServerEndpointBinding(&newest)), true},
		"tls-unique":                     {SCRAMPlus, with12, scram.NewTLSUniqueBinding(older.TLSUnique), true},
		"tls-unique with TLS 1.3":        {SCRAMPlus, with13, scram.NewTLSUniqueBinding([]byte("x")), false},
		"attacker, tls-exporter":         {SCRAMPlus, with13, must(scram.NewTLSExporterBinding(&attacker)), false},
		"attacker, tls-server-end-point": {SCRAMPlus, with13, must(scram.NewTLSServerEndpointBinding(&attacker)), false},
		"without binding":                {SCRAM, with13, scram.ChannelBinding{}, true},
		"without TLS":                    {SCRAM, Exchange{}, scram.ChannelBinding{}, true},
		"PLUS without binding":           {SCRAMPlus, with13, scram.ChannelBinding{}, false},
		"binding without TLS":            {SCRAM, Exchange{}, must(scram.NewTLSExporterBinding(&newest)), false},
		"binding by the other mechanism": {SCRAM, with13, must(scram.NewTLSExporterBinding(&newest)), true},
	} {
		log.Reset()
		client := scramClient(t, "alice", scramPassword, "")
		conversation := client.NewConversation()
		if c.binding.IsSupported() {
			conversation = client.NewConversationWithChannelBinding(c.binding)
		}
		err := talk(t, s, c.mechanism, c.exchange, conversation)
		if (err == nil) != c.want || err != nil && !errors.Is(err, ErrCredentials) {
			t.Errorf("%s: %v", name, err)
		}
		if err != nil && !strings.Contains(log.String(), `"reason":"channel-binding"`) {
			t.Errorf("%s: the log has %s", name, log.String())
		}
	}
	// An attacker has removed -PLUS from the list of mechanisms.
	deceived := func(e Exchange) error {
		return talk(t, s, SCRAM, e, scramClient(t, "alice", scramPassword, "").NewConversationAdvertisingChannelBinding())
	}
	if err := deceived(with13); !errors.Is(err, ErrCredentials) {
		t.Errorf("a client that saw no -PLUS: got %v, want ErrCredentials", err)
	}
	if err := deceived(Exchange{}); err != nil {
		t.Errorf("without TLS there is no -PLUS, but the login fails: %v", err)
	}
	if _, ok := (Exchange{Keys: with13.Keys, TLS: with13.TLS}).Server(SCRAMPlus); ok {
		t.Error("SCRAM-SHA-256-PLUS is offered without keys")
	}
}

// FuzzSCRAM checks that no messages cause a panic or a login.
func FuzzSCRAM(f *testing.F) {
	f.Add("n,,n=alice,r=fyko", "c=biws,r=fyko,p=AAAA")
	f.Add("p=tls-server-end-point,a=al=2Cice,n=al=3Dice,r=x,ext=1", "c=,r=,p=")
	f.Add("y,,n=,r=", "")
	f.Add("p=tls-exporter,,m=1,n=a,r=b", "c=biws,r=b,x,p=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=")
	hash, err := newSCRAM("secret", make([]byte, saltLen), 4096)
	if err != nil {
		f.Fatal(err)
	}
	keys := Keys{hash: hash}
	keys.stored, _ = scramCredentials(keys.hash)
	_, state, certificate := tlsStates(f, tls.VersionTLS13)
	f.Fuzz(func(t *testing.T, first, final string) {
		for _, mechanism := range []string{SCRAM, SCRAMPlus} {
			e := Exchange{Keys: func(string) (Keys, error) { return keys, nil }, TLS: &state, Certificates: []*x509.Certificate{certificate}}
			e.Login = func(c Credentials) error {
				if c.Proof.fault == "" {
					t.Errorf("%q, %q: accepted", first, final)
				}
				return ErrCredentials
			}
			s, _ := e.Server(mechanism)
			challenge, _, err := s.Next([]byte(first))
			if err != nil {
				continue
			}
			// The client must repeat the nonce.
			nonce, _, _ := strings.Cut(strings.TrimPrefix(string(challenge), "r="), ",")
			_, done, err := s.Next([]byte(strings.Replace(final, "r=", "r="+nonce, 1)))
			if done || err == nil {
				t.Errorf("%q, %q: no error", first, final)
			}
		}
	})
}

func TestSCRAMPlusNeedsTLS(t *testing.T) {
	e := Exchange{Keys: func(string) (Keys, error) { return Keys{}, nil }}
	if _, offered := e.Server(SCRAMPlus); offered {
		t.Error("it is offered without TLS")
	}
}

// TestSCRAMPlusWithSeveralCertificates: the server does not know which one the client has seen.
func TestSCRAMPlusWithSeveralCertificates(t *testing.T) {
	s := newSCRAMServer(t, nil)
	client, server, seen := tlsStates(t, tls.VersionTLS13)
	_, _, other := tlsStates(t, tls.VersionTLS13)
	binding, err := scram.NewTLSServerEndpointBinding(&client)
	succeed(t, err)
	for _, certificates := range [][]*x509.Certificate{{seen, other}, {other, seen}} {
		conversation := scramClient(t, "alice", scramPassword, "").NewConversationWithChannelBinding(binding)
		succeed(t, talk(t, s, SCRAMPlus, Exchange{TLS: &server, Certificates: certificates}, conversation))
	}
}

// TestLengthOfSASLResponses pads the first response of each mechanism to its limit, and beyond it.
func TestLengthOfSASLResponses(t *testing.T) {
	s := newSCRAMServer(t, nil)
	e := Exchange{
		Keys:  func(user string) (Keys, error) { return s.Keys(t.Context(), user) },
		Login: func(Credentials) error { return nil },
	}
	for _, c := range []struct {
		mechanism, start, end string
		limit                 int
	}{
		{SCRAM, "n,,n=alice,r=", "", MaxResponseLen},
		{OAuthBearer, "n,,\x01host=", "\x01auth=Bearer token\x01\x01", MaxTokenLen + 2*MaxNameLen},
	} {
		for length, want := range map[int]error{c.limit: nil, c.limit + 1: ErrSASL} {
			server, _ := e.Server(c.mechanism)
			response := c.start + strings.Repeat("x", length-len(c.start)-len(c.end)) + c.end
			if _, _, err := server.Next([]byte(response)); !errors.Is(err, want) {
				t.Errorf("%s with %d bytes: got %v, want %v", c.mechanism, length, err, want)
			}
		}
	}
}
