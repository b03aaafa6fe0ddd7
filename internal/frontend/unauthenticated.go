package frontend

import (
	"container/list"
	"slices"
	"time"
)

// Clients without a login share one budget for their input, which the protocols keep in memory until a
// line or a TLS message is complete. Otherwise each of them could take 64 KiB or more.
// Apart from that budget, such a client costs about 12 KiB.
const (
	// freeInput is the input that needs no budget. It fits into the read buffer that each client has,
	// and suffices for a TLS handshake and a login with a password.
	freeInput = 4 << 10
	// maxBorrowed is the most that counts for one client: no protocol keeps more of its input.
	maxBorrowed = 256 << 10
	// inputBudget suffices for thousands of logins with large tokens at the same time.
	inputBudget = 16 << 20
)

// An unauthenticatedClient belongs to a public Frontend. It yields, which ends its connection,
// if other clients need the connection, its file or its memory.
type unauthenticatedClient struct {
	frontend *Frontend
	client   Client
	conn     *Conn
	protocol string
	arrived  time.Time
	input    int // bytes so far; belongs to the goroutine that reads from conn

	// Set.mu guards the following fields.

	queued    *list.Element // in Frontend.anonymous or Frontend.loggingIn; nil when the client cannot yield any more
	borrowing *list.Element // in Set.borrowers; nil if borrowed is 0
	borrowed  int           // bytes of the input budget
	recorded  bool          // its failed handshake or its login is recorded
	endTurn   func()        // see inheritedTurn
	limit     error         // why it has yielded
}

// addUnauthenticated notes that c has no login. The caller holds the lock.
func (f *Frontend) addUnauthenticated(c Client, conn *Conn, protocol string) {
	uc := &unauthenticatedClient{frontend: f, client: c, conn: conn, protocol: protocol, arrived: time.Now()}
	uc.queued = f.anonymous.PushBack(uc)
	f.clients[c] = uc
	conn.SetMeter(uc.received)
}

// removeUnauthenticated notes that c cannot yield any more, and returns its part of the input budget. The
// caller holds the lock.
func (f *Frontend) removeUnauthenticated(c Client) {
	uc := f.clients[c]
	if uc == nil {
		return
	}
	f.clients[c] = nil
	uc.conn.SetMeter(nil)
	uc.dequeue()
	if uc.borrowing != nil {
		f.set.borrowers.Remove(uc.borrowing)
		f.set.borrowed -= uc.borrowed
	}
}

func (uc *unauthenticatedClient) dequeue() {
	uc.frontend.anonymous.Remove(uc.queued) // does nothing if the element is in the other list
	uc.frontend.loggingIn.Remove(uc.queued)
	uc.queued = nil
}

// countUnauthenticated returns the number of clients that can yield. The caller holds the lock.
func (f *Frontend) countUnauthenticated() int { return f.anonymous.Len() + f.loggingIn.Len() }

// mostUnauthenticated returns the Frontend with the most clients without a login: a flood at one Frontend then does
// not disturb logins at the others.
func (s *Set) mostUnauthenticated() *Frontend {
	return slices.MaxFunc(s.frontends, func(a, b *Frontend) int { return a.countUnauthenticated() - b.countUnauthenticated() })
}

// SetLoggingIn notes whether the credentials of c are being checked. During the check other clients yield
// first, because it may take longer than other clients need to use up the connections. After a failed login, c
// is the first to yield.
func (f *Frontend) SetLoggingIn(c Client, on bool) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	uc := f.clients[c]
	if uc == nil {
		return
	}
	uc.dequeue()
	uc.recorded = true // by the caller
	if on {
		uc.queued = f.loggingIn.PushBack(uc)
	} else {
		uc.queued = f.anonymous.PushFront(uc)
	}
}

// received counts input of the client, and sends other clients away if the budget is used up.
func (uc *unauthenticatedClient) received(n int) {
	before := uc.input
	uc.input = min(before+n, freeInput+maxBorrowed)
	if uc.input > freeInput && uc.input > before {
		disconnect(uc.borrow(uc.input - freeInput))
	}
}

// borrow raises the client's part of the input budget to total. It returns the clients that have
// yielded, which may include uc.
func (uc *unauthenticatedClient) borrow(total int) (yielded []*unauthenticatedClient) {
	s := uc.frontend.set
	s.mu.Lock()
	defer s.mu.Unlock()
	if uc.queued == nil {
		return nil // it has yielded since the input was read
	}
	if uc.borrowing == nil {
		uc.borrowing = s.borrowers.PushBack(uc)
	}
	s.borrowed += total - uc.borrowed
	uc.borrowed = total
	for s.borrowed > inputBudget {
		oldest := s.borrowers.Front().Value.(*unauthenticatedClient)
		oldest.yield(errNoInput)
		yielded = append(yielded, oldest)
	}
	return yielded
}

// nextToYield returns the oldest client without a login. Clients that are logging in come last. The
// caller holds the lock, and has checked that there are unauthenticated clients.
func (f *Frontend) nextToYield() *unauthenticatedClient {
	e := f.anonymous.Front()
	if e == nil {
		e = f.loggingIn.Front()
	}
	return e.Value.(*unauthenticatedClient)
}

// yieldOldest lets the client of nextToYield yield.
func (f *Frontend) yieldOldest(limit error) *unauthenticatedClient {
	uc := f.nextToYield()
	uc.yield(limit)
	return uc
}

// yield stops counting the client towards the limits. The caller holds the lock, and must call
// disconnect after releasing it.
func (uc *unauthenticatedClient) yield(limit error) {
	f := uc.frontend
	uc.limit = limit
	f.removeUnauthenticated(uc.client)
	f.yielding[uc.client] = struct{}{}
	f.stats.Yielded++
}

// The log messages for clients that have yielded.
const (
	tooManyConnections = "too many connections: closed the oldest one without a login (the limit on connections or on open files is reached)"
	tooMuchInput       = "clients without a login have sent too much: closed the oldest of them"
)

// disconnect ends the connections of clients that have yielded.
func disconnect(yielded []*unauthenticatedClient) {
	for _, uc := range yielded {
		f := uc.frontend
		message := tooManyConnections
		if uc.limit == errNoInput {
			message = tooMuchInput
		}
		if due, more := f.lines.Due(message); due {
			line := f.o.Log.Warn().Stringer("remote", uc.client.Remote()).Int("and_before", more)
			if message == tooManyConnections {
				line = line.AnErr("reason", uc.limit).Str("keys", f.keyOf(uc.limit))
			}
			line.Msg(message)
		}
		f.recordYield(uc)
		uc.client.Leave(Yield)
	}
}

// freeFile makes a client without a login yield, and reports whether there was one.
func (s *Set) freeFile() bool {
	var yielded []*unauthenticatedClient
	s.mu.Lock()
	if f := s.mostUnauthenticated(); f.countUnauthenticated() > 0 {
		yielded = append(yielded, f.yieldOldest(errNoFiles))
	}
	s.mu.Unlock()
	disconnect(yielded)
	return len(yielded) > 0
}
