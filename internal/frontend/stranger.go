package frontend

import (
	"container/list"
	"slices"
	"time"
)

// Clients without a login share one budget for their input, which the protocols keep in memory until a
// line or a TLS message is complete. Otherwise each of them could take 64 KiB or more.
const (
	// freeInput is the input that needs no budget. It fits into the read buffer that each client has,
	// and suffices for a TLS handshake and a login with a password.
	freeInput = 4 << 10
	// maxBorrowed is the most that counts for one client: no protocol keeps more of its input.
	maxBorrowed = 256 << 10
	// inputBudget suffices for thousands of logins with large tokens at the same time.
	inputBudget = 16 << 20
)

// A stranger is a client of a public Frontend that has not logged in. It yields, which ends its connection,
// if other clients need the connection, its file or its memory.
type stranger struct {
	frontend *Frontend
	client   Client
	conn     *Conn
	protocol string
	arrived  time.Time
	input    int // bytes so far; belongs to the goroutine that reads from conn

	// Set.mu guards the following fields.

	queued    *list.Element // in Frontend.anonymous or Frontend.loggingIn; nil when the client is no stranger any more
	borrowing *list.Element // in Set.borrowers; nil if borrowed is 0
	borrowed  int           // bytes of the input budget
	recorded  bool          // its failed handshake or its login is recorded
	endTurn   func()        // see inheritedTurn
	limit     error         // why it has yielded
}

// addStranger notes that c has no login. The caller holds the lock.
func (f *Frontend) addStranger(c Client, conn *Conn, protocol string) {
	st := &stranger{frontend: f, client: c, conn: conn, protocol: protocol, arrived: time.Now()}
	st.queued = f.anonymous.PushBack(st)
	f.clients[c] = st
	conn.SetMeter(st.received)
}

// removeStranger notes that c cannot yield any more, and returns its part of the input budget. The
// caller holds the lock.
func (f *Frontend) removeStranger(c Client) {
	st := f.clients[c]
	if st == nil {
		return
	}
	f.clients[c] = nil
	st.conn.SetMeter(nil)
	st.dequeue()
	if st.borrowing != nil {
		f.set.borrowers.Remove(st.borrowing)
		f.set.borrowed -= st.borrowed
	}
}

func (st *stranger) dequeue() {
	st.frontend.anonymous.Remove(st.queued) // does nothing if the element is in the other list
	st.frontend.loggingIn.Remove(st.queued)
	st.queued = nil
}

// strangers returns the number of clients that can yield. The caller holds the lock.
func (f *Frontend) strangers() int { return f.anonymous.Len() + f.loggingIn.Len() }

// mostStrangers returns the Frontend with the most clients without a login: a flood at one Frontend then does
// not disturb logins at the others.
func (s *Set) mostStrangers() *Frontend {
	return slices.MaxFunc(s.frontends, func(a, b *Frontend) int { return a.strangers() - b.strangers() })
}

// SetLoggingIn notes whether the credentials of c are being checked. During the check other clients yield
// first, because it may take longer than strangers need to use up the connections. After a failed login, c
// is the first to yield.
func (f *Frontend) SetLoggingIn(c Client, on bool) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	st := f.clients[c]
	if st == nil {
		return
	}
	st.dequeue()
	st.recorded = true // by the caller
	if on {
		st.queued = f.loggingIn.PushBack(st)
	} else {
		st.queued = f.anonymous.PushFront(st)
	}
}

// received counts input of the client, and sends other clients away if the budget is used up.
func (st *stranger) received(n int) {
	before := st.input
	st.input = min(before+n, freeInput+maxBorrowed)
	if st.input > freeInput && st.input > before {
		sendAway(st.borrow(st.input - freeInput))
	}
}

// borrow raises the client's part of the input budget to total. It returns the clients that have
// yielded, which may include st.
func (st *stranger) borrow(total int) (yielded []*stranger) {
	s := st.frontend.set
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.queued == nil {
		return nil // it has yielded since the input was read
	}
	if st.borrowing == nil {
		st.borrowing = s.borrowers.PushBack(st)
	}
	s.borrowed += total - st.borrowed
	st.borrowed = total
	for s.borrowed > inputBudget {
		oldest := s.borrowers.Front().Value.(*stranger)
		oldest.yield(errNoInput)
		yielded = append(yielded, oldest)
	}
	return yielded
}

// nextToYield returns the oldest client without a login. Clients that are logging in come last. The
// caller holds the lock, and has checked that there are strangers.
func (f *Frontend) nextToYield() *stranger {
	e := f.anonymous.Front()
	if e == nil {
		e = f.loggingIn.Front()
	}
	return e.Value.(*stranger)
}

// yieldOldest lets the client of nextToYield yield.
func (f *Frontend) yieldOldest(limit error) *stranger {
	st := f.nextToYield()
	st.yield(limit)
	return st
}

// yield stops counting the client towards the limits. The caller holds the lock, and must call
// sendAway after releasing it.
func (st *stranger) yield(limit error) {
	f := st.frontend
	st.limit = limit
	f.removeStranger(st.client)
	f.yielding[st.client] = struct{}{}
	f.stats.Yielded++
}

// The log messages for clients that have yielded.
const (
	tooManyConnections = "too many connections: closed the oldest one without a login (the limit on connections or on open files is reached)"
	tooMuchInput       = "clients without a login have sent too much: closed the oldest of them"
)

// sendAway ends the connections of clients that have yielded.
func sendAway(yielded []*stranger) {
	for _, st := range yielded {
		f := st.frontend
		message := tooManyConnections
		if st.limit == errNoInput {
			message = tooMuchInput
		}
		if due, more := f.lines.Due(message); due {
			line := f.o.Log.Warn().Stringer("remote", st.client.Remote()).Int("and_before", more)
			if message == tooManyConnections {
				line = line.AnErr("reason", st.limit).Str("keys", f.keyOf(st.limit))
			}
			line.Msg(message)
		}
		f.recordYield(st)
		st.client.Leave(Yield)
	}
}

// freeFile makes a client without a login yield, and reports whether there was one.
func (s *Set) freeFile() bool {
	var yielded []*stranger
	s.mu.Lock()
	if f := s.mostStrangers(); f.strangers() > 0 {
		yielded = append(yielded, f.yieldOldest(errNoFiles))
	}
	s.mu.Unlock()
	sendAway(yielded)
	return len(yielded) > 0
}
