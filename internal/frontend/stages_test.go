package frontend

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// attempts returns how many attempts at a stage have had an outcome.
func attempts(set *Set, at clientstage.Stage, outcome clientstage.Outcome) (n uint64) {
	for _, c := range set.Stages.Counts() {
		if c.Stage == at {
			n += c.Attempts[outcome]
		}
	}
	return n
}

// TestLimitIsNamedByItsSource: clients get the same words for both limits.
func TestLimitIsNamedByItsSource(t *testing.T) {
	for files, want := range map[int]string{0: "imap.max_connections", 1: "LimitNOFILE"} {
		set := new(Set)
		set.SetFiles(files)
		f := New(set, Options{Public: true, Files: 1, LimitKey: "imap.max_connections", Limits: Limits{Connections: 1 + files}})
		ln := listen(t)
		go f.Serve(context.Background(), ln, greeter(f))
		dial(t, ln).reads("hello").logsIn("a", "true")
		dial(t, ln).reads(string(Full) + "\r\n")
		if got := set.Stages.Symptoms(); len(got) != 1 || got[0].Extent != clientstage.Many || !strings.Contains(got[0].Remedy, want) {
			t.Errorf("%+v, want %s", got, want)
		}
		f.Shutdown(context.Background())
	}
}

// TestLimitOfOneAddress: it is a problem only if it keeps several users out.
func TestLimitOfOneAddress(t *testing.T) {
	set := new(Set)
	set.SetLimits(1, 0)
	connect := serve(t, set, 10, 1)
	connect("192.0.2.1").reads("hello")
	for user, want := range []clientstage.Extent{clientstage.Doubtful, clientstage.Many} {
		name := string(rune('a' + user))
		login := clientstage.Attempt{Stage: clientstage.Login, Address: netip.MustParseAddr("192.0.2.1"), User: name}
		set.Stages.Record(login, 0, clientstage.Result{User: name})
		connect("192.0.2.1").reads(string(AddressFull))
		if got := set.Stages.Symptoms(); len(got) != 1 || got[0].Extent != want {
			t.Errorf("%d users: %+v", user+1, got)
		}
	}
}

func TestProxyHeadersAreRecorded(t *testing.T) {
	set := new(Set)
	f := New(set, Options{Public: true, Limits: Limits{Connections: 10}})
	l := greeter(f)
	l.ProxyFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	for _, test := range []struct {
		err  error
		slow bool
		want clientstage.Outcome
	}{{nil, false, clientstage.OK}, {io.EOF, false, clientstage.Aborted}, {io.EOF, true, clientstage.Failed}} {
		took := portCheckWithin - 1
		if test.slow {
			took = portCheckWithin
		}
		f.recordHeader(&l, netip.MustParseAddr("127.0.0.1"), took, test.err)
		f.recordHeader(&l, netip.MustParseAddr("127.0.0.2"), took, test.err)
		if n := attempts(set, clientstage.ProxyHeader, test.want); n != 1 {
			t.Errorf("%+v: %d attempts", test, n)
		}
	}
}

// A tlsClient only does the handshake.
type tlsClient struct {
	*testClient
	config *tls.Config
}

func (c tlsClient) Serve() {
	defer c.Close()
	defer c.frontend.Exit(c)
	c.frontend.StartTLS(context.Background(), "pop3", c, c.Conn, c.config, 0)
}

func TestHandshakesAreRecordedAndLogged(t *testing.T) {
	certFile, keyFile, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	handshake := func(config *tls.Config) func(net.Conn) {
		return func(c net.Conn) { tls.Client(c, config).Handshake() }
	}
	for name, test := range map[string]struct {
		client func(net.Conn)
		want   clientstage.Outcome
		reason string
	}{
		"success":     {handshake(&tls.Config{InsecureSkipVerify: true}), clientstage.OK, ""},
		"port check":  {func(c net.Conn) { c.Close() }, clientstage.Aborted, ""},
		"unknown CA":  {handshake(&tls.Config{ServerName: "localhost"}), clientstage.Failed, "certificate"},
		"old version": {handshake(&tls.Config{ServerName: "localhost", MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}), clientstage.Refused, "version"},
		"no TLS":      {func(c net.Conn) { io.WriteString(c, "USER ada\r\n") }, clientstage.Refused, "protocol"},
		"broken off":  {func(c net.Conn) { c.Write([]byte{22}); c.Close() }, clientstage.Refused, "abandoned"},
	} {
		var log strings.Builder
		f := New(nil, Options{Public: true, Limits: Limits{Connections: 10}, Log: zerolog.New(&log)})
		ln := listen(t)
		config := &tls.Config{Certificates: []tls.Certificate{certificate}}
		open := func(c *Conn) Client { return tlsClient{&testClient{Conn: c, frontend: f}, config} }
		go f.Serve(context.Background(), ln, Listener{Protocol: "pop3", Open: open})
		test.client(dial(t, ln).Conn)
		testwait.Until(t, name, func() bool { return attempts(f.set, clientstage.TLS, test.want) == 1 })
		f.Shutdown(context.Background())
		wantLine := `"remote":"127.0.0.1","reason":"` + test.reason + `","protocol":"pop3"`
		if strings.Contains(log.String(), wantLine) != (test.reason != "") {
			t.Errorf("%s: %s", name, &log)
		}
	}
}

// TestDepartureWithoutLogin: it counts only if the client has said something.
func TestDepartureWithoutLogin(t *testing.T) {
	f := New(nil, Options{Public: true, Limits: Limits{Connections: 10}})
	ln := listen(t)
	go f.Serve(context.Background(), ln, stubborn(f))
	for _, input := range []string{"", "CAPA\r\n"} {
		c := dial(t, ln).reads("hello")
		io.WriteString(c, input)
		c.Conn.Close()
	}
	testwait.Until(t, "both have gone", func() bool { return f.Stats().Open == 0 })
	if n := attempts(f.set, clientstage.Login, clientstage.Refused); n != 1 {
		t.Errorf("%d refused logins", n)
	}
}

// TestHTTPWithoutFrontend: the hooks do not panic for a connection from another listener.
func TestHTTPWithoutFrontend(t *testing.T) {
	nc := new(net.TCPConn)
	TrackHTTP(nc, http.StateActive)
	RecordRequest(nc, true)
	YieldFirst(nc)
}
