package imapclient

import (
	"context"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// resolveTo makes all names have these IPv4 addresses, until the end of the test.
func resolveTo(t *testing.T, addresses ...string) {
	answer := func(c *dns.Conn) {
		defer c.Close()
		question, err := c.ReadMsg()
		if err != nil {
			return
		}
		reply := new(dns.Msg).SetReply(question)
		reply.RecursionAvailable = true
		for _, address := range addresses {
			if q := question.Question[0]; q.Qtype == dns.TypeA {
				header := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
				reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: net.ParseIP(address)})
			}
		}
		c.WriteMsg(reply)
	}
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go answer(&dns.Conn{Conn: far})
		return near, nil
	}}
}

// TestDeadAddressOfName: of a name's addresses, one that has failed is used only if the others fail too.
func TestDeadAddressOfName(t *testing.T) {
	resolveTo(t, "127.0.0.2", "127.0.0.3")
	second, err := net.Listen("tcp", "127.0.0.3:0")
	if err != nil {
		t.Skip("this system has only one loopback address:", err)
	}
	defer second.Close()
	_, port, _ := net.SplitHostPort(second.Addr().String())
	d := &Dialer{Addr: "backend.example.org:" + port, Timeouts: DefaultTimeouts()}
	want := func(used string, dead ...string) {
		t.Helper()
		nc, _, err := d.DialTCP(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		gotDead := d.addresses().Dead(d.Addr)
		if got := nc.RemoteAddr().String(); got != used || !slices.Equal(gotDead, dead) {
			t.Errorf("got %s and the dead addresses %q, want %s and %q", got, gotDead, used, dead)
		}
	}
	want("127.0.0.3:"+port, "127.0.0.2:"+port)

	first, err := net.Listen("tcp", "127.0.0.2:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	want("127.0.0.3:"+port, "127.0.0.2:"+port) // it is not tried

	second.Close()
	want("127.0.0.2:" + port)
}

// TestSilentAddressOfName: the first address of a name accepts connections, but its server hangs.
func TestSilentAddressOfName(t *testing.T) {
	resolveTo(t, "127.0.0.2", "127.0.0.3")
	working, err := net.Listen("tcp", "127.0.0.3:0")
	if err != nil {
		t.Skip("this system has only one loopback address:", err)
	}
	defer working.Close()
	_, port, _ := net.SplitHostPort(working.Addr().String())
	silent, err := net.Listen("tcp", "127.0.0.2:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	go func() {
		for nc, err := working.Accept(); err == nil; nc, err = working.Accept() {
			io.WriteString(nc, "* OK [CAPABILITY IMAP4rev1] ready\r\n")
			nc.Close()
		}
	}()
	d := &Dialer{Addr: "backend.example.org:" + port, Security: Plain, Limits: DefaultLimits(), Timeouts: DefaultTimeouts()}
	brief, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := d.Dial(brief); !isTimeout(err) {
		t.Fatalf("got %v, want a timeout", err)
	}
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if err := d.recheck(working.Addr().String()); err != nil {
		t.Errorf("the check of an address that greets: %v", err)
	}
}
