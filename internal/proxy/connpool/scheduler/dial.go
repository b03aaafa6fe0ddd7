package scheduler

// claimDial returns a dial in progress for r, and starts one if that is allowed. If there is none, the
// obstacle says why.
func (a *Account) claimDial(cr *credential, r *request) (*conn, Obstacle) {
	waiting := !r.Background && !r.watches()
	for _, c := range cr.conns {
		if !c.isDialing() || c.claimed {
			continue
		}
		c.claimed = true
		if waiting {
			a.hurry(c)
		}
		return c, None
	}
	obstacle := a.dialObstacle(cr, r)
	if obstacle == None {
		return a.startDial(cr, r), None
	}
	if waiting && obstacle == Connecting && !cr.has((*conn).isOpen) {
		a.hurrySecret(cr.Secret)
	}
	return nil, obstacle
}

func (a *Account) hurry(c *conn) {
	if c.isDialing() && c.dial.Background {
		c.dial.Background = false
		a.emit(Hurry{c.id})
	}
}

// hurrySecret hurries the dials for whose results a credential without a connection waits. They may
// belong to other requests, or to the user's other addresses.
func (a *Account) hurrySecret(secret uint64) {
	for _, cr := range a.credentials {
		if cr.Secret != secret {
			continue
		}
		for _, c := range cr.conns {
			a.hurry(c)
		}
	}
}

// keepLoggedIn gives a credential with clients a connection. Without one, the backend could not end
// their sessions.
func (a *Account) keepLoggedIn(cr *credential) {
	if cr.clients == 0 || cr.has(a.current) || cr.has((*conn).isDialing) {
		return
	}
	keepAlive := &request{Kind: Watch}
	if a.dialObstacle(cr, keepAlive) == None {
		a.startDial(cr, keepAlive)
	}
}

// dialObstacle returns None if a connection may be opened for r.
func (a *Account) dialObstacle(cr *credential, r *request) Obstacle {
	if !cr.has((*conn).isOpen) {
		return a.firstDialObstacle(cr, r)
	}
	needsNew := r.Fresh || cr.has(r.avoids)
	atClientsLimit := cr.hadClients && !needsNew && a.counted(cr) >= cr.allowance()
	switch {
	case atClientsLimit:
		return Busy
	case cr.Expires && cr.hadClients && r.Demand != Extra:
		return Token
	case cr.obstacle == Refused || !a.passed(cr.retryAt):
		return cr.obstacle
	case !a.passed(a.roomKeptUntil):
		return BackendLimit
	case a.total >= a.limits.Commands+a.limits.Watchers && cr.has(a.current):
		return OwnLimit
	case cr.has((*conn).isDialing) && (cr.suspect || cr.obstacle != None || a.now.Sub(cr.accepted) > MaxRefusalDelay):
		return Connecting // one attempt shows whether logins work
	}
	return None
}

// firstDialObstacle is dialObstacle for a credential without a connection.
func (a *Account) firstDialObstacle(cr *credential, r *request) Obstacle {
	// With more credentials than the backend allows connections, they take turns, for polls too. The
	// pause keeps them from evicting each other in a circle.
	hasTurn := cr.obstacle == BackendLimit && a.passed(cr.evicted.Add(a.limits.BackoffMax))
	mayTryEarly := !r.watches() && (!r.Background || hasTurn)
	switch {
	case len(cr.conns) > 0 || a.secretInDoubt(cr):
		return Connecting
	case !mayTryEarly && !a.passed(cr.retryAt):
		return cr.obstacle
	}
	return None
}

// secretInDoubt reports whether another credential is finding out if the secret of cr is still valid.
func (a *Account) secretInDoubt(cr *credential) bool {
	inDoubt := false
	for _, other := range a.credentials {
		if other.Secret != cr.Secret {
			continue
		}
		if other != cr && other.accepted.After(cr.lost) {
			return false
		}
		inDoubt = inDoubt || other.has((*conn).isDialing)
	}
	return inDoubt
}

// counted returns the number of connections that count towards the credential's allowance.
func (a *Account) counted(cr *credential) int {
	return cr.count(func(c *conn) bool { return c.isDialing() || a.current(c) })
}

// allowance returns the number of connections that the credential's clients would have without a
// proxy.
func (cr *credential) allowance() int {
	n := max(cr.clients, 1) + cr.count(func(c *conn) bool { return c.state == leased && c.holder.Demand == Extra })
	for _, r := range cr.queue {
		if r.Demand == Extra {
			n++
		}
	}
	return n
}

func (a *Account) startDial(cr *credential, r *request) *conn {
	first := !cr.has((*conn).isOpen)
	d := Dial{
		Credential: cr.id,
		Conn:       a.NewID(),
		Verify:     first || cr.suspect,
		Background: r.Background || r.watches(),
		// It may have been the hint that has revealed the loss.
		Hinted: !a.hinted.IsZero() && a.hinted.After(cr.lost.Add(-Slow)),
	}
	switch {
	case !first:
		d.Evict = Abandoned
	case r.watches(), r.Arrival && r.Background:
		d.Evict = SpareInbox
	default:
		d.Evict = LastCommand
	}
	c := &conn{id: d.Conn, state: dialing, since: a.now, dial: d, claimed: true}
	cr.conns = append(cr.conns, c)
	a.total++
	a.emit(d)
	return c
}

// NeedsOwnLogin reports whether a further client of the credential would lack a connection unless it
// logs in at the backend itself.
func (a *Account) NeedsOwnLogin(id ID) bool {
	cr := a.credential(id)
	if cr == nil {
		return true
	}
	open := cr.count(func(c *conn) bool { return c.isOpen() && !c.closing })
	return cr.Expires && open <= cr.clients && open < a.limits.Commands+a.limits.Watchers
}
