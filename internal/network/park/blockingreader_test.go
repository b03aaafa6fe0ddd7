package park

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A fake is a connection in memory without deadlines, because a blockingReader must not need them.
type fake struct {
	net.Conn // nil: calls of other methods panic
	mu       sync.Mutex
	more     *sync.Cond
	bytes    []byte
	closed   bool
	readers  int
}

func newFake() *fake {
	f := &fake{}
	f.more = sync.NewCond(&f.mu)
	return f
}

func (f *fake) Read(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readers++
	defer func() { f.readers-- }()
	for len(f.bytes) == 0 && !f.closed {
		f.more.Wait()
	}
	if len(f.bytes) == 0 {
		return 0, io.EOF
	}
	n := copy(p, f.bytes)
	f.bytes = f.bytes[n:]
	return n, nil
}

func (f *fake) send(s string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.bytes = append(f.bytes, s...)
	f.more.Broadcast()
}

func (f *fake) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.more.Broadcast()
	return nil
}

func (f *fake) reading() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.readers
}

// One goroutine stays blocked in Read while the connection is woken for other reasons. When this
// Read returns input, the owner gets the input.
func TestOneReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLot(t, 0)
		f := newFake()
		p := newParking(t, l, f)
		p.drain()
		for range 3 {
			p.Park(time.Now().Add(time.Hour))
			synctest.Wait()
			if n := f.reading(); n != 1 {
				t.Fatalf("%d readers while parked, want 1", n)
			}
			p.Wake()
			p.expect(Woken)
			p.drain() // ends waiting, but not the Read in progress
		}
		f.send("tick")
		if got := p.drain(); got != "tick" {
			t.Fatalf("read %q", got)
		}
		p.Park(time.Time{})
		f.send("tock")
		p.expect(Readable)
		synctest.Wait()
		if n := f.reading(); n != 0 {
			t.Fatal("the reader reads on before the owner has read the input")
		}
		if p.Buffered() != 4 {
			t.Fatalf("%d bytes buffered, want 4", p.Buffered())
		}
		if got := p.drain(); got != "tock" {
			t.Fatalf("read %q", got)
		}
		p.Park(time.Time{})
		f.Close()
		p.expect(Readable)
		if _, err := p.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("Read of a closed connection: %v", err)
		}
	})
}

func TestDeadlinesInABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLot(t, 0)
		p := newParking(t, l, newFake())
		for _, d := range []time.Duration{time.Nanosecond, 250 * time.Millisecond, 2 * time.Minute, 30 * time.Minute, 24 * time.Hour} {
			start := time.Now()
			p.Park(start.Add(d))
			if got := <-p.woken; got != Expired {
				t.Fatal(got)
			}
			if took := time.Since(start); took < d || took >= d+DefaultTick {
				t.Errorf("deadline after %v: woken after %v", d, took)
			}
		}
	})
}

func TestReadDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLot(t, 0)
		f := newFake()
		p := newParking(t, l, f)
		start := time.Now()
		p.SetReadDeadline(start.Add(20 * time.Millisecond))
		n, err := p.Read(make([]byte, 10))
		if n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != 20*time.Millisecond {
			t.Fatalf("%d, %v after %v", n, err, time.Since(start))
		}
		if n, err := p.Read(make([]byte, 10)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("Read after its deadline returned %d, %v, want 0 and a timeout", n, err)
		}
		f.send("late")
		synctest.Wait()
		if n, err := p.Read(make([]byte, 10)); n != 4 || err != nil {
			t.Fatalf("after the deadline, Read must still return input that has arrived: %d, %v", n, err)
		}
	})
}

func TestSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLot(t, 0)
		f := newFake()
		p := newParking(t, l, f)
		f.send("COMPRESS")
		if _, err := p.Read(make([]byte, 8)); err != nil {
			t.Fatal(err)
		}
		over := newFake()
		if err := p.Switch(over); err != nil {
			t.Fatal(err)
		}
		p.Park(time.Time{})
		over.send("compressed")
		p.expect(Readable)
		if err := p.Switch(f); !errors.Is(err, ErrBusy) {
			t.Fatalf("Switch with bytes unread: %v, want ErrBusy", err)
		}
		p.drain() // leaves a blocked reader behind
		if err := p.Switch(f); !errors.Is(err, ErrBusy) {
			t.Fatalf("Switch with a reader on the old stream: %v, want ErrBusy", err)
		}
		over.Close()
		f.Close()
		p.Close()
		if err := p.Switch(f); !errors.Is(err, net.ErrClosed) {
			t.Fatalf("Switch of a closed Spot: %v, want net.ErrClosed", err)
		}
	})
}

// After a Switch from a socket to a layer over it, as COMPRESS does, input still wakes the owner.
func TestSwitchFromSocket(t *testing.T) {
	l := openLot(t, 0)
	client, server := loopback(t)
	p := newParking(t, l, server)
	p.Park(time.Time{})
	send(t, client, "a")
	p.expect(Readable)
	p.read("a")
	server.SetReadDeadline(time.Time{}) // the layer's reader must see no timeout
	if err := p.Switch(hidden{server}); err != nil {
		t.Fatal(err)
	}
	p.Park(time.Time{})
	send(t, client, "b")
	p.expect(Readable)
	p.read("b")
}
