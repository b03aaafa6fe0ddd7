package deadaddresses

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy/lastknown"
)

// A name in a pool should stand for one machine. If it stands for several, DNS rotates them, and would put a
// user on two at once. So all nodes try them in the same order.

// Resolve returns the addresses of a host in a fixed order, or the last known ones while the resolver fails. It
// returns none if package net may choose among current addresses: outside of pools, and for one machine with
// IPv4 and IPv6.
func (a *Addresses) Resolve(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); host == "" || err == nil {
		return nil, nil
	}
	found, isStale, err := a.hosts.Get(ctx, host, func(ctx context.Context) ([]netip.Addr, error) {
		return lookUpHost(ctx, net.DefaultResolver, host)
	})
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	addresses, severalMachines := sortAddresses(found)
	orderMatters := severalMachines && a.InPool != nil && a.InPool(host)
	if len(addresses) > 1 && !orderMatters && !isStale {
		return nil, nil
	}
	return addresses, nil
}

// lookUpHost says that a name does not exist only if all queries were answered. Package net reports just
// one of those for the search domains and the address families. It has StrictErrors for that, but then
// fails even if it has found addresses.
func lookUpHost(ctx context.Context, resolver *net.Resolver, host string) ([]netip.Addr, error) {
	found, err := resolver.LookupNetIP(ctx, "ip", host)
	if dnsErr, ok := errors.AsType[*net.DNSError](err); !ok || !dnsErr.IsNotFound {
		return found, err
	}
	strict := &net.Resolver{PreferGo: true, StrictErrors: true, Dial: resolver.Dial}
	return strict.LookupNetIP(ctx, "ip", host)
}

// ResolveSRV returns the result of a lookup of SRV records, or the last known ones while the resolver fails.
// name is the address in the configuration.
func (a *Addresses) ResolveSRV(ctx context.Context, name string, lookUp lastknown.Lookup[[]*net.SRV]) ([]*net.SRV, error) {
	records, _, err := a.services.Get(ctx, name, lookUp)
	return records, err
}

// ResolverFailure returns the reason why a server is reached at its last known addresses, or nil.
func (a *Addresses) ResolverFailure(server string) error {
	for address := range strings.FieldsSeq(server) {
		if err := cmp.Or(a.services.Failure(address), a.hosts.Failure(hostport.Host(address))); err != nil {
			return err
		}
	}
	return nil
}

// Machines returns the last known addresses of a host, if several are of one family.
func (a *Addresses) Machines(host string) []string {
	addresses, severalMachines := sortAddresses(a.hosts.Last(host))
	if !severalMachines {
		return nil
	}
	return addresses
}

// LookUp returns the sorted addresses of a host, and whether several are of one family.
func LookUp(ctx context.Context, host string) (addresses []string, severalMachines bool, err error) {
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	addresses, severalMachines = sortAddresses(found)
	return addresses, severalMachines, err
}

func sortAddresses(found []netip.Addr) (addresses []string, severalMachines bool) {
	var list []netip.Addr
	for _, ip := range found {
		list = append(list, ip.Unmap())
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
