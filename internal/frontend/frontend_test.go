package frontend

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/mailbox"
)

// A testClient greets, and logs in as the user that the next line names.
type testClient struct {
	*clientconn.Conn
	frontend *Frontend
	leaving  atomic.Bool
	work     ending.Work
}

func (c *testClient) Remote() netip.Addr { return AddressOf(c) }

func (c *testClient) Work() *ending.Work { return &c.work }
func (c *testClient) User() string       { return "" }

func (c *testClient) Leave(why Reason) {
	c.leaving.Store(true)
	io.WriteString(c, Goodbye("pop3", why))
	c.SetReadDeadline(time.Unix(1, 0))
}

func (c *testClient) Serve() {
	defer c.Close()
	defer c.work.End()
	defer c.frontend.Exit(c)
	io.WriteString(c, "hello\n")
	for lines := bufio.NewScanner(c); lines.Scan(); {
		user := mailbox.AccountID{lines.Text()[0]}
		ok := c.frontend.Login(c, user)
		if fmt.Fprintln(c, ok); ok {
			defer c.frontend.Logout(user)
		}
	}
}

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// A caller is the other end of a connection.
type caller struct {
	*testing.T
	net.Conn
	r *bufio.Reader
}

func dial(t *testing.T, ln net.Listener) caller {
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(2 * time.Minute))
	return caller{t, c, bufio.NewReader(c)}
}

func (c caller) reads(want string) caller {
	c.Helper()
	if got, err := c.r.ReadString('\n'); !strings.Contains(got, want) || want == "" && got != "" {
		c.Fatalf("%q, %v; want %q", got, err, want)
	}
	return c
}

func (c caller) logsIn(user, want string) caller {
	c.Helper()
	fmt.Fprintln(c.Conn, user)
	return c.reads(want)
}

// serve opens a public Frontend. The function connects to it through a proxy, as a client with this address.
func serve(t *testing.T, set *Set, connections, files int) func(from string) caller {
	f, ln := New(set, Options{Public: true, Files: files, Limits: Limits{Connections: connections}}), listen(t)
	go f.Serve(context.Background(), ln, Listener{Protocol: "pop3", ProxyFrom: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")},
		Open: func(c *clientconn.Conn) Client { return &testClient{Conn: c, frontend: f} }})
	t.Cleanup(func() { f.Shutdown(context.Background()) })
	return func(from string) caller {
		c := dial(t, ln)
		if err := clientconn.WriteProxyHeader(c.Conn, netip.MustParseAddr(from)); err != nil {
			t.Fatal(err)
		}
		return c
	}
}

func TestFrontendsShareLimitsOfAddressAndUser(t *testing.T) {
	var set Set
	set.SetLimits(2, 1)
	a, b := serve(t, &set, 10, 1), serve(t, &set, 10, 1)
	first := a("2001:db8::1").reads("hello").logsIn("ada", "true")
	second := b("2001:db8::2").reads("hello").logsIn("ada", "false")
	a("2001:db8::3").reads("-ERR [SYS/TEMP] too many connections from your address").reads("")
	b("2001:db8:1::1").reads("hello").logsIn("bob", "true")
	first.Conn.(*net.TCPConn).CloseWrite()
	first.reads("")
	second.logsIn("ada", "true")
	b("2001:db8::3").reads("hello")
}

// TestUnauthenticatedYield: clients without a login keep nobody out, neither at their own Frontend nor at another one.
func TestUnauthenticatedYield(t *testing.T) {
	var set Set
	set.SetFiles(7)
	imap, pop3 := serve(t, &set, 10, 1), serve(t, &set, 3, 2)
	slow := imap("192.0.2.1").reads("hello")
	var unauthenticated []caller
	for range 4 {
		unauthenticated = append(unauthenticated, pop3("192.0.2.2").reads("hello"))
	}
	unauthenticated[0].reads(string(Yield)) // for the limit of the Frontend
	imap("192.0.2.3").reads("hello").logsIn("ada", "true")
	unauthenticated[1].reads(string(Yield)) // for the files, although slow is older
	for _, c := range []caller{slow, unauthenticated[2], unauthenticated[3]} {
		c.logsIn("bob", "true")
	}
	pop3("192.0.2.4").reads("-ERR [SYS/TEMP] too many connections\r\n") // one file is left
	imap("192.0.2.4").reads("hello")
}

func TestDrainConcernsAllFrontends(t *testing.T) {
	var set Set
	var clients []caller
	for range 3 {
		clients = append(clients, serve(t, &set, 10, 1)("192.0.2.1").reads("hello"))
	}
	var reports []int
	if err := set.Drain(t.Context(), 1, time.Millisecond, func(left int) { reports = append(reports, left) }); err != nil {
		t.Fatal(err)
	}
	if len(reports) != 4 || reports[0] != 3 || reports[3] != 0 || set.Open() != 0 {
		t.Errorf("reports: %v", reports)
	}
	for _, c := range clients {
		c.reads(string(Drained)).reads("")
	}
}

// TestHTTP: at the limit, a Frontend for trusted clients refuses the new connection, and a public one closes the
// oldest.
func TestHTTP(t *testing.T) {
	const request = "GET / HTTP/1.0\r\n\r"
	for _, public := range []bool{false, true} {
		ln, accepted := listen(t), make(chan struct{}, 10)
		srv := &http.Server{Handler: http.NotFoundHandler(), ConnState: func(c net.Conn, state http.ConnState) {
			if TrackHTTP(c, state); state == http.StateNew {
				accepted <- struct{}{}
			}
		}}
		go srv.Serve(HTTP(ln, "test", Options{Public: public, Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, Limits: Limits{Connections: 1}}))
		defer srv.Close()
		stays := dial(t, ln)
		<-accepted
		leaves := dial(t, ln)
		if public {
			stays, leaves = leaves, stays
		}
		leaves.reads("")
		io.ReadAll(stays.logsIn(request, "404").r)
	}
}
