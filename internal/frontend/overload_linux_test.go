package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A stayingClient is never sent away.
type stayingClient struct{ Client }

func (stayingClient) Remote() netip.Addr { return netip.Addr{} }

func connectedPair(t *testing.T) (*net.TCPConn, *Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	peer, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	socket, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	conn, err := clientconn.Accept(socket, &clientconn.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return peer.(*net.TCPConn), conn
}

func TestScriptsHaveNotLeft(t *testing.T) {
	peer, conn := connectedPair(t)
	hasLeft := func(unread int) (left bool) {
		New(nil, Options{}).CheckCredentials(t.Context(), stayingClient{}, conn, unread, func(ctx context.Context) error {
			left = admission.ClientLeft(ctx, time.Now().Add(-admission.DepartureGrace))
			return nil
		})
		return left
	}
	if hasLeft(0) {
		t.Error("a connected client has left")
	}
	peer.CloseWrite()
	testwait.Until(t, "the departure", func() bool { return hasLeft(0) })
	if hasLeft(len("b LOGOUT\r\n")) {
		t.Error("a script with further commands has left")
	}
}

func TestHandshakeQueuesOnlyAfterItsHello(t *testing.T) {
	full := &Set{Admission: admission.NewCPUBound(0)}
	f := New(full, Options{Limits: Limits{LoginTimeout: time.Hour}})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	results := make(chan error, 2)
	for _, hello := range []string{"", "\x16"} {
		peer, conn := connectedPair(t)
		peer.Write([]byte(hello))
		go func() { results <- f.StartTLS(ctx, "imap", stayingClient{}, conn, new(tls.Config), 0) }()
	}
	testwait.Until(t, "a queue", func() bool { return full.Admission.Overdue() > 0 })
	if got := full.Admission.Overdue(); got != 1 {
		t.Errorf("%d handshakes are queued", got)
	}
	cancel()
	for range cap(results) {
		if err := <-results; !errors.Is(err, context.Canceled) {
			t.Errorf("at shutdown: %v", err)
		}
	}
}

func TestLoginsWithoutTLSDoNotOvertakeHandshakes(t *testing.T) {
	_, conn := connectedPair(t)
	synctest.Test(t, func(t *testing.T) {
		queue := admission.NewCPUBound(1)
		f := New(&Set{Admission: queue}, Options{})
		free, _ := queue.Await(t.Context(), admission.FirstStep, 0)
		var order []string
		go func() {
			done, _ := queue.Await(t.Context(), admission.FirstStep, 0)
			order = append(order, "handshake")
			done()
		}()
		synctest.Wait()
		go f.CheckCredentials(t.Context(), stayingClient{}, conn, 0, func(context.Context) error {
			order = append(order, "login")
			return nil
		})
		synctest.Wait()
		free()
		synctest.Wait()
		if !slices.Equal(order, []string{"handshake", "login"}) {
			t.Errorf("order %q", order)
		}
	})
}
