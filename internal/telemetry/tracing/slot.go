package tracing

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
)

// A Conn is a connection that can be traced. Its methods are called only while some trace runs.
type Conn interface {
	// Identity must be cheap: it is called for each read and write, also of other users.
	Identity() Identity
	// Label is called when the Identity of a traced connection has changed. It returns the session
	// as in the log, or "", and the address of the other end.
	Label() (session, peer string)
}

// An Identity has the facts by which traces select a connection.
type Identity struct {
	Protocol Protocol
	ToServer bool       // Starling is the client on this connection
	LoggedIn bool       // always false for LMTP
	Address  netip.Addr // of a client
	User     string     // normalised, and empty before the login; with Upstream, the account's name there
	Upstream string     // of a connection that belongs to an account rather than to a client
	Agent    string     // the administrator who has logged in for User
	For      *Tap       // the traced client for which a connection to a server works now, or nil
}

// A subject is an Identity with the facts that only a Tap knows. It never changes.
type subject struct {
	Identity
	session, peer string
	claimed       []string // normalised names in the client's last login, or recipients of its mail
}

// wants reports whether the trace shows the lines of a connection.
func (t *trace) wants(s *subject) bool {
	switch {
	case s.For != nil && t.wants(s.For.subject.Load()):
		return true
	case s.ToServer:
		return t.Account.owns(s)
	case !t.hasAddress(s.Address):
		return false
	}
	return len(t.Names) == 0 || t.hasName(s.User) || t.hasName(s.Agent) || slices.ContainsFunc(s.claimed, t.hasName)
}

// mayWant reports whether the trace wants a connection, or will if its client names the user.
func (t *trace) mayWant(s *subject) bool {
	return t.wants(s) || s.anonymous() && t.hasAddress(s.Address)
}

func (a *Account) owns(s *subject) bool {
	if s.Upstream == "" || s.Upstream != a.Upstream {
		return false
	}
	name := s.User
	if a.MasterSeparator != "" {
		name, _, _ = strings.Cut(name, a.MasterSeparator)
	}
	return strings.EqualFold(name, a.Name)
}

func (s *subject) anonymous() bool { return !s.ToServer && !s.LoggedIn }

func (t *trace) hasName(name string) bool { return name != "" && slices.Contains(t.Names, name) }

func (t *trace) hasAddress(a netip.Addr) bool {
	return !t.Network.IsValid() || t.Network.Contains(a.Unmap().WithZone(""))
}

// A Slot holds the Tap of a connection while it is traced. The zero value is empty.
type Slot struct{ tap atomic.Pointer[Tap] }

// Tap returns the Tap of the Slot's connection, or nil if no trace wants it. Call it for each read
// and write, and do not keep the result: a Tap that misses bytes would misread the following ones.
func (s *Slot) Tap(h *Hub, c Conn) *Tap {
	if !h.Active() {
		s.clear()
		return nil
	}
	t := s.tap.Load()
	now := subject{Identity: c.Identity()}
	if t != nil {
		now.claimed = t.subject.Load().claimed
	}
	wanted := false
	for _, running := range h.traces() {
		wanted = wanted || running.mayWant(&now)
	}
	switch {
	case !wanted:
		s.clear()
		return nil
	case t == nil:
		s.tap.CompareAndSwap(nil, newTap(h, now.Identity, c)) // the other direction may be first
		return s.tap.Load()
	case t.subject.Load().Identity != now.Identity:
		t.identify(now.Identity, c)
	}
	return t
}

// Current returns the result of the last call of Tap. Any goroutine may call it.
func (s *Slot) Current() *Tap { return s.tap.Load() }

func (s *Slot) clear() {
	if s.tap.Load() != nil {
		s.tap.Store(nil)
	}
}

// A request is one command of a traced client.
type request struct {
	tap         *Tap
	askedServer atomic.Bool
}

type requestKey struct{}

// Context returns a context for work on behalf of the client's current command.
func (t *Tap) Context(ctx context.Context) context.Context {
	if t == nil {
		return ctx
	}
	r := t.request.Load()
	if r == nil {
		return ctx
	}
	return context.WithValue(ctx, requestKey{}, r)
}

// AskServer records that the answer to the command of ctx depends on the user's server, and so does
// not come from memory. It returns the Tap of the command's client, or nil if it is not traced.
func AskServer(ctx context.Context) *Tap {
	r, ok := ctx.Value(requestKey{}).(*request)
	if !ok {
		return nil
	}
	r.askedServer.Store(true)
	return r.tap
}
