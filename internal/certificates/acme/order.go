package acme

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/httpclient"
)

const (
	orderTimeout   = 5 * time.Minute // for getting a certificate
	requestTimeout = time.Minute     // for one request to the authority
)

// client returns a client of the authority. Call done after the last request.
func (m *Manager) client() (_ *acme.Client, done func()) {
	client := httpclient.New(httpclient.Options{
		Timeout:         requestTimeout,
		Roots:           m.o.Roots,
		RenewedRoots:    cafile.Follow(m.o.RootsFile),
		FollowRedirects: true,
	})
	return &acme.Client{
		Directory:    m.o.Directory,
		HTTPClient:   client,
		UserAgent:    "starling",
		PollInterval: time.Second,
		PollTimeout:  orderTimeout,
	}, client.CloseIdleConnections
}

// order gets a certificate, and returns its private key and its chain in PEM. The authority learns
// which certificate the new one replaces (RFC 9773 §5); nil: none.
func (m *Manager) order(ctx context.Context, key *ecdsa.PrivateKey, replaces *x509.Certificate) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	client, done := m.client()
	defer done()
	account, err := m.register(ctx, client, key)
	if err != nil {
		return nil, fmt.Errorf("account at %s: %w", m.o.Directory, err)
	}
	own, text, err := newKey()
	if err != nil {
		return nil, err
	}
	request, err := acmez.NewCSR(own, m.o.Domains)
	if err != nil {
		return nil, err
	}
	params, err := acmez.OrderParametersFromCSR(account, request)
	if err != nil {
		return nil, err
	}
	params.Profile, params.Replaces = m.o.Profile, replaces
	issuer := acmez.Client{Client: client, ChallengeSolvers: map[string]acmez.Solver{acme.ChallengeTypeHTTP01: solver{}}}
	chains, err := issuer.ObtainCertificate(ctx, params)
	if err != nil {
		return nil, err
	}
	if len(chains) == 0 {
		return nil, errors.New("the authority has sent no certificate")
	}
	return join(text, chains[0].ChainPEM)
}

// register returns the account at the authority, and creates it if necessary.
func (m *Manager) register(ctx context.Context, client *acme.Client, key *ecdsa.PrivateKey) (acme.Account, error) {
	account, err := client.GetAccount(ctx, acme.Account{PrivateKey: key})
	if problem, ok := errors.AsType[acme.Problem](err); !ok || problem.Type != acme.ProblemTypeAccountDoesNotExist {
		return account, err
	}
	account = acme.Account{PrivateKey: key, TermsOfServiceAgreed: true} // the configuration has accepted the terms
	if m.o.Email != "" {
		account.Contact = []string{"mailto:" + m.o.Email}
	}
	if m.o.Binding.KeyID != "" {
		if err := account.SetExternalAccountBinding(ctx, client, m.o.Binding); err != nil {
			return account, err
		}
	}
	return client.NewAccount(ctx, account)
}

// A solver has nothing to do: ServeHTTP can answer all questions.
type solver struct{}

func (solver) Present(context.Context, acme.Challenge) error { return nil }
func (solver) CleanUp(context.Context, acme.Challenge) error { return nil }

// join returns a private key and a certificate chain, both in PEM, as one file. It checks that they
// fit together.
func join(key, chain []byte) ([]byte, error) {
	b := bytes.Join([][]byte{key, chain}, nil)
	if _, err := tls.X509KeyPair(b, b); err != nil {
		return nil, fmt.Errorf("the authority has issued an unusable certificate: %w", err)
	}
	return b, nil
}
