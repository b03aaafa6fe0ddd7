package auth

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Restrictions say how a user of a source may log in. They have no effect on the delivery of
// mail.
type Restrictions struct {
	NoLogin     bool
	From        []netip.Prefix // as in mailbox.User
	AnyPassword bool           // nopassword: the source leaves the check to its query, or to a backend
}

// String describes the restrictions, as in "may log in only from 192.0.2.0/24". It is empty without
// restrictions.
func (r Restrictions) String() string {
	var list []string
	if r.NoLogin {
		list = append(list, "may not log in")
	}
	if len(r.From) > 0 {
		from := make([]string, len(r.From))
		for i, n := range r.From {
			from[i] = n.String()
			if !n.IsValid() {
				from[i] = "this machine without an address"
			}
		}
		list = append(list, "may log in only from "+strings.Join(from, ", "))
	}
	if r.AnyPassword {
		list = append(list, "has nopassword")
	}
	return strings.Join(list, ", ")
}

// permits reports whether clients with the address remote may log in. The address is zero for
// clients without one.
func permits(from []netip.Prefix, remote netip.Addr) bool {
	remote = remote.Unmap().WithZone("")
	return len(from) == 0 || slices.ContainsFunc(from, func(n netip.Prefix) bool {
		return n.Contains(remote) || !n.IsValid() && !remote.IsValid()
	})
}

// Check returns ErrDisabled or ErrAddress if a user with these restrictions may not log in with a
// client that has the address remote.
func (r Restrictions) Check(remote netip.Addr) error {
	switch {
	case r.NoLogin:
		return fmt.Errorf("%w: the user may not log in", ErrDisabled)
	case !permits(r.From, remote):
		return fmt.Errorf("%w: the user %s", ErrAddress, Restrictions{From: r.From})
	}
	return nil
}

// Set applies one of the extra fields with which Dovecot restricts logins. Its result is false for
// all other fields. For a restriction that Starling does not support, and for an invalid value, Set
// returns an error. The caller must then refuse the user's logins.
func (r *Restrictions) Set(field, value string) (bool, error) {
	switch strings.ToLower(field) {
	case "nologin", "fail":
		r.NoLogin = true
	case "nopassword":
		r.AnyPassword = true
	case "allow_nets":
		from, err := parseNetworks(value)
		r.From = from
		return true, err
	case "allow_real_nets", "login_user", "delay_until", "noauthenticate":
		return true, fmt.Errorf("the field %s restricts or changes the user's logins in Dovecot, but is not supported here", field)
	default:
		return false, nil
	}
	return true, nil
}

// parseNetworks reads the value of allow_nets: addresses and networks, and the word local for
// clients without an address.
func parseNetworks(value string) (list []netip.Prefix, err error) {
	for _, text := range strings.FieldsFunc(value, func(r rune) bool { return r == ',' || r == ' ' }) {
		network, ok := parseNetwork(text)
		if !ok {
			return nil, fmt.Errorf("allow_nets: %q is neither an IP address nor a network such as 192.0.2.0/24", text)
		}
		list = append(list, network)
	}
	if len(list) == 0 {
		return nil, errors.New("allow_nets is empty, so the user may log in from nowhere")
	}
	return list, nil
}

// parseNetwork reads one element of allow_nets. IPv4 in the notation of IPv6 becomes IPv4, and the
// word local becomes the zero Prefix.
func parseNetwork(text string) (network netip.Prefix, ok bool) {
	if text == "local" {
		return netip.Prefix{}, true
	}
	address, err := netip.ParseAddr(text)
	if err == nil {
		address = address.Unmap()
		return netip.PrefixFrom(address, address.BitLen()), true
	}
	network, err = netip.ParsePrefix(text)
	if err != nil {
		return netip.Prefix{}, false
	}
	const mappedBits = 96 // of ::ffff:0:0/96
	if network.Addr().Is4In6() && network.Bits() >= mappedBits {
		network = netip.PrefixFrom(network.Addr().Unmap(), network.Bits()-mappedBits)
	}
	return network, true
}
