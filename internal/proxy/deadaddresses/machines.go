package deadaddresses

import (
	"context"
	"net"
	"net/netip"
	"slices"
)

// A name in a pool should stand for one machine. If it stands for several, DNS rotates them, and would put a
// user on two at once. So all nodes try them in the same order.

// Resolve returns the addresses of a pool's host in a fixed order. It returns none if package net may choose:
// for other hosts, and for one machine with IPv4 and IPv6.
func (a *Addresses) Resolve(ctx context.Context, host string) ([]string, error) {
	isName := host != "" && net.ParseIP(host) == nil
	if !isName || a.InPool == nil || !a.InPool(host) {
		return nil, nil
	}
	addresses, severalMachines, err := LookUp(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.machines == nil {
		a.machines = make(map[string][]string)
	}
	if severalMachines {
		a.machines[host] = addresses
		return addresses, nil
	}
	delete(a.machines, host)
	if len(addresses) > 1 {
		return nil, nil
	}
	return addresses, nil
}

// Machines returns the last result of Resolve for a host, if that had several addresses of one family.
func (a *Addresses) Machines(host string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.machines[host]
}

// LookUp returns the sorted addresses of a host, and whether several are of one family.
func LookUp(ctx context.Context, host string) (addresses []string, severalMachines bool, err error) {
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	addresses, severalMachines = sortAddresses(found)
	return addresses, severalMachines, err
}

func sortAddresses(list []netip.Addr) (addresses []string, severalMachines bool) {
	for i, ip := range list {
		list[i] = ip.Unmap()
	}
	slices.SortFunc(list, netip.Addr.Compare)
	list = slices.Compact(list)
	for i, ip := range list {
		addresses = append(addresses, ip.String())
		if i > 0 && ip.Is4() == list[i-1].Is4() {
			severalMachines = true
		}
	}
	return addresses, severalMachines
}
