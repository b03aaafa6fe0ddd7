// Package health judges the services of backend servers by the results of real traffic, with a
// circuit breaker for each service of each server (docs/internals/design/pools.md#backend-health).
//
// The package only keeps the evidence and draws conclusions. Package proxy reports the results, and
// package director probes servers and moves users.
package health

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/frontend/callout"
)

// A Service is a part of a server that can fail on its own.
type Service string

// The services. The names appear in the log and in the output of commands.
const (
	IMAP        Service = "imap"          // connections and logins
	Commands    Service = "imap commands" // commands that need the user's storage
	LMTP        Service = "lmtp"
	POP3        Service = "pop3"
	ManageSieve Service = "managesieve"
	Submission  Service = "submission"
)

// services lists all services in the order of reports. Add new ones at the end: see Services.
var services = [...]Service{IMAP, Commands, LMTP, POP3, ManageSieve, Submission}

// Essential reports whether every user of a server depends on the service.
func (s Service) Essential() bool { return s == IMAP || s == Commands || s == LMTP }

// An Outcome says what one connection, login, command or delivery shows about a service.
type Outcome uint8

// The outcomes.
const (
	// Neutral shows nothing: a wrong password, a full mailbox, a client that gave up.
	Neutral Outcome = iota
	OK
	// Busy means that the server accepted the connection, and then kept silent or closed it. Both an
	// overloaded and a frozen server do so.
	Busy
	// Timeout means that the TCP connection was not established in time.
	Timeout
	// Refused means that the connection was refused, or that no route or address leads to the server.
	Refused
	// Failed means that the server has reported an error of its own.
	Failed
	// Unexplained means that the server has turned a new session away, in words without a known meaning.
	Unexplained
	// Declined means that the server has refused a delivery, and blames the recipient. A broken server
	// may do so for everybody.
	Declined
	// Late means that a request has had no answer in time. It is only an OwnFailure, and opens no breaker.
	Late
	// Unusable means that this node cannot use new connections, for example because it does not trust the
	// certificate. That says nothing about established sessions.
	Unusable
	// NoLogin means that the server offers none of the ways in which the node logs in. Only inspections have it.
	NoLogin
)

// mayMeanFull reports whether established sessions may still work.
func (o Outcome) mayMeanFull() bool { return o == Busy || o == Unexplained }

// A Result is an Outcome with its cause, which is nil for OK.
type Result struct {
	Outcome Outcome
	Err     error
	// AtRcpt marks a reply to RCPT. A callout with other recipients shows whether the server is broken.
	AtRcpt bool
	// FromStorage marks the server's own answer to a request that needs its storage.
	FromStorage bool
}

// A LoginRefusal is an error with a server's answer to a login.
type LoginRefusal interface {
	error
	// IsPolicy reports whether a temporary refusal blames the client, and not the server.
	IsPolicy() bool
}

func (r Result) isTimeout() bool {
	err, ok := errors.AsType[net.Error](r.Err)
	return ok && err.Timeout()
}

// A State is the conclusion about a service. Worse states are greater.
type State uint8

// The states.
const (
	Healthy     State = iota
	Suspect           // one connection has failed
	Full              // established sessions work, but new ones are not accepted
	Failing           // the service answers, but with errors of its own
	Unreachable       // the service accepts no connections
)

func (s State) String() string {
	return [...]string{"healthy", "suspect", "full", "failing", "unreachable"}[s]
}

// A Status describes a service that is not healthy.
type Status struct {
	Service Service
	State   State
	// Advisory means that operators should see the state, but that it has no effect on users: the
	// breaker is half-open, or the failures may be those of the accounts.
	Advisory bool
	HalfOpen bool // the first of these reasons
	// SparesSessions means that the service is Failing only for new sessions, so established ones stay.
	SparesSessions bool

	Outcome Outcome // of the last connection, if connections fail
	// SessionsAnswer means that established sessions have got data since connections began to fail.
	SessionsAnswer bool
	Accounts       []string // for which the service has failed, if connections work
	Err            error    // the last failure
}

// NamesCause reports whether Err says more than that the server is silent or closes connections.
func (s Status) NamesCause() bool {
	_, ofNetwork := errors.AsType[net.Error](s.Err)
	isClosed := errors.Is(s.Err, io.EOF) || errors.Is(s.Err, io.ErrUnexpectedEOF)
	return s.Err != nil && s.Err != errDeliveriesHang && !ofNetwork && !isClosed
}

// A Monitor has the health of all servers that a node uses. The zero value is ready for use. Any
// number of goroutines may use a Monitor and its Servers.
type Monitor struct {
	// Callouts, if set, returns the conclusions about a server's LMTP service. Set it before the first use.
	Callouts func(*Server) callout.Status

	mu       sync.Mutex // also guards the fields of Servers
	pinned   map[serverKey]*Server
	others   lru.Map[serverKey, *Server]
	accounts lru.Map[accountKey, accountHistory]
	guessed  lru.Map[accountKey, time.Time] // see SetGuessed

	worked      lru.Map[workedKey, workedRecord]
	failovers   lru.Map[workedKey, failover]
	served      map[string]Services // that have worked for any account, by upstream
	lastFailure time.Time           // of any account on any server
}

type serverKey struct{ upstream, address string }

// maxOthers limits the servers outside of pools, since a lookup can name any number of them.
const maxOthers = 10_000

// Server returns the health of a server.
func (m *Monitor) Server(upstream, address string) *Server {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := serverKey{upstream, address}
	if s := m.pinned[key]; s != nil {
		return s
	}
	slot := m.others.Limited(key, maxOthers)
	if *slot == nil {
		*slot = newServer(m, key)
	}
	return *slot
}

// Pin is like Server, for a member of a pool. The Monitor keeps the server until Unpin, and the
// caller probes it.
func (m *Monitor) Pin(upstream, address string) *Server {
	s := m.Server(upstream, address)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pinned == nil {
		m.pinned = map[serverKey]*Server{}
	}
	m.others.Remove(s.key)
	m.pinned[s.key] = s
	return s
}

// Unpin forgets a server that has left its pool.
func (m *Monitor) Unpin(s *Server) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.pinned, s.key)
}

// Unpinned returns the servers that are in no pool, in any order.
func (m *Monitor) Unpinned() []*Server {
	m.mu.Lock()
	defer m.mu.Unlock()
	var list []*Server
	for _, s := range m.others.All() {
		list = append(list, *s)
	}
	return list
}
