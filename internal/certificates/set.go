// Package certificates finds, loads and checks the files of tls.certificates, copies them for the
// service, and creates self-signed ones. Package clientconn chooses among them in each handshake.
package certificates

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/clientconn"
)

// A Set has the server's certificates. A faulty pair affects no other one. A nil Set, as
// without TLS, reports no problems. 5,000 pairs take about 32 MiB of memory.
type Set struct {
	*clientconn.Certificates
	state  atomic.Pointer[pairState]
	config *config.Config // the last one with a default certificate; only Refresh uses it
}

// A pairState is the result of reading all pairs. It never changes.
type pairState struct {
	usable []loadedPair // in the order of precedence
	faulty []faultyPair // except for the first listed pair
	needed neededCertificates

	hasDefault bool  // usable begins with the first listed pair, or else with any match
	fatal      error // would prevent a start
}

func (state *pairState) forStream() (list []clientconn.LoadedPair) {
	for _, p := range state.usable {
		list = append(list, p.forStream())
	}
	return list
}

var errNoCertificate = errors.New("tls.certificates: no usable certificate matches")

// loadPairs reads all pairs. Faulty ones keep their version in previous.
func loadPairs(c *config.Config, previous []loadedPair) *pairState {
	pairs, unreadable := findPairs(c)
	lastGood := make(map[config.Certificate]loadedPair)
	for _, p := range previous {
		lastGood[p.Certificate] = p
	}

	state := &pairState{hasDefault: true}
	inUse := make(map[string]config.Certificate) // by the file of the certificate
	for i, p := range pairs {
		loaded, err := loadPair(p, lastGood[p.Certificate])
		err = cmp.Or(copyFault(p.Certificate), err)
		delete(lastGood, p.Certificate)
		isUsable := loaded.certificate.Leaf != nil
		if isUsable {
			state.usable = append(state.usable, loaded)
			inUse[p.Cert] = p.Certificate
		}
		if i == 0 && p.isListed() {
			state.hasDefault = isUsable
			state.fatal = err
		} else if err != nil {
			state.faulty = append(state.faulty, faultyPair{p, err})
		}
	}
	state.faulty = slices.DeleteFunc(state.faulty, func(f faultyPair) bool { return f.isFalseMatch(inUse) })

	// A directory that cannot be read does not mean that its pairs were deleted.
	state.faulty = append(state.faulty, unreadable...)
	for _, p := range previous {
		_, vanished := lastGood[p.Certificate]
		if vanished && slices.ContainsFunc(unreadable, func(f faultyPair) bool { return f.pattern == p.pattern }) {
			state.usable = append(state.usable, p)
		}
	}

	if len(state.usable) == 0 && state.fatal == nil {
		state.hasDefault = false
		causes := []error{errNoCertificate}
		for _, f := range firstReported(state.faulty) {
			causes = append(causes, f.err)
		}
		state.fatal = errors.Join(causes...)
	}
	state.needed = findNeeded(state.usable)
	return state
}

// Load loads the configured certificates. It returns nil if there are none.
func Load(c *config.Config) (*Set, error) {
	return newSet(c, loadPairs(c, nil))
}

func newSet(c *config.Config, state *pairState) (*Set, error) {
	awaitsACME := len(c.ACME.Domains) > 0 && errors.Is(state.fatal, errNoCertificate) // before the first start
	if len(c.TLS.Certificates) == 0 || awaitsACME {
		return nil, nil
	}
	if state.fatal != nil {
		return nil, state.fatal
	}
	set := &Set{Certificates: clientconn.NewCertificates(state.forStream()...), config: c}
	set.state.Store(state)
	set.SetMinVersion(minTLSVersion(c)) // AllowSuites applies it
	err := set.AllowSuites(c.TLS.ExtraCiphers...)
	if err == nil && c.TLS.ClientCA != "" {
		err = set.AllowClients(c.TLS.ClientCA, c.TLS.ClientCRL)
	}
	return set, atKey("tls", err)
}

// Check returns the faults that prevent a start, and those of all listed pairs.
func Check(c *config.Config) error {
	state := loadPairs(c, nil)
	_, err := newSet(c, state)
	faults := []error{err}
	for _, f := range state.faulty {
		if f.isListed() {
			faults = append(faults, f.err)
		}
	}
	return errors.Join(faults...)
}

// pairs returns the current state. Without TLS, set may be nil.
func (set *Set) pairs() *pairState {
	if set == nil {
		return new(pairState)
	}
	return set.state.Load()
}

// Refresh reads all files again, and returns a fault that would prevent a start. Only one goroutine at
// a time may call it.
func (set *Set) Refresh(c *config.Config) error {
	previous := set.pairs().usable
	state := loadPairs(c, previous)
	fatal := state.fatal
	if state.hasDefault {
		set.config = c
	} else { // the old list stays, and its files are still renewed
		state = loadPairs(set.config, previous)
	}
	if state.hasDefault {
		set.SetLoaded(state.forStream()...)
		set.state.Store(state)
	}
	set.SetMinVersion(minTLSVersion(c))
	return errors.Join(fatal, set.Reload())
}

func minTLSVersion(c *config.Config) uint16 {
	if c.TLS.MinVersion == "1.3" {
		return tls.VersionTLS13
	}
	return tls.VersionTLS12
}

// atKey adds the key of the configuration to an error; nil stays nil.
func atKey(key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", key, err)
}
