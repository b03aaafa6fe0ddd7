package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A messenger exchanges requests and replies with one instance of another node by memberlist's
// reliable messages, while the two have no streams.
//
// It sends one message at a time, and numbers the messages within a session. A session is like a
// pair of streams: a failed send, a gap in the numbers or a ping without a pong ends it, and with it
// all its requests. Both ends adopt the highest session that they have seen, and ignore the frames
// of lower ones. So no request is carried out twice, even if a message is replayed.
type messenger struct {
	node    *Node
	member  Member
	network messageNetwork
	rpc     *rpc
	inbound inbound // only its name and its counters of requests are used
	wake    chan struct{}
	cancel  context.CancelFunc

	// confirmed is the current session if a ping in it has got a pong, otherwise 0. It is changed
	// under mu.
	confirmed atomic.Uint64

	mu             sync.Mutex
	running        context.Context // of run; nil before it
	session        uint64
	sent, received uint64      // messages in this session
	owesPong       bool        // a ping has arrived in this session
	owesSession    bool        // the other end does not know this session
	timeout        *time.Timer // runs while a ping waits for its pong
	server         *rpcServer  // of this session
	stopServer     context.CancelFunc
}

func newMessenger(n *Node, m Member, network messageNetwork) *messenger {
	s := &messenger{node: n, member: m, network: network, wake: make(chan struct{}, 1)}
	s.inbound.name = m.Name
	s.rpc = newRPC(n.instance, &n.requests, func() { pause.Wake(s.wake) })
	return s
}

// askable reports whether the node accepts requests and answers pings.
func (s *messenger) askable() bool { return s.member.Requests && s.confirmed.Load() != 0 }

// needed reports whether requests to the node depend on this messenger.
func (s *messenger) needed() bool {
	if s.rpc.calling() {
		return true
	}
	p := s.node.peerOf(s.member.Name, s.member.Instance)
	return s.member.Requests && (p == nil || !p.askable())
}

// run sends messages until ctx ends.
func (s *messenger) run(ctx context.Context) {
	s.mu.Lock()
	s.running = ctx
	s.nextSession()
	s.mu.Unlock()
	// Calls must end at once, although a send may still wait for the network.
	context.AfterFunc(ctx, s.restart)
	defer s.restart()

	heartbeat := time.NewTicker(s.node.times.heartbeat)
	defer heartbeat.Stop()
	var pace pacemaker
	wasNeeded := false
	pingDue := false
	for ctx.Err() == nil {
		needed := s.needed()
		if !needed {
			s.rest()
		}
		sent := s.send(needed && (pingDue || !wasNeeded))
		wasNeeded = needed
		pingDue = false
		if sent && !s.rpc.idle() {
			pause.Wake(s.wake)
		}
		select {
		case <-heartbeat.C:
			pingDue = !pace.skip(!s.askable() || s.rpc.calling())
			s.rejoinIfIgnored()
		case <-s.wake:
		case <-ctx.Done():
		}
	}
}

// rest withdraws the confirmation, which would become stale without pings.
func (s *messenger) rest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirm(0)
	s.stopTimeout()
}

// rejoinIfIgnored exchanges the lists of members with a node that takes pings, but does not answer.
// Most likely it was restarted, or does not know this node.
func (s *messenger) rejoinIfIgnored() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timeout != nil && s.sent > 0 && s.received == 0 {
		s.node.members.requestJoin(s.member.Gossip)
	}
}

// send sends the next message, if there is anything to say. It reports whether it has sent one.
func (s *messenger) send(ping bool) bool {
	m, ok := s.compose(ping)
	if !ok {
		return false
	}
	err := s.network.SendMessage(s.member, m.append(nil))
	if err == nil {
		return true
	}
	s.node.log.Debug().Err(err).Str("peer", s.member.Name).Msg("cannot send a message to a node")
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.session == m.session {
		s.nextSession()
	}
	return false
}

// compose returns the next message, or false if there is nothing to say.
func (s *messenger) compose(ping bool) (message, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := message{from: s.node.instance, to: s.member.Instance, session: s.session, number: s.sent, pong: s.owesPong}
	for more := true; more && len(m.frames) < messageSize; {
		m.frames, more = s.rpc.next(m.frames)
	}
	if !ping && !s.owesPong && !s.owesSession && len(m.frames) == 0 {
		return message{}, false
	}
	// The first message of a session saves the wait for the next heartbeat.
	m.ping = ping || s.sent == 0 && s.needed()
	if m.ping && s.timeout == nil {
		s.startTimeout()
	}
	s.sent++
	s.owesPong = false
	s.owesSession = false
	return m, true
}

// startTimeout ends the session unless a pong arrives in time. The caller holds mu.
func (s *messenger) startTimeout() {
	var timer *time.Timer
	timer = time.AfterFunc(s.node.times.timeout, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.timeout == timer {
			s.nextSession()
		}
	})
	s.timeout = timer
}

// stopTimeout ends the wait for a pong. The caller holds mu.
func (s *messenger) stopTimeout() {
	if s.timeout != nil {
		s.timeout.Stop()
		s.timeout = nil
	}
}

// receive handles a message of the other node. It does not block.
func (s *messenger) receive(m *message, frames []rpcFrame) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil || s.running.Err() != nil {
		return
	}
	if m.session > s.session {
		s.beginSession(m.session)
	}
	switch {
	case m.session < s.session:
		s.owesSession = true
	case m.number < s.received: // a replay
		return
	case m.number > s.received:
		s.nextSession()
		s.owesSession = true
	default:
		s.handleMessage(m, frames)
	}
	pause.Wake(s.wake)
}

// handleMessage applies the next message of the session. The caller holds mu.
func (s *messenger) handleMessage(m *message, frames []rpcFrame) {
	s.received++
	s.owesPong = s.owesPong || m.ping
	if m.pong {
		s.stopTimeout()
		s.confirm(s.session)
	}
	for i := range frames {
		s.server.receive(&frames[i])
	}
}

// confirm sets the field confirmed. The caller holds mu.
func (s *messenger) confirm(session uint64) {
	if s.confirmed.Swap(session) != session {
		s.node.updatePeerList()
	}
}

// restart ends the current session.
func (s *messenger) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextSession()
}

// nextSession begins a session above all that this node has had, also in earlier messengers. The
// caller holds mu.
func (s *messenger) nextSession() { s.beginSession(s.node.sessions.next()) }

// beginSession ends the requests of the current session in both directions. The caller holds mu.
func (s *messenger) beginSession(session uint64) {
	s.node.sessions.observe(session)
	// This must come before streamEnded, so that a call that starts later sees that it cannot be sent.
	s.confirm(0)
	s.stopTimeout()
	if s.server != nil {
		s.stopServer()
		s.server.close()
	}
	s.rpc.streamEnded()

	s.session = session
	s.sent = 0
	s.received = 0
	s.owesPong = false
	ctx, cancel := context.WithCancel(s.running)
	s.stopServer = cancel
	s.server = newRPCServer(ctx, s.node, &s.inbound, s.member.Instance, func() *rpc { return s.rpc })
}

// A sessionClock is a Lamport clock for the sessions of a node's messengers.
type sessionClock struct {
	mu      sync.Mutex
	highest uint64
}

func (c *sessionClock) next() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.highest++
	return c.highest
}

func (c *sessionClock) observe(session uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.highest = max(c.highest, session)
}

// receiveMessage passes a message to the messenger of its sender. It does not block.
func (n *Node) receiveMessage(b []byte) {
	m, err := parseMessage(b)
	var frames []rpcFrame
	if err == nil {
		frames, err = m.rpcFrames()
	}
	if err != nil {
		n.keepDeadLetter("gossip", err, b)
		return
	}
	if s := n.messengerOf(m.from); s != nil && m.to == n.instance {
		s.receive(&m, frames)
	}
}

// messengerOf returns the messenger for an instance of another node, or nil.
func (n *Node) messengerOf(instance uint64) *messenger {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, s := range n.messengers {
		if s.member.Instance == instance {
			return s
		}
	}
	return nil
}

// reconcileMessengers keeps one messenger for each other member with which requests can be
// exchanged by messages. The caller holds mu.
func (n *Node) reconcileMessengers(ctx context.Context, members []Member) {
	network, ok := n.network.(messageNetwork)
	if !ok || !n.o.Lanes.has(Broadcasts) {
		return
	}
	now := make(map[string]*messenger)
	for _, m := range members {
		anyRequests := m.Requests || n.o.Answer != nil
		if m.Self || !m.meta.messages || !anyRequests {
			continue
		}
		s := n.messengers[m.Name]
		if s == nil || s.member.Instance != m.Instance || s.member.Gossip != m.Gossip {
			s = newMessenger(n, m, network)
			own, cancel := context.WithCancel(ctx)
			s.cancel = cancel
			n.work.Go(func() { s.run(own) })
		}
		now[m.Name] = s
	}
	for name, s := range n.messengers {
		if now[name] != s {
			s.cancel()
		}
	}
	n.messengers = now
}
