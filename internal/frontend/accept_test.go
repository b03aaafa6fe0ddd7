package frontend

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/mailbox"
)

func greeter(f *Frontend) Listener {
	return Listener{Protocol: "pop3", Open: func(c *Conn) Client { return &testClient{Conn: c, frontend: f} }}
}

// A stubbornClient stays until its connection is closed.
type stubbornClient struct{ *testClient }

func (stubbornClient) Leave(Reason) {}

func (c stubbornClient) Serve() {
	defer c.frontend.Exit(c)
	io.WriteString(c, "hello\n")
	io.Copy(io.Discard, c)
}

func stubborn(f *Frontend) Listener {
	return Listener{Open: func(c *Conn) Client { return stubbornClient{&testClient{Conn: c, frontend: f}} }}
}

// A hookedListener calls a function with the result of each Accept, and returns its error.
type hookedListener struct {
	net.Listener
	hook func() error
}

func (l hookedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if err := l.hook(); err != nil {
		nc.Close()
		return nil, err
	}
	return nc, nil
}

// TestNobodyEntersAfterShutdown: at each step between listening and the login.
func TestNobodyEntersAfterShutdown(t *testing.T) {
	f := publicFrontend(nil)
	user := admitPipe(t, f)
	f.Login(user, mailbox.AccountID{1})
	f.addArrival()
	ln := listen(t)
	served := make(chan error)
	shutDown := func() error {
		f.beginClose()
		return nil
	}
	go func() { served <- f.Serve(t.Context(), hookedListener{ln, shutDown}, greeter(f)) }()
	dial(t, ln).reads("")
	if err := <-served; err != nil {
		t.Error(err)
	}
	if f.addListener() {
		t.Error("a listener is added")
	}
	near, _ := net.Pipe()
	conn, _ := clientconn.Accept(near, new(clientconn.Options))
	if _, _, err := f.admit(conn, "imap", greeter(f).Open); err != Shutdown {
		t.Errorf("a connection that was arriving: %v", err)
	}
	if f.Replace(user, &pipeClient{testClient: user.testClient}, user.Conn) {
		t.Error("a client is replaced, so that Shutdown misses it")
	}
}

func TestShutdownClosesLateClients(t *testing.T) {
	f, ln := publicFrontend(nil), listen(t)
	go f.Serve(t.Context(), ln, stubborn(f))
	c := dial(t, ln).reads("hello")
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := f.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	c.reads("")
}

// TestRunEndsItsClients: they are asked to leave, and closed after the grace period.
func TestRunEndsItsClients(t *testing.T) {
	for want, test := range map[string]struct {
		listener func(*Frontend) Listener
		grace    time.Duration
	}{string(Shutdown): {greeter, time.Hour}, "": {stubborn, time.Millisecond}} {
		f, ln := publicFrontend(nil), listen(t)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- f.Run(ctx, ln, test.listener(f), test.grace) }()
		c := dial(t, ln).reads("hello")
		stop()
		c.reads(want)
		if err := <-ended; err != nil || f.Stats().Open != 0 {
			t.Errorf("%v, %+v", err, f.Stats())
		}
	}
}

func TestDrainingFrontend(t *testing.T) {
	f, connect := openFrontend(t, Options{Public: true, Limits: Limits{Connections: 10}})
	c := connect().reads("hello")
	f.SetDraining(true)
	c.reads(string(Drained))
	connect().reads(string(Drained))
	f.SetDraining(false)
	connect().reads("hello")
}

func TestFailedListener(t *testing.T) {
	f, ln := publicFrontend(nil), listen(t)
	ln.Close()
	if err := f.Serve(t.Context(), ln, greeter(f)); !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}

// TestOutOfFiles: an unauthenticated client frees a file, and the listener goes on.
func TestOutOfFiles(t *testing.T) {
	f, ln := publicFrontend(nil), listen(t)
	var full atomic.Bool
	accept := func() error {
		if full.Swap(false) {
			return syscall.EMFILE
		}
		return nil
	}
	go f.Serve(t.Context(), hookedListener{ln, accept}, greeter(f))
	full.Store(true) // with nobody who could yield
	dial(t, ln).reads("")
	user := dial(t, ln).reads("hello").logsIn("ada", "true")
	unauthenticated := dial(t, ln).reads("hello")
	full.Store(true)
	dial(t, ln).reads("")
	unauthenticated.reads(string(Yield))
	user.logsIn("ada", "true")
}

// TestRefusalsWithoutWords: a client that expects TLS or has sent no valid PROXY header gets no text.
func TestRefusalsWithoutWords(t *testing.T) {
	for name, change := range map[string]func(*Listener){
		"TLS":   func(l *Listener) { l.ImplicitTLS = true },
		"PROXY": func(l *Listener) { l.ProxyFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")} },
	} {
		f, ln := New(nil, Options{Public: true}), listen(t)
		l := greeter(f)
		change(&l)
		go f.Serve(t.Context(), ln, l)
		dial(t, ln).logsIn("this is no PROXY header", "")
		if got := f.Stats(); got != (Stats{Refused: 1}) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestPanicEndsOneConnection(t *testing.T) {
	f, ln := publicFrontend(nil), listen(t)
	go f.Serve(t.Context(), ln, Listener{Open: func(*Conn) Client { panic("a bug") }})
	dial(t, ln).reads("")
	dial(t, ln).reads("")
}

// TestYieldedClientIsNotReplaced: it would stay, although it no longer counts.
func TestYieldedClientIsNotReplaced(t *testing.T) {
	f := New(nil, Options{Public: true, Limits: Limits{Connections: 1}})
	first := admitPipe(t, f)
	admitPipe(t, f)
	f.SetLoggingIn(first, true)
	if f.countUnauthenticated() != 1 || f.Replace(first, &pipeClient{testClient: first.testClient}, first.Conn) {
		t.Error("the client counts again")
	}
	f.Exit(first)
	f.Exit(first)
	if got := f.Stats().Open; got != 1 || f.set.byAddress[netip.Addr{}] != 1 {
		t.Errorf("%d clients, by address: %v", got, f.set.byAddress)
	}
}

func TestDrainBeginsWithIdleClients(t *testing.T) {
	f := publicFrontend(nil)
	idle, working := admitPipe(t, f), admitPipe(t, f)
	working.work.Set(ending.Running)
	for _, want := range []Client{idle, working} {
		group, _ := f.set.nextGroup(10)
		if len(group) != 1 || group[0] != want {
			t.Fatalf("%v, want %v", group, want)
		}
		f.Exit(want)
	}
}

// TestUnixSocketsAreTrusted: the permissions of the file decide.
func TestUnixSocketsAreTrusted(t *testing.T) {
	f := New(nil, Options{Limits: Limits{Connections: 1}})
	admitPipe(t, f)
	if f.countUnauthenticated() != 0 {
		t.Error("a trusted client can be made to yield")
	}
}

func TestGoodbyeOfSMTP(t *testing.T) {
	for why, want := range map[Reason]string{Untrusted: "421 4.7.1 ", Timeout: "421 4.4.2 ", Full: "421 4.3.2 "} {
		if got := Goodbye("lmtp", why); got != want+string(why)+"\r\n" {
			t.Error(got)
		}
	}
}

func TestAddressesAreCountedApart(t *testing.T) {
	var set Set
	set.SetLimits(1, 0)
	connect := serve(t, &set, 10, 1)
	connect("192.0.2.1").reads("hello")
	connect("192.0.2.2").reads("hello")
	connect("192.0.2.1").reads(string(AddressFull))
}

// TestCountsAreRemoved: otherwise the maps would grow with each address and user.
func TestCountsAreRemoved(t *testing.T) {
	f := publicFrontend(nil)
	c := admitPipe(t, f)
	f.Login(c, mailbox.AccountID{1})
	f.Logout(mailbox.AccountID{1})
	f.Exit(c)
	if len(f.set.byAddress)+len(f.set.byUser) > 0 {
		t.Error(f.set.byAddress, f.set.byUser)
	}
}
