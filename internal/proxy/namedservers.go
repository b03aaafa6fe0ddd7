package proxy

import (
	"sync"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
)

// namedServers are the servers that lookups have named for successful logins. The zero value is empty.
type namedServers struct {
	mu  sync.Mutex
	all map[namedServer]struct{}
}

type namedServer struct {
	upstream string
	protocol string // empty if the lookup names the same server for all protocols
	place    auth.Place
}

// maxNamed limits namedServers. Further servers have no say in the features.
const maxNamed = 1000

func newNamedServer(upstream, protocol string, found source.Location) namedServer {
	if !found.PortForProtocol {
		protocol = ""
	}
	place := auth.Place{Host: found.Host, Port: found.Port, TLS: found.TLS, AnyCertificate: found.AnyCertificate}
	return namedServer{upstream, protocol, place}
}

func (n *namedServers) add(r *Route, protocol string) {
	if r.found.Host == "" || r.PoolKey != "" {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all == nil {
		n.all = map[namedServer]struct{}{}
	}
	if len(n.all) < maxNamed {
		n.all[newNamedServer(r.Upstream.Name, protocol, r.found)] = struct{}{}
	}
}

func (n *namedServers) remove(upstream, protocol string, found source.Location) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.all, newNamedServer(upstream, protocol, found))
}

func (n *namedServers) list(upstream, protocol string) (list []source.Location) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for s := range n.all {
		if s.upstream == upstream && (s.protocol == "" || s.protocol == protocol) {
			list = append(list, source.Location{Place: s.place, PortForProtocol: s.protocol != ""})
		}
	}
	return list
}
