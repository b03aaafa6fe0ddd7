package postgres

import (
	"bytes"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
)

// A netProxy stands between a store and its server. It counts round trips, and loses data on
// request.
type netProxy struct {
	ln    net.Listener
	trips atomic.Int64 // how often a client has sent data after an answer of its server
	tasks sync.WaitGroup

	mu    sync.Mutex
	to    string
	conns map[net.Conn]bool
	// lose is called with each piece of data from the server. If it returns true, the piece is lost
	// and the connection ends.
	lose func(piece []byte, hasMail bool) bool
	shut bool // new connections are refused
	// stuck, if set, delays all data until it is closed.
	stuck chan struct{}
}

// between starts a proxy to the server of a URL. It returns the proxy, and a URL that leads to the
// server through the proxy.
func between(t testing.TB, target string) (*netProxy, string) {
	t.Helper()
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &netProxy{ln: ln, to: u.Host, conns: make(map[net.Conn]bool)}
	r.tasks.Go(r.accept)
	t.Cleanup(func() {
		ln.Close()
		r.cut()
		r.tasks.Wait()
	})
	u.Host = ln.Addr().String()
	return r, u.String()
}

func (r *netProxy) accept() {
	for {
		c, err := r.ln.Accept()
		if err != nil {
			return
		}
		r.mu.Lock()
		to := r.to
		r.mu.Unlock()
		s, err := net.Dial("tcp", to)
		r.mu.Lock()
		if err != nil || r.shut {
			c.Close()
			if err == nil {
				s.Close()
			}
			r.mu.Unlock()
			continue
		}
		r.conns[c], r.conns[s] = true, true
		r.mu.Unlock()
		var spoken atomic.Bool // the server has sent data since its client last did
		var hasMail atomic.Bool
		r.tasks.Go(func() {
			r.copy(s, c, func(b []byte) bool {
				r.count(&spoken)
				if bytes.Contains(b, []byte("\r\nSubject: ")) {
					hasMail.Store(true)
				}
				return false
			})
		})
		r.tasks.Go(func() {
			r.copy(c, s, func(b []byte) bool {
				spoken.Store(true)
				r.mu.Lock()
				lose := r.lose
				r.mu.Unlock()
				lost := lose != nil && lose(b, hasMail.Load())
				if ends(b) {
					hasMail.Store(false)
				}
				return lost
			})
		})
	}
}

func (r *netProxy) count(spoken *atomic.Bool) {
	if spoken.Swap(false) {
		r.trips.Add(1)
	}
}

// committed is PostgreSQL's answer to COMMIT, the message CommandComplete.
var committed = []byte("C\x00\x00\x00\x0bCOMMIT\x00")

// copy forwards data from src to dst until one of them ends or lose returns true. Then it closes
// both.
func (r *netProxy) copy(dst, src net.Conn, lose func([]byte) bool) {
	defer func() {
		dst.Close()
		src.Close()
		r.mu.Lock()
		delete(r.conns, dst)
		delete(r.conns, src)
		r.mu.Unlock()
	}()
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		r.mu.Lock()
		stuck := r.stuck
		r.mu.Unlock()
		if stuck != nil {
			<-stuck
		}
		if err != nil {
			return
		}
		if lose(buf[:n]) {
			// If the proxy is slow, the piece also has earlier answers. Only the answer to COMMIT
			// is lost. A transaction without this command is committed before ReadyForQuery.
			i := bytes.LastIndex(buf[:n], committed)
			if i < 0 && ends(buf[:n]) {
				i = n - len("Z\x00\x00\x00\x05I")
			}
			if i > 0 {
				dst.Write(buf[:i])
			}
			return
		}
		if _, err := dst.Write(buf[:n]); err != nil {
			return
		}
	}
}

// redirect leads new connections to another server. Open connections stay with the old one.
func (r *netProxy) redirect(to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.to = to
}

// cut breaks all connections.
func (r *netProxy) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.conns {
		c.Close()
	}
}

// hold delays all data until release is called.
func (r *netProxy) hold() (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	stuck := make(chan struct{})
	r.stuck = stuck
	return func() {
		r.mu.Lock()
		r.stuck = nil
		r.mu.Unlock()
		close(stuck)
	}
}

// losing sets the function that decides which of the server's data are lost. It is told whether the
// client has sent an uncompressed mail in the current transaction.
func (r *netProxy) losing(lose func(piece []byte, hasMail bool) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lose = lose
}
