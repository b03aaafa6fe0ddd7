package frontend

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/mailbox"
)

// A pipeClient is a Client whose input the test reads itself.
type pipeClient struct {
	*testClient
	far net.Conn
	why Reason
}

func (c *pipeClient) Leave(why Reason) { c.why = why }

// admitPipe lets a client in at f.
func admitPipe(t *testing.T, f *Frontend) *pipeClient {
	near, far := net.Pipe()
	t.Cleanup(func() { far.Close() })
	open := func(conn *Conn) Client {
		return &pipeClient{testClient: &testClient{Conn: conn, frontend: f}, far: far}
	}
	f.addArrival()
	return f.enter(directConn(near, new(clientconn.Options)), new(Listener), open).(*pipeClient)
}

// sends makes the server read n bytes from the client.
func (c *pipeClient) sends(n int) *pipeClient {
	go c.far.Write(make([]byte, n))
	io.CopyN(io.Discard, c.Conn, int64(n))
	return c
}

func publicFrontend(set *Set) *Frontend {
	return New(set, Options{Public: true, Limits: Limits{Connections: 1000}})
}

// TestInputBudget: the budget is shared by all Frontends. Clients with little input, and those that have
// logged in or gone, have no part in it.
func TestInputBudget(t *testing.T) {
	var set Set
	imap, pop3 := publicFrontend(&set), publicFrontend(&set)
	modest := admitPipe(t, imap).sends(freeInput)
	user := admitPipe(t, imap).sends(maxBorrowed)
	imap.Login(user, mailbox.AccountID{1})
	user.sends(maxBorrowed)
	imap.Exit(admitPipe(t, imap).sends(maxBorrowed))

	oldest := admitPipe(t, imap).sends(2 * maxBorrowed) // the rest was not kept
	var others []*pipeClient
	for range inputBudget/maxBorrowed - 1 {
		others = append(others, admitPipe(t, pop3).sends(freeInput+maxBorrowed))
	}
	if oldest.why != "" {
		t.Fatal("a client yields although the budget suffices")
	}
	last := admitPipe(t, pop3).sends(freeInput + 1)
	if oldest.why != Yield || imap.Stats().Yielded != 1 {
		t.Errorf("the oldest client stays: %+v", imap.Stats())
	}
	for i, c := range append(others, modest, user, last) {
		if c.why != "" {
			t.Errorf("client %d has left: %s", i, c.why)
		}
	}
}

// TestInputCountsAgainAfterReplace: a client that has undone its login is unauthenticated again.
func TestInputCountsAgainAfterReplace(t *testing.T) {
	f := publicFrontend(nil)
	c := admitPipe(t, f)
	f.Login(c, mailbox.AccountID{1})
	next := &pipeClient{testClient: c.testClient, far: c.far}
	if !f.Replace(c, next, c.Conn) {
		t.Fatal("not replaced")
	}
	next.sends(freeInput + 10)
	if f.set.borrowed != 10 {
		t.Errorf("%d bytes count", f.set.borrowed)
	}
}

// TestHandshakeCountsAsInput: package tls keeps an unfinished message, too.
func TestHandshakeCountsAsInput(t *testing.T) {
	f := publicFrontend(nil)
	c := admitPipe(t, f)
	const size = 16 << 10
	record := make([]byte, 5+size)
	copy(record, "\x16\x03\x01\x40\x00"+"\x01\x00\xff\xff") // the first part of a ClientHello of 64 KiB
	go func() {
		c.far.Write(record)
		c.far.Close()
	}()
	c.StartTLS(t.Context(), new(tls.Config), 0)
	if want := len(record) - freeInput; f.set.borrowed != want {
		t.Errorf("%d bytes count, want %d", f.set.borrowed, want)
	}
}
