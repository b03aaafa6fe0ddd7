package frontend

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http/httptest"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/network/rawio"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// An overloadedSite has a listener with implicit TLS, and one slot, which is taken until free is called.
type overloadedSite struct {
	*testing.T
	frontend *Frontend
	ln       net.Listener
	proxied  bool
	free     func()
	stop     func() // ends Run, and waits for it
	opened   atomic.Int32
}

// A secureClient is a testClient with implicit TLS.
type secureClient struct {
	*testClient
	config *tls.Config
}

func (c secureClient) Serve() {
	if c.frontend.StartTLS(context.Background(), "pop3", c, c.Conn, c.config, 0) == nil {
		io.WriteString(c, "hello\n")
		io.Copy(io.Discard, c)
	}
}

// A lateListener accepts a connection after its first input, as an overloaded node does.
type lateListener struct{ net.Listener }

func (l lateListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return nc, rawio.AwaitInput(nc)
}

func onOverloadedSites(t *testing.T, limits Limits, test func(*overloadedSite)) {
	web := httptest.NewTLSServer(nil) // for its certificate
	defer web.Close()
	for name, proxied := range map[string]bool{"direct": false, "behind a proxy": true} {
		t.Run(name, func(t *testing.T) {
			queue := admission.NewCPUBound(1)
			s := &overloadedSite{T: t, ln: listen(t), proxied: proxied}
			s.frontend = New(&Set{Admission: queue}, Options{Public: true, Limits: limits})
			done, _ := queue.Await(t.Context(), admission.FirstStep, 0)
			waiting := queue.Enqueue(t.Context(), admission.FirstStep, 0, func(*admission.Turn) {})
			s.free = func() {
				waiting.Cancel()
				done()
			}

			l := Listener{Protocol: "pop3", ImplicitTLS: true, Open: func(c *Conn) Client {
				s.opened.Add(1)
				return secureClient{&testClient{Conn: c, frontend: s.frontend}, web.TLS}
			}}
			if proxied {
				l.ProxyFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
			}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { s.frontend.Run(ctx, lateListener{s.ln}, l, time.Minute) })
			s.stop = func() {
				cancel()
				running.Wait()
			}
			defer s.stop()
			test(s)
		})
	}
}

// A bufferedConn sends its first write together with the contents of its buffer.
type bufferedConn struct {
	net.Conn
	buffer *bufio.Writer
}

func (c bufferedConn) Write(p []byte) (int, error) {
	c.buffer.Write(p)
	return len(p), c.buffer.Flush()
}

// A secureCaller gets the server's greeting, or "" if the connection ends without one.
type secureCaller struct {
	net.Conn
	greeting chan string
}

// connect returns when the server has admitted or refused the client.
func (s *overloadedSite) connect() secureCaller {
	arrivals := func() uint64 { return s.frontend.Stats().Accepted + s.frontend.Stats().Refused }
	before := arrivals()
	c := secureCaller{Conn: dial(s.T, s.ln).Conn, greeting: make(chan string, 1)}
	socket := bufferedConn{c.Conn, bufio.NewWriter(c.Conn)}
	if s.proxied {
		socket.buffer.WriteString("PROXY TCP4 192.0.2.1 127.0.0.1 4000 995\r\n")
	}
	go func() {
		line, _ := bufio.NewReader(tls.Client(socket, &tls.Config{InsecureSkipVerify: true})).ReadString('\n')
		c.greeting <- line
	}()
	testwait.Until(s.T, "the arrival", func() bool { return arrivals() > before })
	return c
}

func (s *overloadedSite) wantGreeting(c secureCaller, want string) {
	s.Helper()
	if got := <-c.greeting; got != want {
		s.Errorf("got the greeting %q, want %q", got, want)
	}
}

func (s *overloadedSite) wantClients(open int, opened int32) {
	s.Helper()
	testwait.Until(s.T, "the number of clients", func() bool { return s.frontend.Stats().Open == open })
	if got := s.opened.Load(); got != opened {
		s.Errorf("%d clients were set up, want %d", got, opened)
	}
}

// The single slot also shows that a handshake needs no second turn, and frees its own.
func TestQueuedClientsAreSetUpAtTheirTurn(t *testing.T) {
	onOverloadedSites(t, Limits{Connections: 10}, func(s *overloadedSite) {
		first := s.connect()
		impatient := s.connect()
		last := s.connect()
		impatient.Close()
		s.wantClients(3, 0)
		testwait.Until(s.T, "the hang-up", func() bool {
			return len(Clients(s.frontend, func(q *queuedClient) bool { return q.conn.HungUp() })) > 0
		})

		s.free()
		s.wantGreeting(first, "hello\n")
		s.wantGreeting(last, "hello\n")
		s.wantClients(2, 2)
	})
}

func TestQueuedClientsCountTowardsTheLimits(t *testing.T) {
	onOverloadedSites(t, Limits{Connections: 2}, func(s *overloadedSite) {
		oldest := s.connect()
		staying := []secureCaller{s.connect(), s.connect()}
		s.wantGreeting(oldest, "")
		s.wantClients(2, 0)
		s.frontend.Set().SetLimits(2, 0)
		s.wantGreeting(s.connect(), "")

		s.free()
		for _, c := range staying {
			s.wantGreeting(c, "hello\n")
		}
	})
}

func TestQueuedClientsAreSentAway(t *testing.T) {
	for name, c := range map[string]struct {
		timeout time.Duration
		send    func(*overloadedSite)
	}{
		"the time limit":    {timeout: 100 * time.Millisecond, send: func(*overloadedSite) {}},
		"a drain":           {send: func(s *overloadedSite) { s.frontend.SetDraining(true) }},
		"a shutdown":        {send: func(s *overloadedSite) { s.frontend.Shutdown(s.Context()) }},
		"the listener ends": {send: func(s *overloadedSite) { s.stop() }},
	} {
		t.Run(name, func(t *testing.T) {
			onOverloadedSites(t, Limits{Connections: 10, LoginTimeout: c.timeout}, func(s *overloadedSite) {
				queued := s.connect()
				c.send(s)
				s.wantGreeting(queued, "")
				s.wantClients(0, 0)
			})
		})
	}
}

func TestLeaveReachesTheSuccessor(t *testing.T) {
	onOverloadedSites(t, Limits{Connections: 10}, func(s *overloadedSite) {
		c := s.connect()
		found := s.frontend.all()
		s.free()
		s.wantGreeting(c, "hello\n")
		found[0].Leave(Drained)
		s.wantClients(0, 1)
	})
}
