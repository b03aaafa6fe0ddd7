package upstream

import (
	"context"
	"slices"
	"sync"
)

// Serves reports whether the user with this normalised name belongs to one of the servers.
func (s *Store) Serves(name string) bool { return s.serverOf(name) != nil }

func (s *Store) serverOf(name string) *server {
	for _, sv := range s.serverList() {
		if sv.o.Serves(name) {
			return sv
		}
	}
	return nil
}

func (s *Store) serverNamed(name string) *server {
	for _, sv := range s.serverList() {
		if sv.o.Name == name {
			return sv
		}
	}
	return nil
}

// Unreachable reports whether TCP connections to all addresses of all servers fail, and no connection
// is left open. If that was so, it first tries again, as often as logins would. The result is false
// if a server has ManyServers, or its Dialer has no Addresses.
func (s *Store) Unreachable(ctx context.Context) bool {
	servers := s.serverList()
	mayAccept := func(sv *server) bool { return sv.placed != nil || !sv.RefusesTCP() }
	if len(servers) == 0 || slices.ContainsFunc(servers, mayAccept) {
		return false
	}
	isConnected := func(sv *server) bool { return sv.HasConnections() }
	relayed := s.relays.Load().find(func(*relayedSession) bool { return true })
	if len(relayed) > 0 || slices.ContainsFunc(servers, isConnected) {
		return false
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var attempts sync.WaitGroup
	for _, sv := range servers {
		attempts.Go(func() {
			sv.RetryTCP(ctx)
			if mayAccept(sv) {
				cancel() // its users must not wait for the timeouts of other servers
			}
		})
	}
	attempts.Wait()
	return !slices.ContainsFunc(servers, mayAccept)
}
