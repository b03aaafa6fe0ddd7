package proxy

import (
	"sync"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/network/hostport"
)

// isPoolHost reports whether a pool lists a host among its servers.
func (p *Proxy) isPoolHost(host string) bool {
	upstreams := p.o.Config().Upstreams
	for i := range upstreams {
		if inPool(&upstreams[i], host) {
			return true
		}
	}
	return false
}

// Machines returns the addresses of a server, if its name had several of one family at the last connection.
func (p *Proxy) Machines(address string) []string {
	return p.shared.addresses.Machines(hostport.Host(address))
}

// maxPoolKeys limits poolKeys. The latest ones stay.
const maxPoolKeys = 100_000

// poolKeys has Account.PoolKey for the login names that differ from it. A connection knows only its login
// name, but its failures must reach the director. The zero value is empty.
type poolKeys struct {
	mu   sync.Mutex
	keys lru.Map[poolLogin, string]
}

type poolLogin struct{ upstream, name string }

func (k *poolKeys) set(login poolLogin, key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if key == login.name {
		k.keys.Remove(login)
		return
	}
	*k.keys.Limited(login, maxPoolKeys) = key
}

func (k *poolKeys) of(login poolLogin) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if key := k.keys.Get(login); key != nil {
		return *key
	}
	return login.name
}
