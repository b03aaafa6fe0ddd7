package imapclient

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/deadaddresses"
)

// TestAddresses: the first address that accepts a connection is used. One that has failed is tried last
// until it works again.
func TestAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		down, tried := map[string]bool{}, []string(nil)
		d := &Dialer{Addr: "one:143 two:143 srv:example.org", Security: TLS, Timeouts: Timeouts{Dial: 9 * time.Second}}
		d.Connect = func(ctx context.Context, _, addr string) (net.Conn, error) {
			mu.Lock()
			tried = append(tried, strings.TrimSuffix(addr, ":143"))
			mu.Unlock()
			if addr == "two:143" && down[addr] { // does not answer
				<-ctx.Done()
				return nil, ctx.Err()
			} else if down[addr] {
				return nil, errors.New("connection refused")
			}
			c, _ := net.Pipe()
			return c, nil
		}
		d.LookupSRV = func(_ context.Context, service, proto, name string) (string, []*net.SRV, error) {
			if service != "imaps" || proto != "tcp" || name != "example.org" {
				t.Errorf("asked for %s %s %s", service, proto, name)
			}
			return "", []*net.SRV{{Target: "imap.example.org.", Port: 993}, {Target: "example.com.", Port: 1993}, {Target: "."}}, nil
		}
		want := func(name, order string) {
			t.Helper()
			tried = nil
			nc, got, err := d.DialTCP(t.Context())
			if got != name || strings.Join(tried, " ") != order || (err == nil) != (name != "") {
				t.Errorf("connected to %q after %q, %v; want %q after %q", got, tried, err, name, order)
			}
			if nc != nil {
				nc.Close()
			}
		}
		want("one", "one")
		down["one:143"] = true
		want("two", "one two")
		want("two", "two")
		down["two:143"] = true
		begun := time.Now()
		want("imap.example.org", "two imap.example.org:993")
		if took := time.Since(begun); took >= 3*time.Second {
			t.Errorf("waited for %s, so the other addresses have less time", took)
		}
		down["imap.example.org:993"] = true
		want("example.org", "imap.example.org:993 example.com:1993") // the certificate must be the domain's
		time.Sleep(deadaddresses.RecheckEvery)
		down = map[string]bool{}
		nc, name, err := d.DialTCP(t.Context()) // does not wait for the checks of the dead ones
		if name != "example.org" || err != nil {
			t.Fatalf("connected to %q, %v; want the address that has worked last", name, err)
		}
		nc.Close()
		synctest.Wait()
		want("one", "one")
		down["one:143"], down["two:143"], down["imap.example.org:993"], down["example.com:1993"] = true, true, true, true
		want("", "one two imap.example.org:993 example.com:1993")
		d.LookupSRV = func(context.Context, string, string, string) (string, []*net.SRV, error) {
			return "", nil, &net.DNSError{Err: "no such host", Name: "example.org", IsNotFound: true}
		}
		down["two:143"] = false
		want("two", "one two")
		d.Addr = "srv:example.org"
		want("", "")
	})
}

// TestCheckedAddress: Check refuses an address before anything is sent, and the next one is used.
func TestCheckedAddress(t *testing.T) {
	refused := 0
	d := &Dialer{Addr: "one:143 two:143", Security: Plain, Connect: func(context.Context, string, string) (net.Conn, error) {
		c, _ := net.Pipe()
		return c, nil
	}, Check: func(net.Conn) error {
		if refused++; refused == 1 {
			return errors.New("leads back here")
		}
		return nil
	}}
	if nc, name, err := d.DialTCP(t.Context()); err != nil || name != "two" {
		t.Errorf("%q, %v", name, err)
	} else {
		nc.Close()
	}
}
