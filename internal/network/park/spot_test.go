package park

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/goroutines"
)

func TestMain(m *testing.M) { goroutines.RunTests(m) }

// soon is longer than any step of a test takes. Only a failing test waits that long.
const soon = 2 * time.Minute

// hidden hides the socket of a connection, so that the Spot uses a blockingReader.
type hidden struct{ net.Conn }

// variants are the two ways to wait. An owner sees no difference.
var variants = map[string]func(net.Conn) net.Conn{
	"socket": func(c net.Conn) net.Conn { return c },
	"reader": func(c net.Conn) net.Conn { return hidden{c} },
}

// eachVariant runs f with a new Lot for each way to wait.
func eachVariant(t *testing.T, f func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn)) {
	for name, wrap := range variants {
		t.Run(name, func(t *testing.T) { f(t, openLot(t, 10*time.Millisecond), wrap) })
	}
}

func openLot(t testing.TB, tick time.Duration) *Lot {
	l := NewLot(tick)
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// loopback returns both ends of a TCP connection, which is closed at the end of the test.
func loopback(t testing.TB) (client, server *net.TCPConn) {
	t.Helper()
	p := loopbacks(t, 1)[0]
	t.Cleanup(func() { p.client.Close(); p.server.Close() })
	return p.client, p.server
}

// A parking is a Spot that reports its wake-ups on a channel.
type parking struct {
	*Spot
	t     testing.TB
	woken chan Reason
}

func newParking(t testing.TB, l *Lot, c net.Conn) *parking {
	p := &parking{t: t, woken: make(chan Reason, 16)}
	p.Spot = l.Spot(c, func(r Reason) { p.woken <- r })
	t.Cleanup(func() { p.Close(); c.Close() }) // before the Lot is closed
	return p
}

func (p *parking) expect(want Reason) {
	p.t.Helper()
	select {
	case got := <-p.woken:
		if got != want {
			p.t.Fatalf("woken by %v, want %v", got, want)
		}
	case <-time.After(soon):
		p.t.Fatalf("not woken, want %v", want)
	}
}

// expectAsleep fails if p was woken. It closes p to find out: Close returns true only if p is still
// parked.
func (p *parking) expectAsleep() {
	p.t.Helper()
	if !p.Close() {
		p.t.Fatal("the Spot was not parked any more")
	}
	select {
	case r := <-p.woken:
		p.t.Fatalf("woken by %v", r)
	default:
	}
}

// drain reads until no input is left, like an owner. Outside synctest, it may leave input if the
// machine is busy.
func (p *parking) drain() string {
	p.t.Helper()
	var got []byte
	buf := make([]byte, 512)
	for {
		if err := p.SetReadDeadline(time.Now().Add(20 * time.Millisecond)); err != nil {
			p.t.Fatal(err)
		}
		n, err := p.Read(buf)
		got = append(got, buf[:n]...)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return string(got)
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
}

// read drains p until it has read as many bytes as want has, and compares them.
func (p *parking) read(want string) {
	p.t.Helper()
	got := p.drain()
	for end := time.Now().Add(soon); len(got) < len(want) && time.Now().Before(end); {
		got += p.drain()
	}
	if got != want {
		p.t.Fatalf("read %q, want %q", got, want)
	}
}

func send(t testing.TB, c net.Conn, s string) {
	t.Helper()
	if _, err := io.WriteString(c, s); err != nil {
		t.Fatal(err)
	}
}

func TestReadable(t *testing.T) {
	eachVariant(t, func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn) {
		client, server := loopback(t)
		p := newParking(t, l, wrap(server))
		for _, line := range []string{"a NOOP\r\n", "b IDLE\r\n", "DONE\r\n"} {
			p.Park(time.Time{})
			send(t, client, line)
			p.expect(Readable)
			p.read(line)
		}
		p.Park(time.Time{})
		p.expectAsleep()
	})
}

func TestBytesBeforePark(t *testing.T) {
	eachVariant(t, func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn) {
		client, server := loopback(t)
		p := newParking(t, l, wrap(server))
		p.read("")
		send(t, client, "early")
		p.Park(time.Time{})
		p.expect(Readable)
		p.Park(time.Time{}) // the input has not been read, so it wakes the owner again
		p.expect(Readable)
		p.read("early")
	})
}

func TestWake(t *testing.T) {
	eachVariant(t, func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn) {
		client, server := loopback(t)
		p := newParking(t, l, wrap(server))
		if p.Pending() {
			t.Fatal("pending before Wake")
		}
		p.Park(time.Time{})
		p.Wake()
		p.expect(Woken)
		if p.Pending() {
			t.Fatal("a Wake that has woken the Spot is still pending")
		}

		p.Wake() // while the owner is active
		p.Wake() // counts once
		p.Park(time.Time{})
		p.expect(Woken)
		p.Wake()
		if !p.Pending() || p.Pending() {
			t.Fatal("want pending once")
		}

		p.Park(time.Time{})
		send(t, client, "x") // input still wakes it after all this
		p.expect(Readable)
		p.read("x")
		p.Park(time.Time{})
		p.expectAsleep()
		p.Wake() // on a closed Spot
		if p.Park(time.Time{}) {
			t.Fatal("a closed Spot was parked")
		}
	})
}

func TestDeadline(t *testing.T) {
	eachVariant(t, func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn) {
		client, server := loopback(t)
		p := newParking(t, l, wrap(server))
		p.Park(time.Now().Add(-time.Second))
		p.expect(Expired)
		deadline := time.Now().Add(50 * time.Millisecond)
		p.Park(deadline)
		p.expect(Expired)
		if early := time.Until(deadline); early > 0 {
			t.Fatalf("woken %v early", early)
		}
		reason := Expired
		for wait := 30 * time.Millisecond; reason == Expired && wait < soon; wait *= 2 { // until input is earlier
			deadline = time.Now().Add(wait)
			p.Park(deadline)
			send(t, client, "x")
			reason = <-p.woken
			p.read("x")
		}
		if reason != Readable {
			t.Fatalf("woken by %v, want %v", reason, Readable)
		}
		p.Park(time.Time{}) // the old deadline passes meanwhile, but is void
		p.awaitTimers(deadline)
		p.expectAsleep()
	})
}

// awaitTimers waits until the Lot's wheel has handled a deadline that p left there.
func (p *parking) awaitTimers(deadline time.Time) {
	other := &parking{t: p.t, woken: make(chan Reason, 1)}
	other.Spot = &Spot{lot: p.lot, wake: func(r Reason) { other.woken <- r }}
	other.state.Store(1<<parkShift | parked)
	p.lot.wheel.set(other.Spot, 1, time.Now().Add(max(time.Until(deadline), 0)+30*time.Millisecond))
	other.expect(Expired)
}

func TestHangUp(t *testing.T) {
	for name, hangUp := range map[string]func(*net.TCPConn){
		"close": func(c *net.TCPConn) { c.Close() },
		"half":  func(c *net.TCPConn) { c.CloseWrite() },
		"reset": func(c *net.TCPConn) { c.SetLinger(0); c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			eachVariant(t, func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn) {
				client, server := loopback(t)
				p := newParking(t, l, wrap(server))
				p.Park(time.Time{})
				hangUp(client)
				p.expect(Readable)
				if _, err := p.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("Read after the client hung up: %v", err)
				}
				p.Park(time.Time{}) // the hang-up wakes the owner again
				p.expect(Readable)
			})
		})
	}
}

func TestConnectionClosedFirst(t *testing.T) {
	eachVariant(t, func(t *testing.T, l *Lot, wrap func(net.Conn) net.Conn) {
		_, server := loopback(t)
		p := newParking(t, l, wrap(server))
		server.Close()
		p.Park(time.Time{})
		p.expect(Readable)
		p.Close()
	})
}

func TestLotClose(t *testing.T) {
	client, server := loopback(t)
	l := NewLot(0)
	p := newParking(t, l, server)
	p.Park(time.Now().Add(soon))
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	send(t, client, "unheard")
	p.Wake()
	p.expect(Woken)
	p.Park(time.Time{})
	p.expect(Readable) // the socket cannot be watched any more
	late := newParking(t, l, server)
	late.Park(time.Time{})
	late.expect(Readable)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}
