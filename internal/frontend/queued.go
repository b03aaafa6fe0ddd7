package frontend

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/network/rawio"
)

// A queuedClient stands in for a client with implicit TLS until its handshake may begin. It counts towards
// all limits, but has no goroutine and no state of its protocol. An overloaded node drops most of these
// clients, and setting them up would take the CPU time of the logins that it can finish.
type queuedClient struct {
	frontend *Frontend
	listener *Listener
	conn     *Conn
	arrived  time.Time

	// Set.mu guards the following fields.

	turn   *admission.Turn // nil until it is in the queue
	opened Client          // its successor; nil before the handshake
	closed bool
}

// mustQueue reports whether a connection begins with a handshake that would have to wait. A client whose
// ClientHello has not arrived needs a goroutine to wait for it.
func (f *Frontend) mustQueue(nc net.Conn, l *Listener) bool {
	return l.ImplicitTLS && f.o.Public && f.set.Admission.HasWaiting() && rawio.HasInput(nc)
}

// enqueue admits a connection as a queuedClient. When its turn comes, serve gets its Client on a goroutine
// of serving.
func (f *Frontend) enqueue(conn *Conn, l *Listener, serving *sync.WaitGroup, serve func(Client)) {
	q := &queuedClient{frontend: f, listener: l, conn: conn, arrived: time.Now()}
	if f.enter(conn, l, func(*Conn) Client { return q }) == nil {
		return
	}
	serving.Add(1)
	ctx := withDeparture(f.closing, q, conn, 0)
	turn := f.set.Admission.Enqueue(ctx, admission.FirstStep, f.limits.Load().LoginTimeout, func(turn *admission.Turn) {
		go func() {
			defer serving.Done()
			defer f.closeAfterPanic(conn)
			q.resume(turn, serve)
		}()
	})

	f.set.mu.Lock()
	q.turn = turn
	closed := q.closed
	f.set.mu.Unlock()
	if closed {
		turn.Cancel()
	}
}

// resume serves or drops a client whose wait has ended.
func (q *queuedClient) resume(turn *admission.Turn, serve func(Client)) {
	done, err := turn.Begin()
	if err != nil {
		q.drop(err)
		return
	}
	defer done()
	if q.conn.HungUp() { // however short its wait: no script can finish a handshake now
		q.drop(io.EOF)
		return
	}
	c := q.open(done)
	if c == nil {
		q.drop(net.ErrClosed)
		return
	}
	serve(c)
}

// open replaces q by the Client of its protocol, which inherits the turn. It returns nil if q was sent away.
func (q *queuedClient) open(endTurn func()) Client {
	f := q.frontend
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	st := f.clients[q]
	if st == nil || q.closed {
		return nil
	}
	c := q.listener.Open(q.conn)
	q.opened = c
	st.client = c
	st.endTurn = endTurn
	delete(f.clients, q)
	f.clients[c] = st
	f.set.moveSocket(q, c)
	return c
}

// inheritedTurn returns the end of the turn that c has from its queuedClient, or nil.
func (f *Frontend) inheritedTurn(c Client) (done func()) {
	f.set.mu.Lock()
	defer f.set.mu.Unlock()
	st := f.clients[c]
	if st == nil {
		return nil
	}
	done = st.endTurn
	st.endTurn = nil
	return done
}

func (q *queuedClient) drop(err error) {
	f := q.frontend
	f.logOverload(err)
	result := clientstage.Result{Outcome: clientstage.Aborted, Bulk: true}
	if errors.Is(err, admission.ErrOverloaded) {
		result = overloadResult(err)
	}
	f.Stages().Record(clientstage.Attempt{Protocol: q.listener.Protocol, Stage: clientstage.TLS, Address: q.Remote()}, time.Since(q.arrived), result)
	q.conn.Close()
	f.Exit(q)
}

// Serve is never called: the successor serves the client.
func (q *queuedClient) Serve()             {}
func (q *queuedClient) Remote() netip.Addr { return AddressOf(q.conn) }

// Leave has no goodbye, because they would need a handshake.
func (q *queuedClient) Leave(why Reason) {
	if successor := q.end(); successor != nil {
		successor.Leave(why)
	}
}

func (q *queuedClient) Close() error {
	if successor := q.end(); successor != nil {
		return successor.Close()
	}
	return nil
}

// end closes the connection. If q has been replaced since the caller found it, end only returns the successor.
func (q *queuedClient) end() (successor Client) {
	s := q.frontend.set
	s.mu.Lock()
	q.closed = true
	successor = q.opened
	turn := q.turn
	s.mu.Unlock()
	if successor != nil {
		return successor
	}
	q.conn.Close()
	if turn != nil {
		turn.Cancel()
	}
	return nil
}
