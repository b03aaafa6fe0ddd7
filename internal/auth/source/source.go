package source

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// maxIdle is how long an unused connection to a server is kept. Firewalls forget silent
// connections.
const maxIdle = time.Minute

// A Login is a question to a source: is this the password of this user?
type Login struct {
	User     string     // normalised
	Password string     // empty: does the source know the name?
	Remote   netip.Addr // address of the client; zero if it is not known
	Protocol string     // as in auth.Credentials, like Port, Attempt and Peer
	Delivery bool       // nobody logs in: where does mail for this user go?
	Port     uint16
	Attempt  int
	Peer     netip.Addr

	isProbe bool // the password is made up
}

const protocolLMTP = "lmtp"

// protocol returns the value of {protocol}. The names are Dovecot's.
func (l Login) protocol() string {
	if l.Delivery && l.Protocol == "" {
		return protocolLMTP
	}
	return cmp.Or(l.Protocol, auth.ProtocolIMAP)
}

// String hides the content, so that no password is logged by mistake.
func (Login) String() string { return "(login)" }

// GoString hides the content too.
func (Login) GoString() string { return "source.Login{}" }

// A Backend gives access to one server or file with users. Its methods may be called from any
// number of goroutines. They return soon after ctx has ended. Errors contain no password or hash.
type Backend interface {
	// Verify checks a password, which is not empty. It returns the user's own name in the source,
	// which may differ from the login name, or "" if the source has no other name.
	//
	// Besides the errors of this package, the error is auth.ErrCredentials if the source knows the
	// user, but the password is wrong, and auth.ErrDisabled or auth.ErrExpired if it refuses the
	// user in spite of the right password. After any other error the password counts as not
	// checked.
	Verify(ctx context.Context, l Login) (name string, err error)
	// Lookup finds a user without a password. The result is as for Verify, but never
	// auth.ErrCredentials.
	Lookup(ctx context.Context, user string) (name string, err error)
	// Close closes all connections. No method is called afterwards.
	Close() error
}

// After one of these errors of a Backend, the next source is asked.
var (
	ErrUnknown = errors.New("the source does not know this user")
	// ErrRefused is for sources that do not tell a wrong password from an unknown user.
	ErrRefused  = errors.New("unknown user or wrong password")
	ErrNoLookup = errors.New("this source finds users only with their password")
	// ErrNotServed is reported by Ask for a source that was not asked.
	ErrNotServed = errors.New("not asked: no pattern in users matches the name")
)

// errEntry is the beginning of errors that concern only one user of a source.
var errEntry = errors.New("the source has a faulty entry for this user")

// SourceOptions configure a Source. All fields must be set, except ProbeLocal and ProbeLocate.
type SourceOptions struct {
	Name    string                 // for the log and the metrics
	Serves  func(name string) bool // whether the source is asked for the user with this normalised name
	Backend Backend

	Timeout     time.Duration // for one answer
	Connections int           // number of questions at the same time; further ones wait, as part of Timeout
	// Remember is how long the answer to a lookup without a password counts, for up to Size names.
	Remember time.Duration
	Size     int

	// ProbeLocal and ProbeLocate test an SQL query with a made-up password before they trust it: for
	// the logins of a Set, and for those of Source.Locate.
	ProbeLocal, ProbeLocate bool
}

// A fieldSet is a set of names of fields, for any goroutine. The zero value is empty.
type fieldSet struct {
	mu    sync.Mutex
	names map[string]bool
}

// add adds a name, and reports whether it is new.
func (s *fieldSet) add(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.names[name] {
		return false
	}
	if s.names == nil {
		s.names = make(map[string]bool)
	}
	s.names[name] = true
	return true
}

// A Source is one member of a Set.
type Source struct {
	o       SourceOptions
	slots   chan struct{}                   // one for each running question
	lookups lru.Expiring[lookupKey, lookup] // answers to lookups without a password, since senders of spam try many names
	log     zerolog.Logger
	faults  loglimit.Lines
	ignored fieldSet // the ignored fields that the log has named

	probed lru.Expiring[probeKey, bool] // results of refusesOtherPassword
	seed   maphash.Seed

	ok, refused, unknown, errors atomic.Uint64
	spent                        atomic.Int64 // in ns
}

// A lookupKey is a question. The protocol is empty unless the source's answers depend on it.
type lookupKey struct{ user, protocol string }

// A lookup is an answer: the user's entry, or ErrUnknown.
type lookup struct {
	entry Entry
	err   error
}

// NewSource returns a Source.
func NewSource(o SourceOptions) *Source {
	return &Source{
		o:       o,
		slots:   make(chan struct{}, o.Connections),
		lookups: lru.Expiring[lookupKey, lookup]{Life: o.Remember, Max: o.Size},
		log:     zerolog.Nop(),
		probed:  lru.Expiring[probeKey, bool]{Life: probeLife, Max: o.Size},
		seed:    maphash.MakeSeed(),
	}
}

// A protocolUser is a Backend whose answers may depend on the protocol of the login.
type protocolUser interface {
	usesProtocol() bool
}

var (
	_ protocolUser = (*LDAP)(nil)
	_ protocolUser = (*SQL)(nil)
)

// ask asks the Backend. Unless fresh is set, it may answer from the remembered lookups.
func (s *Source) ask(ctx context.Context, l Login, fresh bool) (e Entry, err error) {
	key := lookupKey{user: l.User}
	if b, ok := s.o.Backend.(protocolUser); ok && b.usesProtocol() {
		key.protocol = l.protocol()
	}
	_, isFile := s.o.Backend.(*PasswdFile) // it is in memory, and its changes count at once
	remember := l.Password == "" && !isFile
	if remember && !fresh {
		if known, ok := s.lookups.Get(key); ok {
			known.entry.remembered = true
			return known.entry, known.err
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.o.Timeout, errors.New("no answer within the source's timeout"))
	defer cancel()
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return e, errors.Join(errors.New("all connections are busy"), context.Cause(ctx))
	}
	e, err = find(ctx, s.o.Backend, l)
	if remember && (err == nil || errors.Is(err, ErrUnknown)) {
		s.lookups.Put(key, lookup{entry: e, err: err})
	}
	for _, field := range e.ignored {
		isNew := s.ignored.add(field)
		if isNew {
			s.log.Warn().Str("field", field).Str("user", l.User).Msg("login source has a field that Starling ignores")
		}
	}
	if e.charsetError != nil {
		s.logCharsetError(l.User, e.charsetError)
	}
	if err != nil && ctx.Err() != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	return e, err
}

// logCharsetError explains why a user is unknown. The user may exist, if the query compares the name with
// a further column that cannot hold it.
func (s *Source) logCharsetError(user string, err error) {
	due, more := s.faults.Due("charset")
	if !due {
		return
	}
	s.log.Warn().Err(err).Str("user", user).Int("not_logged", more).
		Msg("the database cannot compare a name with the character set of a column: the user counts as unknown")
}

func (s *Source) logInvalidDN(user string, err error) {
	due, more := s.faults.Due("dn")
	if !due {
		return
	}
	s.log.Warn().Err(err).Str("user", user).Int("not_logged", more).
		Msg("login source rejected a user's DN: if that happens to all users, correct user_dn")
}

// record counts an answer, and logs an unusable one.
func (s *Source) record(user string, err error, took time.Duration) {
	s.spent.Add(int64(took))
	switch {
	case err == nil:
		s.ok.Add(1)
	case errors.Is(err, ErrUnknown), errors.Is(err, ErrNoLookup):
		s.unknown.Add(1)
	case errors.Is(err, ErrRefused), errors.Is(err, auth.ErrCredentials),
		errors.Is(err, auth.ErrDisabled), errors.Is(err, auth.ErrExpired):
		s.refused.Add(1)
		if errors.Is(err, errInvalidDN) {
			s.logInvalidDN(user, err)
		}
	case errors.Is(err, admission.ErrLeft): // the node has had no time for the hash
	case errors.Is(err, context.Canceled): // the caller has left
	case errors.Is(err, errEntry):
		s.errors.Add(1)
		if due, more := s.faults.Due("entry"); due {
			s.log.Error().Err(err).Str("user", user).Int("not_logged", more).
				Msg("login source has an invalid entry: this user cannot log in")
		}
	default:
		s.errors.Add(1)
		if due, more := s.faults.Due(""); due {
			s.log.Error().Err(err).Dur("after", took).Int("not_logged", more).
				Msg("login source failed: its users cannot log in for now")
		}
	}
}

func (s *Source) stats() auth.SourceStats {
	return auth.SourceStats{
		Name:    s.o.Name,
		OK:      s.ok.Load(),
		Refused: s.refused.Load(),
		Unknown: s.unknown.Load(),
		Errors:  s.errors.Load(),
		Spent:   time.Duration(s.spent.Load()),
	}
}
