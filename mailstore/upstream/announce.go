package upstream

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// Nodes share the watchers and events of an account by its ID, which is derived from its name. So
// before a node uses new credentials for a name, it announces their fingerprint. Nodes that use other
// credentials for this name verify them again, and end their clients after a refusal.

// Kinds of announcements, the second octet of an ask.Verify request. A list of account IDs with
// fingerprints follows. The reply is 1 if the other node has begun a verification.
const (
	credentialAccepted = iota
	credentialRevoked
	awaitVerification // the reply waits for the verification that an announcement has begun
)

const (
	// maxAnnounced limits the accounts in one announcement.
	maxAnnounced = 1024
	// verifyWait limits the wait for another node's verification. Servers delay their answers to
	// wrong passwords, Dovecot by up to 15 seconds.
	verifyWait = 20 * time.Second
)

// announcer returns the function that announces a credential of an upstream to all other nodes, and
// waits for their verifications. A node that does not answer delays only one call.
func (s *Store) announcer(upstream string, kind byte) func(context.Context, string, pool.Fingerprint) {
	return func(ctx context.Context, account string, f pool.Fingerprint) {
		entry := appendAnnounced(nil, AccountID(upstream, account), f)
		var asking sync.WaitGroup
		for _, node := range s.o.Peers.Others() {
			if complete, _ := s.informed.Load(node); complete == false {
				continue
			}
			asking.Go(func() {
				p, err := s.ask(ctx, node, append([]byte{ask.Verify, kind}, entry...))
				if err == nil && p.number(1) == 1 {
					_, err = s.askWithin(ctx, verifyWait, node, append([]byte{ask.Verify, awaitVerification}, entry...))
				}
				if err != nil {
					s.informed.Store(node, false)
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
	for node := range s.informed.Range {
		if !slices.Contains(others, node.(string)) {
			s.informed.Delete(node)
		}
	}
	var asking sync.WaitGroup
	for _, node := range others {
		if complete, _ := s.informed.Load(node); complete == true {
			continue
		}
		asking.Go(func() {
			if _, err := s.ask(ctx, node, []byte{ask.Verify, credentialAccepted}); err != nil {
				return // logins must not wait for this node yet
			}
			s.informed.Store(node, true) // first, so that no login in between is left out
			if s.announceAll(ctx, node) != nil {
				s.informed.Store(node, false)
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

// answerVerify answers an announcement of another node.
func (s *Store) answerVerify(ctx context.Context, p *parser) ([]byte, error) {
	kind, verifying := p.number(awaitVerification), byte(0)
	for n := 0; len(p.rest) > 0; n++ {
		var f pool.Fingerprint
		acc := s.account(mailbox.AccountID(p.id()))
		if copy(f[:], p.octets(uint64(len(f)))); p.err != nil || n == maxAnnounced {
			return nil, errEncoding
		}
		switch {
		case acc == nil:
		case kind == credentialRevoked:
			acc.OnRevoked(f)
		case kind == awaitVerification:
			acc.Confirm(ctx)
		case acc.OnAccepted(f):
			verifying = 1
		}
	}
	return []byte{verifying}, p.end()
}
