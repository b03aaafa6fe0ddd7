package saslsocket

import "sync"

// logins are the unfinished logins of a connection.
type logins struct {
	limit int

	mu       sync.Mutex
	all      map[uint32]*login
	checking int    // logins whose response is being checked; the others wait for their client
	asked    uint64 // challenges sent
}

// add adds a login that is being checked. If the connection has reached its limit, add forgets the
// login whose client has not answered for the longest time, because Postfix does not report that a
// client has given up. If no login waits for its client, add returns false, and the caller must
// refuse the new login.
func (s *logins) add(l *login) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[l.id] != nil {
		return false, errRepeated
	}
	if len(s.all) >= s.limit {
		var oldest *login
		for _, other := range s.all {
			if other.asked > 0 && (oldest == nil || other.asked < oldest.asked) {
				oldest = other
			}
		}
		if oldest == nil {
			return false, nil
		}
		delete(s.all, oldest.id)
	}
	s.all[l.id] = l
	s.checking++
	return true, nil
}

// ask records that a login waits for its client, or returns false if it was cancelled.
func (s *logins) ask(l *login) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checking--
	if l.cancelled {
		delete(s.all, l.id)
		return false
	}
	s.asked++
	l.asked = s.asked
	return true
}

// resume returns the login with this number, which has waited for its client's response. It returns
// nil if the login is unknown or forgotten.
func (s *logins) resume(id uint32) (*login, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.all[id]
	if l == nil {
		return nil, nil
	}
	if l.asked == 0 {
		return nil, errUnasked
	}
	l.asked = 0
	s.checking++
	return l, nil
}

// cancel forgets a login. A login that is being checked stays until the end of the check, so that
// it counts towards the limit.
func (s *logins) cancel(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.all[id]; l != nil && l.asked == 0 {
		l.cancelled = true
	} else {
		delete(s.all, id)
	}
}

// remove removes a login that has been checked. It reports whether the login was cancelled, and
// whether no other login is being checked.
func (s *logins) remove(l *login) (cancelled, alone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, l.id)
	s.checking--
	return l.cancelled, s.checking == 0
}
