package passthrough

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/format/sievewire"
)

const (
	// featuresEvery is the shortest time between two questions to a server. Logins there count as questions.
	featuresEvery = time.Minute
	// featuresWait is how long clients wait for the first answer of a server.
	featuresWait = 3 * time.Second
	// featuresLife is how long a server counts after the last login, if only a lookup names it.
	featuresLife = time.Hour
)

// features has the features of the servers of one service. Clients see the common ones before they log in,
// since some never ask again.
type features struct {
	mu      sync.Mutex
	servers map[string]*serverFeatures // by Target.Address
}

type serverFeatures struct {
	lines    []string        // nil until the server has answered
	at       time.Time       // of the last question
	listed   bool            // Options.Servers has returned the server
	answered <-chan struct{} // closed when clients need not wait for the first answer; may be nil
}

func (f *features) learn(address string, lines []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.servers[address] == nil {
		f.servers[address] = new(serverFeatures)
	}
	known := f.servers[address]
	known.lines, known.at = append([]string{}, lines...), time.Now()
}

// featuresOf returns the features that all servers of a service have, as far as they answer.
func (s *Server) featuresOf(ctx context.Context, service Service) []string {
	targets := s.o.Servers(service)
	if len(targets) == 1 && targets[0].Local != nil {
		return targets[0].Local.Capabilities
	}
	for _, answered := range s.askFeatures(service, targets) {
		select {
		case <-answered:
		case <-ctx.Done():
		}
	}
	f := s.features[service]
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forgetUnused(targets)
	return f.shared()
}

// forgetUnused removes the servers that are out of use, and those of lookups without a recent login.
// f.mu is held.
func (f *features) forgetUnused(targets []*Target) {
	inUse := map[string]bool{}
	for _, t := range targets {
		inUse[t.Address] = true
	}
	maps.DeleteFunc(f.servers, func(address string, known *serverFeatures) bool {
		return !inUse[address] && (known.listed || time.Since(known.at) > featuresLife)
	})
}

// shared returns the features of all servers that have answered. f.mu is held.
func (f *features) shared() (lines []string) {
	for _, address := range slices.Sorted(maps.Keys(f.servers)) {
		own := f.servers[address].lines
		switch {
		case own == nil:
		case lines == nil:
			lines = own
		default:
			lines = common(lines, own)
		}
	}
	return lines
}

// askFeatures begins to ask the servers whose features are unknown or old. It returns the channels of the
// first questions.
func (s *Server) askFeatures(service Service, targets []*Target) (first []<-chan struct{}) {
	f := s.features[service]
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range targets {
		known := f.servers[t.Address]
		switch {
		case known == nil:
			waiting, endWait := context.WithTimeout(s.running, featuresWait)
			known = &serverFeatures{at: time.Now(), answered: waiting.Done()}
			f.servers[t.Address] = known
			s.asking.Go(func() {
				defer endWait()
				s.fetchFeatures(service, t)
			})
		case time.Since(known.at) >= featuresEvery:
			known.at = time.Now()
			s.asking.Go(func() { s.fetchFeatures(service, t) })
		}
		known.listed = true
		if known.answered != nil {
			first = append(first, known.answered)
		}
	}
	return first
}

// fetchFeatures connects to a server without a login, which records its features.
func (s *Server) fetchFeatures(service Service, t *Target) {
	noLogin := func(context.Context, *server) error { return nil }
	conn, err := s.connect(s.running, service, t, nil, noLogin)
	conn.close()
	if err != nil && s.running.Err() == nil {
		s.o.Log.Warn().Err(err).Str("service", string(service)).Str("server", t.Address).
			Msg("cannot learn the features of a server")
	}
}

// common returns the features that are true for two servers. It is never nil.
func common(a, b []string) []string {
	both := []string{}
	for _, line := range a {
		name, _, _ := strings.Cut(line, " ")
		mine, _ := fields([]string{line}, name)
		theirs, ok := fields(b, name)
		switch upper := strings.ToUpper(name); {
		case !ok:
		case slices.Equal(mine, theirs):
			both = append(both, line)
		case upper == "SIZE": // without a number, the server decides at MAIL (RFC 1870 §4)
			both = append(both, name)
		case upper == `"SIEVE"` || upper == `"NOTIFY"`:
			theirs = unquoted(theirs)
			mine = slices.DeleteFunc(unquoted(mine), func(word string) bool { return !has(theirs, word) })
			both = append(both, name+" "+sievewire.Quote(strings.Join(mine, " ")))
		}
	}
	return both
}

// unquoted returns the words within a quoted string that was split at its spaces.
func unquoted(parts []string) []string {
	return strings.Fields(strings.Trim(strings.Join(parts, " "), `"`))
}
