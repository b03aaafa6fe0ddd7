// Package netproxy simulates a bad network between nodes on one machine. It delays all traffic, and
// also reorders and repeats UDP packets.
package netproxy

import (
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Faults describe a bad network.
type Faults struct {
	Delay     time.Duration // delay of every packet, and of every piece of a TCP stream
	Reorder   float64       // share of packets that take up to three times as long, so that others overtake them
	Duplicate float64       // share of packets that arrive twice
}

// A Proxy listens on one port, for UDP and TCP, and forwards all traffic to another address. It
// forwards TCP in both directions, but UDP packets only to that address. So the receiver must send
// its replies directly, not to the source address of the packets.
type Proxy struct {
	faults Faults
	to     string
	target *net.UDPAddr
	tcp    net.Listener
	udp    *net.UDPConn
	delay  atomic.Int64 // of TCP streams, as a time.Duration
	flying atomic.Int64 // number of delayed packets
	wg     sync.WaitGroup

	mu    sync.Mutex
	conns map[net.Conn][]byte // the first octets that each has sent; nil after Close
}

// maxHead is the number of octets of each TCP stream that CutIf can look at. It covers a login.
const maxHead = 2 << 10

// Limits of delayed data.
const (
	maxPackets = 16 << 10
	maxPieces  = 256 // per direction of a stream, each of at most 64 KiB
)

// Listen creates a proxy to an address, a host:port with a numeric host. It listens on a free port
// of host, which is numeric too.
func Listen(host, to string, f Faults) (*Proxy, error) {
	target, err := net.ResolveUDPAddr("udp", to)
	if err != nil {
		return nil, err
	}
	r := &Proxy{faults: f, to: to, target: target, conns: map[net.Conn][]byte{}}
	r.SetDelay(f.Delay)
	for range 20 { // a port that is free for TCP may be in use for UDP
		if r.tcp, err = net.Listen("tcp", net.JoinHostPort(host, "0")); err != nil {
			return nil, err
		}
		at := r.tcp.Addr().(*net.TCPAddr)
		if r.udp, err = net.ListenUDP("udp", &net.UDPAddr{IP: at.IP, Port: at.Port}); err == nil {
			r.wg.Go(r.packets)
			r.wg.Go(r.streams)
			return r, nil
		}
		r.tcp.Close()
	}
	return nil, err
}

// Addr returns the proxy's own address, host:port.
func (r *Proxy) Addr() string { return r.tcp.Addr().String() }

// Close closes the proxy and all its connections.
func (r *Proxy) Close() error {
	r.mu.Lock()
	conns := r.conns
	r.conns = nil
	r.mu.Unlock()
	err := errors.Join(r.tcp.Close(), r.udp.Close())
	for c := range conns {
		c.Close()
	}
	r.wg.Wait()
	return err
}

// Cut closes all TCP connections. The proxy still accepts new ones.
func (r *Proxy) Cut() {
	r.CutIf(func([]byte) bool { return true })
}

// CutIf closes the TCP connections for which match accepts the first octets of one direction.
func (r *Proxy) CutIf(match func(head []byte) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c, head := range r.conns {
		if match(head) {
			c.Close()
		}
	}
}

// SetDelay changes the delay of TCP streams, in each direction.
func (r *Proxy) SetDelay(d time.Duration) { r.delay.Store(int64(d)) }

// record adds data to the first octets that c has sent.
func (r *Proxy) record(c net.Conn, data []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if head, open := r.conns[c]; open && len(head) < maxHead {
		r.conns[c] = append(head, data[:min(len(data), maxHead-len(head))]...)
	}
}

// packets forwards UDP.
func (r *Proxy) packets() {
	buf := make([]byte, 64<<10)
	for {
		n, err := r.udp.Read(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // an ICMP error for an earlier packet: nobody listens at the target
		}
		copies := 1
		if rand.Float64() < r.faults.Duplicate {
			copies = 2
		}
		for range copies {
			late := r.faults.Delay
			if rand.Float64() < r.faults.Reorder {
				late += time.Duration(rand.Int64N(2*int64(r.faults.Delay) + 1))
			}
			if r.flying.Add(1) > maxPackets {
				r.flying.Add(-1)
				continue
			}
			packet := append([]byte(nil), buf[:n]...)
			time.AfterFunc(late, func() {
				r.flying.Add(-1)
				r.udp.WriteToUDP(packet, r.target) // a lost packet is just one more fault
			})
		}
	}
}

// streams forwards TCP.
func (r *Proxy) streams() {
	for {
		from, err := r.tcp.Accept()
		if err != nil {
			return
		}
		r.wg.Go(func() {
			defer from.Close()
			to, err := net.Dial("tcp", r.to)
			if err != nil {
				return
			}
			defer to.Close()
			if !r.hold(from, to) {
				return
			}
			defer r.release(from, to)
			var both sync.WaitGroup
			both.Go(func() { r.stream(to, from) })
			both.Go(func() { r.stream(from, to) })
			both.Wait()
		})
	}
}

// hold registers connections for Close. It returns false if the proxy is already closed.
func (r *Proxy) hold(conns ...net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range conns {
		if r.conns == nil {
			return false
		}
		r.conns[c] = nil
	}
	return true
}

func (r *Proxy) release(conns ...net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range conns {
		delete(r.conns, c)
	}
}

// stream forwards one direction, each piece after its delay. At the end it closes both connections.
func (r *Proxy) stream(dst, src net.Conn) {
	type piece struct {
		b   []byte
		due time.Time
	}
	pieces := make(chan piece, maxPieces)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(pieces)
		buf := make([]byte, 64<<10)
		for {
			n, err := src.Read(buf)
			if n > 0 {
				r.record(src, buf[:n])
				pieces <- piece{append([]byte(nil), buf[:n]...), time.Now().Add(time.Duration(r.delay.Load()))}
			}
			if err != nil {
				return
			}
		}
	})
	var err error
	for p := range pieces {
		if err != nil {
			continue // src is closed, and the loop ends soon
		}
		<-time.After(time.Until(p.due))
		if _, err = dst.Write(p.b); err != nil {
			src.Close()
		}
	}
	reading.Wait()
	dst.Close()
	src.Close()
}
