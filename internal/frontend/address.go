package frontend

import (
	"net/netip"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// ChangeAddress counts c, a client of a public Frontend without a login, at another address. It calls
// apply with its lock held, after which c.Remote must return that address. It returns "", or the Reason
// why the connection must end instead.
func (f *Frontend) ChangeAddress(protocol string, c Client, to netip.Addr, apply func()) Reason {
	why := f.changeAddress(c, to, apply)
	if why != AddressFull {
		return why
	}
	f.recordAdmission(&Listener{Protocol: protocol}, to, why)
	if due, more := f.lines.Due(to.String()); due {
		f.o.Log.Warn().Str("protocol", protocol).Stringer("remote", to).AnErr("reason", why).
			Str("keys", f.keyOf(why)).Int("not_logged", more).Msg("connection refused")
	}
	return why
}

func (f *Frontend) changeAddress(c Client, to netip.Addr, apply func()) Reason {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	uc := f.clients[c]
	if uc == nil {
		return Yield // disconnect reads the address without the lock
	}
	countedThere := clientstage.AddressKey(c.Remote()) == clientstage.AddressKey(to)
	if !countedThere && f.set.isFull(to) {
		uc.recorded = true // by the caller
		return AddressFull
	}
	f.set.moveAddress(c.Remote(), to)
	apply()
	return ""
}

// isFull reports whether an address has reached its limit of connections. The caller holds the lock.
func (s *Set) isFull(remote netip.Addr) bool {
	return s.perAddress > 0 && s.byAddress[clientstage.AddressKey(remote)] >= s.perAddress
}

// moveAddress counts one connection at another address. The caller holds the lock.
func (s *Set) moveAddress(from, to netip.Addr) {
	decrement(s.byAddress, clientstage.AddressKey(from))
	s.byAddress[clientstage.AddressKey(to)]++
}
