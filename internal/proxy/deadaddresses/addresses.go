// Package deadaddresses remembers the dead addresses of backends that have several, so that they
// are tried last (docs/internals/design/pools.md#backend-health). It also knows the backends whose
// addresses are all dead, and resolves their names.
package deadaddresses

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/proxy/lastknown"
)

const (
	// RecheckEvery is the shortest interval between two checks of a dead address.
	RecheckEvery = time.Minute
	// forgetAfter ends the record of an address that nobody has needed, perhaps because DNS has changed.
	forgetAfter = 5 * time.Minute
)

// Addresses has the addresses that have refused or ignored a connection, which another address of
// their server then accepted. The zero value is ready. Any number of goroutines may use it.
type Addresses struct {
	// InPool, if set, reports whether a host is a server of a pool. Set it before the first use.
	InPool func(host string) bool

	hosts    lastknown.Answers[[]netip.Addr]
	services lastknown.Answers[[]*net.SRV] // by "srv:DOMAIN"

	mu   sync.Mutex
	dead map[key]time.Time    // of the failure, or of the last check
	down map[string]time.Time // by server: the last failure of all its addresses
}

// A key names an address of a server. server is the address in the configuration, and may be a list.
type key struct{ server, address string }

// MarkDead records the failure of an address.
func (a *Addresses) MarkDead(server, address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.dead == nil {
		a.dead = make(map[key]time.Time)
	}
	a.forgetUnused()
	a.dead[key{server, address}] = time.Now()
}

// MarkAlive records that an address has accepted a connection.
func (a *Addresses) MarkAlive(server, address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.dead, key{server, address})
}

// IsDead reports whether an address should be tried last. If a check is due, it calls connect in the
// background, so that no client waits for a dead address.
func (a *Addresses) IsDead(server, address string, connect func(address string) error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	k := key{server, address}
	checked, dead := a.dead[k]
	if dead && time.Since(checked) >= RecheckEvery {
		a.dead[k] = time.Now()
		go func() {
			if connect(address) == nil {
				a.MarkAlive(server, address)
			}
		}()
	}
	return dead
}

// Dead returns the dead addresses of a server, sorted.
func (a *Addresses) Dead(server string) (list []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for k, checked := range a.dead {
		if k.server == server && time.Since(checked) < forgetAfter {
			list = append(list, k.address)
		}
	}
	slices.Sort(list)
	return list
}

// SetDown records whether the last attempt to connect has failed at all addresses of a server.
func (a *Addresses) SetDown(server string, down bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !down {
		delete(a.down, server)
		return
	}
	if a.down == nil {
		a.down = make(map[string]time.Time)
	}
	a.forgetUnused()
	a.down[server] = time.Now()
}

// IsDown returns the last value of SetDown.
func (a *Addresses) IsDown(server string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, down := a.down[server]
	return down
}

// forgetUnused bounds the records, since a lookup can name any number of servers. mu is held.
func (a *Addresses) forgetUnused() {
	maps.DeleteFunc(a.dead, func(_ key, checked time.Time) bool { return time.Since(checked) >= forgetAfter })
	maps.DeleteFunc(a.down, func(_ string, failed time.Time) bool { return time.Since(failed) >= forgetAfter })
}
