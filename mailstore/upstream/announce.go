package upstream

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/internal/nodemsg"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// Nodes share the watchers and events of an account by its ID, which is derived from its name. So
// before a node uses new credentials for a name, it announces their fingerprint. Nodes that use other
// credentials for this name check that one of them is still valid, and otherwise end their clients.

// Kinds of announcements, the second octet of an ask.Verify request. A list of account IDs with
// fingerprints follows. The reply is 1 if the other node has begun a verification, or made room.
const (
	credentialAccepted = iota
	credentialRevoked
	awaitVerification // the reply waits for the verification that an announcement has begun
	needRoom          // the server refuses a further connection; older nodes do not know this kind
)

const (
	// maxAnnounced limits the accounts in one announcement.
	maxAnnounced = 1024
	// verifyWait limits the wait for another node's verification. Servers delay their answers to
	// wrong passwords, Dovecot by up to 15 seconds.
	verifyWait = 20 * time.Second
)

// A peerState says whether another node has got all announcements.
type peerState int

const (
	peerNew      peerState = iota // it has joined since the last call of informPeers
	peerInformed                  // it has got all
	peerBehind                    // it has missed one, so logins do not wait for it
)

// peerStates has the states of the other nodes, by name. The zero value is ready.
type peerStates struct {
	mu     sync.Mutex
	states map[string]peerState
}

func (p *peerStates) get(node string) peerState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.states[node]
}

func (p *peerStates) set(node string, state peerState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.states == nil {
		p.states = map[string]peerState{}
	}
	p.states[node] = state
}

// keepOnly forgets the nodes that have left.
func (p *peerStates) keepOnly(nodes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.states, func(node string, _ peerState) bool { return !slices.Contains(nodes, node) })
}

// roomMaker returns the pool.Options.MakeRoom of an upstream.
func (s *Store) roomMaker(upstream string) func(context.Context, string) bool {
	return func(ctx context.Context, account string) bool {
		request := appendAnnounced([]byte{ask.Verify, needRoom}, AccountID(upstream, account), pool.Fingerprint{})
		var madeRoom atomic.Bool
		var asking sync.WaitGroup
		for _, node := range s.o.Peers.Others() {
			asking.Go(func() {
				p, err := s.ask(ctx, node, request)
				if err == nil && p.Uvarint(1) == 1 {
					madeRoom.Store(true)
				}
			})
		}
		asking.Wait()
		return madeRoom.Load()
	}
}

// announcer returns the function that announces a credential of an upstream to all other nodes, and
// waits for their verifications. A node that does not answer delays only one call.
func (s *Store) announcer(upstream string, kind byte) func(context.Context, string, pool.Fingerprint) {
	return func(ctx context.Context, account string, f pool.Fingerprint) {
		entry := appendAnnounced(nil, AccountID(upstream, account), f)
		var asking sync.WaitGroup
		for _, node := range s.o.Peers.Others() {
			if s.informed.get(node) == peerBehind {
				continue
			}
			asking.Go(func() {
				p, err := s.ask(ctx, node, append([]byte{ask.Verify, kind}, entry...))
				if err == nil && p.Uvarint(1) == 1 {
					_, err = s.askWithin(ctx, verifyWait, node, append([]byte{ask.Verify, awaitVerification}, entry...))
				}
				if err != nil {
					s.informed.set(node, peerBehind)
				}
			})
		}
		asking.Wait()
	}
}

func appendAnnounced(b []byte, id mailbox.AccountID, f pool.Fingerprint) []byte {
	return append(append(b, id[:]...), f[:]...)
}

// informPeers announces all open accounts to the nodes that have joined, or have missed an
// announcement.
func (s *Store) informPeers(ctx context.Context) {
	others := s.o.Peers.Others()
	s.informed.keepOnly(others)
	var asking sync.WaitGroup
	for _, node := range others {
		if s.informed.get(node) == peerInformed {
			continue
		}
		asking.Go(func() {
			if _, err := s.ask(ctx, node, []byte{ask.Verify, credentialAccepted}); err != nil {
				return // logins must not wait for this node yet
			}
			s.informed.set(node, peerInformed) // first, so that no login in between is left out
			if s.announceAll(ctx, node) != nil {
				s.informed.set(node, peerBehind)
			}
		})
	}
	asking.Wait()
}

// announceAll announces all open accounts to one node.
func (s *Store) announceAll(ctx context.Context, node string) error {
	s.mu.Lock()
	accounts := slices.Collect(maps.Values(s.accounts))
	s.mu.Unlock()
	for some := range slices.Chunk(accounts, maxAnnounced) {
		request := []byte{ask.Verify, credentialAccepted}
		for _, acc := range some {
			if f, ok := acc.Fingerprint(); ok {
				request = appendAnnounced(request, acc.id, f)
			}
		}
		if _, err := s.ask(ctx, node, request); err != nil {
			return err
		}
	}
	return nil
}

// An announced is one element of an announcement.
type announced struct {
	account     mailbox.AccountID
	fingerprint pool.Fingerprint
}

// answerVerify answers an announcement of another node.
func (s *Store) answerVerify(ctx context.Context, p *parser) ([]byte, error) {
	kind := p.Uvarint(needRoom)
	var list []announced
	for p.Len() > 0 {
		a := announced{account: mailbox.AccountID(p.id())}
		p.Fill(a.fingerprint[:])
		if p.Err() != nil || len(list) == maxAnnounced {
			return nil, nodemsg.ErrMalformed
		}
		list = append(list, a)
	}
	if err := p.End(); err != nil {
		return nil, err
	}

	reply := []byte{0}
	for _, a := range list {
		acc := s.account(a.account)
		if acc == nil {
			continue
		}
		acted := acc.handleAnnouncement(ctx, kind, a.fingerprint)
		if acted {
			reply[0] = 1
		}
	}
	return reply, nil
}

// handleAnnouncement reports whether it has begun a verification, or made room.
func (acc *openAccount) handleAnnouncement(ctx context.Context, kind uint64, f pool.Fingerprint) bool {
	switch kind {
	case credentialAccepted:
		return acc.OnAccepted(f)
	case credentialRevoked:
		acc.OnRevoked(f)
	case awaitVerification:
		acc.Confirm(ctx)
	case needRoom:
		return acc.MakeRoom()
	}
	return false
}
