// Package acme gets the server's certificate from a certificate authority by the protocol ACME (RFC
// 8555), and renews it. All nodes of a cluster share one certificate, which one of them renews.
//
// The client is acmez, which is small and has renewal information (RFC 9773). autocert does not
// report failed renewals, and certmagic and lego bring listeners and files of their own.
//
// Domains are validated by HTTP-01. The response depends only on the challenge and the account's
// key, so each node can answer without asking another one. The key, the certificate and the time of
// the next attempt are one small file, in a directory or in PostgreSQL. A node locks it while it
// renews, and the others read it once a minute. Each combination of CA and domains has its own
// certificate there, so nodes with different configurations do not replace each other's.
//
// The result is a file like those of tls.certificates, so reloads, warnings and metrics work for it
// too.
package acme

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
)

// A Store keeps the data that all nodes share: the account's key, the certificate and its key.
type Store interface {
	// Load returns the stored data, or nil if there is none.
	Load(ctx context.Context) ([]byte, error)
	// Update calls change with the stored data, and stores the result. If change returns an error,
	// nothing is stored. While change runs, Update returns ErrBusy to all other nodes.
	Update(ctx context.Context, change func(old []byte) ([]byte, error)) error
}

// ErrBusy means that another node is changing the stored data.
var ErrBusy = errors.New("acme: another node is changing the certificate")

// Options configure a Manager.
type Options struct {
	Domains   []string       // names in the certificate
	Email     string         // for messages from the authority; may be empty
	Directory string         // URL of the authority
	Profile   string         // the kind of certificate, by a name of the authority; empty: its default
	Binding   Binding        // the customer's account at the authority (RFC 8555 §7.3.4); may be empty
	Roots     *x509.CertPool // of the authority's own server; nil: those of the system
	RootsFile string         // if set, the file of Roots, which is read again when it changes
	Store     Store
	File      string        // this node's copy of the certificate and its key
	Changed   func() error  // called after File has changed
	Every     time.Duration // between two looks at the store; 0: a minute
	Log       zerolog.Logger
}

// A Binding names the account of a customer at the authority. MACKey is in Base64 for URLs, without
// padding.
type Binding = acme.EAB

// A Manager keeps the certificate of one node up to date. As an http.Handler, it answers the
// authority's questions.
type Manager struct {
	o       Options
	request string                           // names the authority and the domains
	account atomic.Pointer[ecdsa.PrivateKey] // nil until it was loaded
	domains atomic.Pointer[[]string]         // from SetDomains, until Run applies them
	lookups chan struct{}                    // has one element while a request loads the account
	retry   chan struct{}                    // see Retry
	changed bool                             // File has changed, and Options.Changed has not succeeded yet
	// unsaved is the result of an attempt that the store does not have yet, for example because the
	// disk is full. It is stored later, without asking the authority for another certificate.
	unsaved *certificate
}

// New returns a Manager. Call Run to begin.
func New(o Options) *Manager {
	o.Every = cmp.Or(o.Every, time.Minute)
	return &Manager{o: o, request: requestOf(o), lookups: make(chan struct{}, 1), retry: make(chan struct{}, 1)}
}

// requestOf returns the name under which the certificate for o is stored.
func requestOf(o Options) string {
	request := strings.Join(append([]string{o.Directory}, slices.Sorted(slices.Values(o.Domains))...), " ")
	if o.Profile != "" {
		request += " profile=" + o.Profile
	}
	return request
}

// SetDomains replaces Options.Domains from the next check on, which Retry starts immediately. The
// current certificate stays until the authority has issued the new one. domains must not be empty.
func (m *Manager) SetDomains(domains []string) { m.domains.Store(new(slices.Clone(domains))) }

// applyDomains applies the last call of SetDomains.
func (m *Manager) applyDomains() {
	domains := m.domains.Swap(nil)
	if domains == nil {
		return
	}
	m.o.Domains = *domains
	request := requestOf(m.o)
	if request != m.request {
		m.request = request
		m.unsaved = nil // it is for the old names
	}
}

// Run renews the certificate when necessary, and takes over the certificates that other nodes have
// got, until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	tick := time.NewTicker(m.o.Every)
	defer tick.Stop()
	for now := false; ; {
		if err := m.round(ctx, now); err != nil && !errors.Is(err, ErrBusy) && ctx.Err() == nil {
			m.o.Log.Error().Err(err).Msg("the automatic certificate cannot be kept up to date")
		}
		select {
		case <-tick.C:
			now = false
		case <-m.retry:
			now = true
		case <-ctx.Done():
			return
		}
	}
}

// Retry makes Run try again immediately if the last renewal has failed.
func (m *Manager) Retry() { pause.Wake(m.retry) }

// round does everything that is necessary at this moment. If now is true, it does not wait after
// failed attempts.
func (m *Manager) round(ctx context.Context, now bool) error {
	m.applyDomains()
	s, err := m.load(ctx)
	if err != nil {
		return err
	}
	if s.Accounts[m.o.Directory] == "" {
		// The account is stored before the authority knows it. So all nodes can answer its questions.
		s, err = m.update(ctx, m.newAccount)
		if err != nil {
			return err
		}
	}
	if err := m.adopt(s); err != nil {
		return err
	}
	s, err = m.askAuthority(ctx, s, now)
	if err != nil {
		return err
	}
	due := func(s *state) bool {
		c := s.Certificates[m.request]
		return c.due(time.Now()) && (now || !c.paused(time.Now()))
	}
	if !due(s) {
		return nil
	}
	s, err = m.update(ctx, func(s *state) error {
		if !due(s) {
			return nil // another node has just renewed the certificate
		}
		return m.renew(ctx, s)
	})
	if err != nil {
		return err
	}
	m.unsaved = nil
	return m.adopt(s)
}

// askAuthority asks the authority when to renew the certificate, if it is time for this question or
// now is true. One node asks for all.
func (m *Manager) askAuthority(ctx context.Context, s *state, now bool) (*state, error) {
	askable := func(s *state) bool {
		c := s.Certificates[m.request]
		return c.PEM != "" && (now || c.askable(time.Now()))
	}
	if !askable(s) {
		return s, nil
	}
	return m.update(ctx, func(s *state) error {
		if askable(s) { // no other node has just asked
			s.Certificates[m.request] = m.ask(ctx, s.Certificates[m.request])
		}
		return ctx.Err()
	})
}

// renew gets a new certificate. If this fails, it records when to try again.
func (m *Manager) renew(ctx context.Context, s *state) error {
	if m.unsaved == nil {
		a, err := parseKey(s.Accounts[m.o.Directory])
		if err != nil {
			return err
		}
		c := s.Certificates[m.request]
		var old *x509.Certificate
		if c.Failures == 0 && !c.expired(time.Now()) { // some authorities refuse to replace certificates that they do not know
			old = leafOf([]byte(c.PEM))
		}
		issued, err := m.order(ctx, a, old)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			c = certificate{PEM: string(issued)}
			maps.DeleteFunc(s.Certificates, func(_ string, old certificate) bool { return old.expired(time.Now()) })
			m.o.Log.Info().Strs("domains", m.o.Domains).Msg("the authority has issued a new certificate")
		} else {
			c.Failures++
			c.Next = time.Now().Add(pauseAfter(c.Failures)).UTC().Truncate(time.Second)
			m.o.Log.Error().Err(err).Strs("domains", m.o.Domains).Time("next", c.Next).
				Msg("there is no new certificate; the next attempt follows later, or after a reload")
		}
		m.unsaved = &c
	}
	s.Certificates[m.request] = *m.unsaved
	return nil
}

// longestPause is the longest time between two attempts.
const longestPause = 12 * time.Hour

// pauseAfter returns the time after a number of failed attempts. Let's Encrypt allows five failures
// an hour.
func pauseAfter(failures int) time.Duration {
	return backoff.Delay(15*time.Minute, longestPause, failures)
}

// adopt makes the stored account and certificate those of this node.
func (m *Manager) adopt(s *state) error {
	a, err := parseKey(s.Accounts[m.o.Directory])
	if err != nil {
		return err
	}
	m.account.Store(a)
	issued := []byte(s.Certificates[m.request].PEM)
	if len(issued) == 0 {
		return nil
	}
	if old, err := os.ReadFile(m.o.File); err != nil || !bytes.Equal(old, issued) {
		if err := atomicfile.Write(m.o.File, issued, 0o600); err != nil {
			return err
		}
		m.changed = true
	}
	if m.changed {
		if err := m.o.Changed(); err != nil {
			return err
		}
		m.changed = false
	}
	return nil
}

func (m *Manager) load(ctx context.Context) (*state, error) {
	data, err := m.o.Store.Load(ctx)
	if err != nil {
		return nil, fmt.Errorf("load the shared certificate: %w", err)
	}
	return decode(data)
}

// update changes the stored state, and returns the new one.
func (m *Manager) update(ctx context.Context, change func(*state) error) (s *state, err error) {
	err = m.o.Store.Update(ctx, func(old []byte) ([]byte, error) {
		s, err = decode(old)
		if err != nil {
			return nil, err
		}
		if err := change(s); err != nil {
			return nil, err
		}
		return json.Marshal(s)
	})
	if err != nil {
		return nil, fmt.Errorf("store the shared certificate: %w", err)
	}
	return s, nil
}
