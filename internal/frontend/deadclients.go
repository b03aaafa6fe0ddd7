package frontend

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// This file finds clients whose machines are gone, without keeping phones awake. TCP probes a silent
// connection, but not while data waits for its acknowledgement: Linux then retransmits for a quarter of
// an hour. TCP_USER_TIMEOUT would shorten that, but also ends a client that only stops reading. So the
// Set looks at the sockets itself.

const (
	// Probes begin probeMargin after the server's own keep-alive would be due, so a client in IDLE gets
	// none. That interval counts only within these bounds: a shorter one would wake clients outside of
	// IDLE, and a longer one would keep dead clients for hours.
	minSilence  = 2 * time.Minute
	maxSilence  = 10 * time.Minute
	probeMargin = 30 * time.Second

	// patience is how long a client may leave probes or data unanswered, as in a tunnel. With
	// the default keep-alive, a dead client that was silent is therefore ended after 4.5 minutes.
	patience      = 2 * time.Minute
	probeInterval = 15 * time.Second

	// fullUserPause is the shortest time between two checks of one user's clients.
	fullUserPause = time.Minute
)

// probesAfter returns the TCP probes for a server that sends its own keep-alives at this interval.
func probesAfter(keepAlive time.Duration) net.KeepAliveConfig {
	silence := min(max(keepAlive, minSilence), maxSilence)
	return net.KeepAliveConfig{
		Enable:   true,
		Idle:     silence + probeMargin,
		Interval: probeInterval,
		Count:    int(patience / probeInterval),
	}
}

// A clientSocket is the TCP connection of an admitted client.
type clientSocket struct {
	conn *net.TCPConn
	user mailbox.AccountID // zero before the login
}

// SetKeepAlive makes TCP probe all clients only after a silence beyond the server's own keep-alives,
// which have this interval; 0 means none. Without a call, sockets keep the probes of their listener.
func (s *Set) SetKeepAlive(interval time.Duration) {
	probes := probesAfter(interval)
	previous := s.probes.Swap(&probes)
	if previous != nil && *previous == probes {
		return
	}
	for _, conn := range s.socketsOf(anyUser) {
		s.setProbes(conn)
	}
}

// setProbes applies the result of SetKeepAlive to a socket.
func (s *Set) setProbes(conn *net.TCPConn) {
	if probes := s.probes.Load(); probes != nil {
		_ = conn.SetKeepAliveConfig(*probes) // the socket is closed, or the system keeps its own times
	}
}

// addSocket records the socket of an admitted client, until Exit.
func (f *Frontend) addSocket(c Client, nc net.Conn) {
	conn, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	f.set.mu.Lock()
	if _, admitted := f.clients[c]; admitted { // it may have been sent away already
		f.set.sockets[c] = clientSocket{conn: conn}
	}
	f.set.mu.Unlock()
	if !f.o.Public { // other clients have a time limit until their login, which many never reach
		f.set.setProbes(conn)
	}
}

// setUser records the user of a client, and begins its probes.
func (s *Set) setUser(c Client, user mailbox.AccountID) {
	s.mu.Lock()
	socket, isTCP := s.sockets[c]
	if isTCP {
		socket.user = user
		s.sockets[c] = socket
	}
	s.mu.Unlock()
	if isTCP {
		s.setProbes(socket.conn)
	}
}

// moveSocket passes a socket on to a client without a login. The caller holds the lock.
func (s *Set) moveSocket(old, next Client) {
	if socket, ok := s.sockets[old]; ok {
		delete(s.sockets, old)
		s.sockets[next] = clientSocket{conn: socket.conn}
	}
}

func anyUser(mailbox.AccountID) bool { return true }

// socketsOf returns the sockets of the users that match.
func (s *Set) socketsOf(match func(mailbox.AccountID) bool) (list []*net.TCPConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.sockets {
		if match(socket.user) {
			list = append(list, socket.conn)
		}
	}
	return list
}

// EndDeadClients ends the connections of clients that no longer acknowledge data, until ctx ends. If
// a user is refused for too many connections, it checks these within seconds: a device that changes
// its network leaves dead ones behind. Call New and SetKeepAlive first.
func (s *Set) EndDeadClients(ctx context.Context) {
	// shortPatience replaces patience for the clients of such a user.
	const shortPatience = 10 * time.Second
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { s.checkFullUsers(ctx, shortPatience) })
	for ctx.Err() == nil {
		endSilent(ctx, s.socketsOf(anyUser), patience)
	}
}

// endSilent waits for the given time, and then ends the connections that owed an acknowledgement at
// the beginning, and have sent none. It changes conns.
func endSilent(ctx context.Context, conns []*net.TCPConn, wait time.Duration) {
	overdue := slices.DeleteFunc(conns, func(conn *net.TCPConn) bool { return !overdueFor(conn, 0) })
	if pause.Sleep(ctx, wait) != nil {
		return
	}
	for _, conn := range overdue {
		if overdueFor(conn, wait) {
			abort(conn)
		}
	}
}

// abort makes a connection's reads and writes fail, so that its owner closes it.
func abort(conn *net.TCPConn) {
	// Errors mean that the connection has ended already.
	_ = conn.SetLinger(0) // Close discards the data that waits
	_ = conn.CloseWrite()
	_ = conn.CloseRead()
}

// CheckUser asks for a check of the connections of a user whom a backend has refused for too many.
func (s *Set) CheckUser(user mailbox.AccountID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUser[user] > 0 {
		s.noteFullUser(user)
	}
}

// noteFullUser asks for a check of a user's connections. The caller holds the lock.
func (s *Set) noteFullUser(user mailbox.AccountID) {
	s.fullUsers[user] = true
	pause.Wake(s.userFull)
}

// checkFullUsers probes the clients of users who are refused for too many connections, and ends
// those that do not answer within wait. It returns when ctx ends.
func (s *Set) checkFullUsers(ctx context.Context, wait time.Duration) {
	const count = 4
	interval := wait / (count + 1)
	quickProbes := net.KeepAliveConfig{Enable: true, Idle: interval, Interval: interval, Count: count}
	checked := make(map[mailbox.AccountID]time.Time)
	for {
		select {
		case <-s.userFull:
		case <-ctx.Done():
			return
		}
		users := s.takeFullUsers(checked)
		if len(users) == 0 {
			continue
		}
		conns := s.socketsOf(func(user mailbox.AccountID) bool { return users[user] })
		for _, conn := range conns {
			_ = conn.SetKeepAliveConfig(quickProbes) // as in setProbes
		}
		endSilent(ctx, slices.Clone(conns), wait)
		_ = pause.Sleep(ctx, interval) // the last probe may be late
		for _, conn := range conns {
			s.setProbes(conn)
		}
	}
}

// takeFullUsers returns the users whose check is due, and records its time in checked.
func (s *Set) takeFullUsers(checked map[mailbox.AccountID]time.Time) map[mailbox.AccountID]bool {
	s.mu.Lock()
	users := s.fullUsers
	s.fullUsers = make(map[mailbox.AccountID]bool)
	s.mu.Unlock()

	maps.DeleteFunc(checked, func(_ mailbox.AccountID, at time.Time) bool { return time.Since(at) >= fullUserPause })
	for user := range users {
		if _, lately := checked[user]; lately {
			delete(users, user)
		} else {
			checked[user] = time.Now()
		}
	}
	return users
}
