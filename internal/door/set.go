package door

import (
	"context"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/imapserver/stream"
	"github.com/starling-mail/starling/mailbox"
)

// A Set has the Doors of one node, and the limits that the clients of its public Doors share. The zero
// value has no limits.
type Set struct {
	handshakes stream.Turns
	Drains     atomic.Int32 // running calls of Drain

	mu                         sync.Mutex
	doors                      []*Door
	files, perAddress, perUser int // 0: no limit
	byAddress                  map[netip.Addr]int
	byUser                     map[mailbox.AccountID]int
}

func (s *Set) add(d *Door) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.doors == nil {
		s.handshakes = make(stream.Turns, runtime.GOMAXPROCS(0))
		s.byAddress, s.byUser = map[netip.Addr]int{}, map[mailbox.AccountID]int{}
	}
	s.doors = append(s.doors, d)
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

// admit ends the arrival of a connection, which has failed if arrival is not nil. It counts the client, or
// returns why it is refused. The caller must make the yielded clients leave.
func (d *Door) admit(conn *stream.Conn, l *Listener, arrival error) (c Client, yielded []yielder, err error) {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	d.stats.Arriving--
	if err = arrival; err == nil {
		yielded, err = d.makeRoom(AddressOf(conn))
	}
	if err != nil {
		d.stats.Refused++
		return nil, yielded, err
	}
	c = l.Open(conn)
	d.stats.Accepted++
	d.open.Add(1)
	d.clients[c] = nil
	if d.o.Public {
		d.clients[c] = d.anonymous.PushBack(c)
		d.set.byAddress[addressKey(c.Remote())]++
	}
	return c, yielded, nil
}

// makeRoom checks the limits for a new client. If the Door or the files are used up, clients without a
// login yield, so that strangers cannot keep users out. The caller holds the lock.
func (d *Door) makeRoom(remote netip.Addr) (yielded []yielder, err error) {
	s := d.set
	switch {
	case !d.o.Public && remote.IsValid() && !slices.ContainsFunc(d.o.Trusted, func(p netip.Prefix) bool { return p.Contains(remote.WithZone("")) }):
		return nil, Untrusted
	case d.closing.Err() != nil:
		return nil, Shutdown
	case d.draining:
		return nil, Drained
	case d.o.Public && s.perAddress > 0 && s.byAddress[addressKey(remote)] >= s.perAddress:
		return nil, AddressFull
	}
	if d.counted() >= d.limits.Load().Connections {
		if d.canYield() == 0 {
			return nil, Full
		}
		yielded = append(yielded, d.yield())
	}
	for d.o.Public && s.files > 0 && s.usedFiles()+d.o.Files > s.files {
		crowded := s.mostAnonymous()
		if crowded.canYield() == 0 {
			return yielded, Full
		}
		yielded = append(yielded, crowded.yield())
	}
	return yielded, nil
}

func (d *Door) counted() int  { return len(d.clients) - len(d.yielding) }
func (d *Door) canYield() int { return d.anonymous.Len() + d.loggingIn.Len() }

func (s *Set) usedFiles() (n int) {
	for _, d := range s.doors {
		n += d.counted() * d.o.Files
	}
	return n
}

// mostAnonymous returns the Door with the most clients without a login: a flood at one Door then does not
// disturb logins at the others.
func (s *Set) mostAnonymous() *Door {
	return slices.MaxFunc(s.doors, func(a, b *Door) int { return a.canYield() - b.canYield() })
}

// A yielder is a client that must make room for another one.
type yielder struct {
	door   *Door
	client Client
}

// yield chooses the oldest client without a login. Clients that are logging in come last. The caller holds
// the lock, and has checked canYield.
func (d *Door) yield() yielder {
	e := d.anonymous.Front()
	if e == nil {
		e = d.loggingIn.Front()
	}
	c := e.Value.(Client)
	d.unlist(c)
	d.yielding[c] = struct{}{}
	d.stats.Yielded++
	return yielder{d, c}
}

func (y yielder) leave() {
	if due, more := y.door.lines.Due("yield"); due {
		y.door.o.Log.Warn().Stringer("remote", y.client.Remote()).Str("keys", y.door.o.Keys).Int("and_before", more).
			Msg("too many connections: closed the oldest one without a login (the limit on connections or on open files is reached)")
	}
	y.client.Leave(Yield)
}

// freeFile makes a client without a login yield, if there is one.
func (s *Set) freeFile() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.mostAnonymous(); d.canYield() > 0 {
		go d.yield().leave()
	}
}

// unlist removes c from the clients that can yield, and reports whether it was one of them.
func (d *Door) unlist(c Client) bool {
	e := d.clients[c]
	if e != nil {
		d.anonymous.Remove(e) // does nothing if e is in the other list
		d.loggingIn.Remove(e)
		d.clients[c] = nil
	}
	return e != nil
}

// SetLoggingIn notes whether the credentials of c are being checked. During the check other clients yield
// first, because it may take longer than strangers need to use up the connections. After a failed login, c
// is the first to yield.
func (d *Door) SetLoggingIn(c Client, on bool) {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	switch {
	case !d.unlist(c):
	case on:
		d.clients[c] = d.loggingIn.PushBack(c)
	default:
		d.clients[c] = d.anonymous.PushFront(c)
	}
}

// Login counts c as a connection of a user, until Logout. It returns false if the user has too many.
func (d *Door) Login(c Client, user mailbox.AccountID) bool {
	s := d.set
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.perUser > 0 && s.byUser[user] >= s.perUser {
		return false
	}
	s.byUser[user]++
	d.unlist(c)
	return true
}

// Logout is the reverse of Login.
func (d *Door) Logout(user mailbox.AccountID) {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	decrement(d.set.byUser, user)
}

// HasUser reports whether a user has connections.
func (s *Set) HasUser(user mailbox.AccountID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byUser[user] > 0
}

// Replace passes the connection of old on to next, which has no login. It returns false after Shutdown.
func (d *Door) Replace(old, next Client) bool {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	if _, yielded := d.yielding[old]; yielded || d.closing.Err() != nil {
		return false
	}
	delete(d.clients, old)
	d.clients[next] = d.anonymous.PushBack(next)
	return true
}

// Exit stops counting a client whose connection ends. Further calls do nothing.
func (d *Door) Exit(c Client) {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	if _, ok := d.clients[c]; !ok {
		return
	}
	d.unlist(c)
	delete(d.clients, c)
	delete(d.yielding, c)
	if d.o.Public {
		decrement(d.set.byAddress, addressKey(c.Remote()))
	}
	d.open.Done()
}

// addressKey returns the address or network that counts as one client. For IPv6 this is the /64
// network, because one host can use all addresses in it.
func addressKey(addr netip.Addr) netip.Addr {
	if !addr.Is6() {
		return addr
	}
	return netip.PrefixFrom(addr, 64).Masked().Addr()
}

func decrement[K comparable](m map[K]int, k K) {
	if m[k]--; m[k] == 0 {
		delete(m, k)
	}
}

// Drain sends the clients of all Doors away, in groups of the given size with a pause between them, so
// that they do not all reach other nodes at the same time. Idle clients come first. After each group and
// at the end, Drain reports the number of remaining clients. It returns nil when none are left, or the
// cause of ctx. New clients are sent away too: close the listeners first.
func (s *Set) Drain(ctx context.Context, size int, pause time.Duration, report func(left int)) error {
	s.Drains.Add(1)
	defer s.Drains.Add(-1)
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		group, left := s.nextGroup(size)
		for _, c := range group {
			c.Leave(Drained)
		}
		if len(group) > 0 || left == 0 {
			report(left)
		}
		if left == 0 {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// nextGroup returns idle clients, or working ones if none is idle, and the number of all clients.
func (s *Set) nextGroup(size int) (group []Client, left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var by [Leaving + 1][]Client
	for _, d := range s.doors {
		left += len(d.clients) + d.stats.Arriving
		for c := range d.clients {
			if state := c.State(); len(by[state]) < size {
				by[state] = append(by[state], c)
			}
		}
	}
	if len(by[Idle]) == 0 {
		return by[Working], left
	}
	return by[Idle], left
}

// Open returns the number of clients at all Doors.
func (s *Set) Open() int {
	_, n := s.nextGroup(0)
	return n
}
