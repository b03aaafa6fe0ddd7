package deadaddresses

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

func TestSortAddresses(t *testing.T) {
	for answer, want := range map[string]string{
		"192.0.2.10 ::ffff:192.0.2.9":       "[192.0.2.9 192.0.2.10] true",
		"2001:db8::1 192.0.2.1 192.0.2.1":   "[192.0.2.1 2001:db8::1] false",
		"2001:db8::2 192.0.2.1 2001:db8::1": "[192.0.2.1 2001:db8::1 2001:db8::2] true",
	} {
		var list []netip.Addr
		for ip := range strings.FieldsSeq(answer) {
			list = append(list, netip.MustParseAddr(ip))
		}
		if got := fmt.Sprint(sortAddresses(list)); got != want {
			t.Errorf("%s: got %s, want %s", answer, got, want)
		}
	}
}

// resolverWith answers queries for A and AAAA with these codes. A success for A has an address if hasAddress is set.
func resolverWith(codeForA, codeForAAAA int, hasAddress bool) *net.Resolver {
	answer := func(c *dns.Conn) {
		defer c.Close()
		question, err := c.ReadMsg()
		if err != nil {
			return
		}
		reply := new(dns.Msg).SetRcode(question, codeForAAAA)
		reply.RecursionAvailable = true
		if q := question.Question[0]; q.Qtype == dns.TypeA {
			reply.Rcode = codeForA
			if hasAddress {
				header := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
				reply.Answer = []dns.RR{&dns.A{Hdr: header, A: net.IPv4(127, 0, 0, 2)}}
			}
		}
		c.WriteMsg(reply)
	}
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go answer(&dns.Conn{Conn: far})
		return near, nil
	}}
}

// TestPartlyFailingResolver: one failed query neither denies a name, nor hides its addresses.
func TestPartlyFailingResolver(t *testing.T) {
	const success, failure, denial = dns.RcodeSuccess, dns.RcodeServerFailure, dns.RcodeNameError
	for _, tt := range []struct {
		a, aaaa            int
		hasAddress, denied bool
	}{
		{success, success, true, false},
		{success, failure, true, false},
		{success, success, false, true},
		{denial, denial, false, true},
		{failure, success, false, false},
		{failure, denial, false, false},
		{denial, failure, false, false},
	} {
		for range 10 { // the answers come in any order
			found, err := lookUpHost(t.Context(), resolverWith(tt.a, tt.aaaa, tt.hasAddress), "backend.example.org.")
			dnsErr, ok := errors.AsType[*net.DNSError](err)
			if denied := ok && dnsErr.IsNotFound; denied != tt.denied || (len(found) > 0) != tt.hasAddress {
				t.Fatalf("%+v: got %v, %v", tt, found, err)
			}
		}
	}
}
