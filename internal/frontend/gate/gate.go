// Package gate pauses single users on one node, for a migration
// (docs/internals/design/migrations.md#copy-pause-and-compare).
//
// Each login and each delivery is an [Operation]. It calls [Enter] with a user's name before it decides
// where this user's mail is. While the user is paused, logins wait there and deliveries fail. So when
// the earlier operations and the sessions have ended, nothing on this node changes the user's mail.
//
// An account on a backend counts as a user of its own, under its placement.AccountName. So a pause also
// holds for logins with other names.
package gate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// Routes tell a Gate what the cluster has decided. The names of users are normalised.
type Routes interface {
	// Known returns a channel that closes when this node has asked the others, after its start.
	Known() <-chan struct{}
	// Switching returns nil if the user's route is certain, or else a channel that closes when this
	// may have changed.
	Switching(user string) <-chan struct{}
	// LeftStore reports whether a migration or a move has given the user a backend.
	LeftStore(user string) bool
}

// A Gate has the paused users of a node. Any number of goroutines may use it. Logins and deliveries
// may use a nil Gate, which admits everybody.
type Gate struct {
	routes    Routes
	connected func(mailbox.AccountID) bool

	mu         sync.Mutex
	pauses     map[string]*userPause
	operations map[string]int       // the number of operations that have entered for each user
	sessions   map[string][]Session // may include ended ones
	added      int                  // sessions since the last call of forgetEnded
}

// A userPause lasts until done is closed.
type userPause struct {
	id     string
	agent  string
	began  time.Time
	done   chan struct{}
	expiry *time.Timer
}

// A Session identifies the connections of a user that have logged in under one name.
type Session struct {
	Name    string
	Account mailbox.AccountID

	lastLogin time.Time
}

const (
	// pollInterval is the time between two checks for the end of operations and sessions.
	pollInterval = 5 * time.Millisecond
	// loginLag covers the moment between a successful login and the beginning of its session.
	loginLag = 100 * time.Millisecond
)

// New returns a Gate. connected reports whether an account has sessions on this node.
func New(routes Routes, connected func(mailbox.AccountID) bool) *Gate {
	return &Gate{
		routes:     routes,
		connected:  connected,
		pauses:     map[string]*userPause{},
		operations: map[string]int{},
		sessions:   map[string][]Session{},
	}
}

// Pause stops new operations for a user until Resume with the same id, at most for limit. It replaces an
// earlier pause. The administrator agent, if any, may still log in for the user.
func (g *Gate) Pause(user, id, agent string, limit time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endPause(user)
	p := &userPause{id: id, agent: agent, began: time.Now(), done: make(chan struct{})}
	p.expiry = time.AfterFunc(limit, func() { g.Resume(user, id) })
	g.pauses[user] = p
}

// Resume ends the pause with this id, if it still lasts.
func (g *Gate) Resume(user, id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isPaused(user, id) {
		g.endPause(user)
	}
}

// Paused reports whether the pause with this id still lasts.
func (g *Gate) Paused(user, id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.isPaused(user, id)
}

// PausedFor returns the names that have been paused for at least this time, in no order.
func (g *Gate) PausedFor(d time.Duration) (names []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, p := range g.pauses {
		if time.Since(p.began) >= d {
			names = append(names, name)
		}
	}
	return names
}

func (g *Gate) isPaused(user, id string) bool {
	p := g.pauses[user]
	return p != nil && p.id == id
}

func (g *Gate) endPause(user string) {
	if p := g.pauses[user]; p != nil {
		p.expiry.Stop()
		close(p.done)
		delete(g.pauses, user)
	}
}

// Drain waits until a user with the pause id has neither operations nor sessions under any of the names. It
// calls end for each session, perhaps several times.
func (g *Gate) Drain(ctx context.Context, names []string, id string, end func(Session)) error {
	var reason error // pause.Ticks yields at least once
	var lastEnd time.Time
	for range pause.Ticks(ctx, pollInterval) {
		isBusy := slices.ContainsFunc(names, g.hasOperations) // first, since an operation can become a session
		var sessions []Session
		for _, name := range names {
			sessions = append(sessions, g.Sessions(name)...)
		}
		switch {
		case isBusy:
			reason = errors.New("a login or a delivery of the user has not finished")
		case len(sessions) > 0:
			reason = errors.New("a client of the user is still connected, and has not finished its work")
		default:
			return nil
		}
		if !g.Paused(names[0], id) {
			break
		}
		if time.Since(lastEnd) >= loginLag { // end looks at all connections of the node
			lastEnd = time.Now()
			g.endConnected(sessions, end)
		}
	}
	return reason
}

func (g *Gate) endConnected(sessions []Session, end func(Session)) {
	for _, s := range sessions {
		if g.connected(s.Account) {
			end(s)
		}
	}
}

func (g *Gate) hasOperations(user string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.operations[user] > 0
}

// Sessions returns the sessions of a user.
func (g *Gate) Sessions(user string) []Session {
	g.mu.Lock()
	defer g.mu.Unlock()
	ended := func(s Session) bool { return g.hasEnded(s, loginLag) }
	return slices.DeleteFunc(slices.Clone(g.sessions[user]), ended)
}

func (g *Gate) hasEnded(s Session, lag time.Duration) bool {
	return time.Since(s.lastLogin) > lag && !g.connected(s.Account)
}

// addSession records a login. g.mu is held.
func (g *Gate) addSession(user string, s Session) {
	s.lastLogin = time.Now()
	list := g.sessions[user]
	i := slices.IndexFunc(list, func(old Session) bool { return old.Name == s.Name && old.Account == s.Account })
	if i >= 0 {
		list[i] = s
		return
	}
	g.sessions[user] = append(list, s)
	g.added++
	if g.added > len(g.sessions)/2 { // so the cost for each login is constant
		g.forgetEnded()
	}
}

// forgetEnded removes the sessions that have certainly ended. g.mu is held.
func (g *Gate) forgetEnded() {
	g.added = 0
	for user, list := range g.sessions {
		list = slices.DeleteFunc(list, func(s Session) bool { return g.hasEnded(s, time.Minute) })
		g.sessions[user] = list
		if len(list) == 0 {
			delete(g.sessions, user)
		}
	}
}
