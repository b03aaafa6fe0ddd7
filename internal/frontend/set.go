package frontend

import (
	"container/list"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/mailbox"
)

// A Set has the Frontends of one node, and the limits that the clients of its public Frontends share. The zero
// value limits only the input before the login.
type Set struct {
	handshakes clientconn.Turns
	Drains     atomic.Int32 // running calls of Drain
	Stages     clientstage.Recorder
	Admission  *admission.Queue                    // may be nil; set it before the first client
	probes     atomic.Pointer[net.KeepAliveConfig] // see SetKeepAlive
	grace      atomic.Int64                        // see SetGrace
	userFull   chan struct{}                       // holds an item after an addition to fullUsers

	mu         sync.Mutex
	frontends  []*Frontend
	files      int // the limit of open files; 0: none
	extraFiles int // see AddFiles
	perAddress int // the limit of connections; 0: none
	perUser    int // the same
	byAddress  map[netip.Addr]int
	byUser     map[mailbox.AccountID]int
	senders    map[mailbox.AccountID]int  // the part of byUser that only submits mail
	sockets    map[Client]clientSocket    // of the admitted clients that use TCP
	fullUsers  map[mailbox.AccountID]bool // were refused for perUser, and wait for checkFullUsers
	borrowers  list.List                  // of *unauthenticatedClient that use the input budget, the oldest first
	borrowed   int                        // bytes of the input budget
}

func (s *Set) add(f *Frontend) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.frontends == nil { // the first Frontend completes the zero Set
		s.handshakes = make(clientconn.Turns, runtime.GOMAXPROCS(0))
		s.byAddress = map[netip.Addr]int{}
		s.byUser = map[mailbox.AccountID]int{}
		s.senders = map[mailbox.AccountID]int{}
		s.sockets = map[Client]clientSocket{}
		s.fullUsers = map[mailbox.AccountID]bool{}
		s.userFull = make(chan struct{}, 1)
	}
	s.frontends = append(s.frontends, f)
}

// SetFiles sets the number of open files that clients may use.
func (s *Set) SetFiles(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = n
}

// SetLimits sets the number of connections from one address (for IPv6: one /64), and of one user.
func (s *Set) SetLimits(perAddress, perUser int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.perAddress, s.perUser = perAddress, perUser
}

// refuseArrival ends the arrival of a connection whose PROXY header has failed.
func (f *Frontend) refuseArrival() {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	f.stats.Arriving--
	f.stats.Refused++
}

// admit ends the arrival of a connection. It counts the client, or returns why it is refused. In both
// cases the caller must send the yielded clients away.
func (f *Frontend) admit(conn *Conn, protocol string, open func(*Conn) Client) (c Client, yielded []*unauthenticatedClient, err error) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	f.stats.Arriving--
	err = f.check(AddressOf(conn))
	if err == nil {
		yielded, err = f.makeRoom()
	}
	if err != nil {
		f.stats.Refused++
		return nil, yielded, err
	}
	c = open(conn)
	f.stats.Accepted++
	f.open.Add(1) // until Exit
	f.clients[c] = nil
	if f.o.Public || f.o.Yielding {
		f.addUnauthenticated(c, conn, protocol)
	}
	if f.o.Public {
		f.set.byAddress[clientstage.AddressKey(c.Remote())]++
	}
	return c, yielded, nil
}

// check returns the Reason why a client with this address is refused although there may be room. The
// caller holds the lock.
func (f *Frontend) check(remote netip.Addr) error {
	s := f.set
	switch {
	case !f.o.Public && !f.trusts(remote):
		return Untrusted
	case f.closing.Err() != nil:
		return Shutdown
	case f.draining:
		return Drained
	case f.o.Public && s.isFull(remote):
		return AddressFull
	}
	return nil
}

// trusts reports whether a client has a trusted address, or uses a Unix socket.
func (f *Frontend) trusts(remote netip.Addr) bool {
	if !remote.IsValid() {
		return true
	}
	return isListed(f.o.Trusted, remote)
}

func isListed(list []netip.Prefix, remote netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(remote.WithZone("")) })
}

// makeRoom lets clients without a login yield if the Frontend or the files are used up, so that they
// cannot keep users out. The caller holds the lock.
func (f *Frontend) makeRoom() (yielded []*unauthenticatedClient, err error) {
	if f.counted() >= f.limits.Load().Connections {
		if f.countUnauthenticated() == 0 {
			return nil, Full
		}
		yielded = append(yielded, f.yieldOldest(Full))
	}
	s := f.set
	for f.o.Public && s.files > 0 && s.usedFiles()+f.o.Files > s.files {
		crowded := s.mostUnauthenticated()
		if crowded.countUnauthenticated() == 0 {
			return yielded, errNoFiles
		}
		yielded = append(yielded, crowded.yieldOldest(errNoFiles))
	}
	return yielded, nil
}

// counted returns the number of clients that count towards the limits.
func (f *Frontend) counted() int { return len(f.clients) - len(f.yielding) }

// AddFiles counts open files that a client has beyond Options.Files. A negative n gives them back.
func (f *Frontend) AddFiles(n int) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	f.set.extraFiles += n
}

func (s *Set) usedFiles() int {
	n := s.extraFiles
	for _, f := range s.frontends {
		n += f.counted() * f.o.Files
	}
	return n
}

// Login counts c as a connection of a user, until Logout. It returns false if the user has too many.
func (f *Frontend) Login(c Client, user mailbox.AccountID) bool {
	if !f.countLogin(c, user) {
		return false
	}
	f.set.setUser(c, user)
	return true
}

func (f *Frontend) countLogin(c Client, user mailbox.AccountID) bool {
	s := f.set
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.perUser > 0 && s.byUser[user] >= s.perUser {
		s.noteFullUser(user)
		return false
	}
	s.byUser[user]++
	f.removeUnauthenticated(c)
	return true
}

// Logout is the reverse of Login.
func (f *Frontend) Logout(user mailbox.AccountID) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	decrement(f.set.byUser, user)
}

// HasUser reports whether a user has connections.
func (s *Set) HasUser(user mailbox.AccountID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byUser[user] > 0
}

// CountSender marks one login of a user as a submission. The caller calls done before Logout.
func (s *Set) CountSender(user mailbox.AccountID) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.senders[user]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		decrement(s.senders, user)
	}
}

// UsesStorage reports whether a user has connections other than submissions.
func (s *Set) UsesStorage(user mailbox.AccountID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byUser[user] > s.senders[user]
}

// Replace passes conn on from old to next, which has no login. It returns false if old has yielded,
// and after Shutdown.
func (f *Frontend) Replace(old, next Client, conn *Conn) bool {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	_, yielded := f.yielding[old]
	if yielded || f.closing.Err() != nil {
		return false
	}
	delete(f.clients, old)
	f.set.moveSocket(old, next)
	f.set.moveAddress(old.Remote(), next.Remote())
	f.addUnauthenticated(next, conn, "")
	f.clients[next].recorded = true // by the earlier login
	return true
}

// Exit stops counting a client whose connection ends. Further calls do nothing.
func (f *Frontend) Exit(c Client) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	if _, admitted := f.clients[c]; !admitted {
		return
	}
	f.recordDeparture(f.clients[c])
	f.removeUnauthenticated(c)
	delete(f.clients, c)
	delete(f.yielding, c)
	delete(f.set.sockets, c)
	if f.o.Public {
		decrement(f.set.byAddress, clientstage.AddressKey(c.Remote()))
	}
	pause.Wake(f.exited)
	f.open.Done()
}

func decrement[K comparable](m map[K]int, k K) {
	m[k]--
	if m[k] == 0 {
		delete(m, k)
	}
}
