package frontend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A site is a Frontend with real sockets.
type site struct {
	*testing.T
	frontend *Frontend
	set      *Set
	ln       net.Listener
}

func newSite(t *testing.T) site {
	f := publicFrontend(nil)
	s := site{T: t, frontend: f, set: f.Set(), ln: listen(t)}
	s.set.SetKeepAlive(2 * time.Minute)
	s.background(func(ctx context.Context) { _ = f.Serve(ctx, s.ln, greeter(f)) })
	return s
}

func (s site) background(f func(context.Context)) {
	var work sync.WaitGroup
	work.Go(func() { f(s.Context()) })
	s.Cleanup(work.Wait)
}

// A device is both ends of a client's connection.
type device struct {
	caller
	server *net.TCPConn
}

func (s site) connect() device {
	d := device{caller: dial(s.T, s.ln)}
	if _, err := d.r.ReadString('\n'); err != nil {
		s.Fatal(err)
	}
	for _, conn := range s.set.socketsOf(anyUser) {
		if conn.RemoteAddr().String() == d.LocalAddr().String() {
			d.server = conn
		}
	}
	return d
}

func (d device) logIn(user string) bool {
	fmt.Fprintln(d.Conn, user)
	answer, err := d.r.ReadString('\n')
	if err != nil {
		d.Fatal(err)
	}
	return answer == "true\n"
}

func (d device) control(conn *net.TCPConn, f func(fd int) error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		d.Fatal(err)
	}
	failed := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	if err := errors.Join(failed, err); err != nil {
		d.Fatal(err)
	}
}

// vanish makes the device drop all packets, like a machine that is gone.
func (d device) vanish() {
	testwait.Until(d, "all data is acknowledged or waits for the window", func() bool { return d.info().Unacked == 0 })
	d.requireTTL(255)
}

func (d device) reappear() { d.requireTTL(0) }

// requireTTL makes the device drop packets with a lower TTL. Unlike a socket filter, it needs no privileges.
func (d device) requireTTL(least int) {
	d.control(d.Conn.(*net.TCPConn), func(fd int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, least) })
}

func (d device) info() (info *unix.TCPInfo) {
	d.control(d.server, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	return info
}

func (d device) firstProbe() time.Duration {
	var seconds int
	d.control(d.server, func(fd int) (err error) {
		seconds, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
		return err
	})
	return time.Duration(seconds) * time.Second
}

// missData sends a line to a device that has vanished.
func (d device) missData() {
	if _, err := io.WriteString(d.server, "still here\n"); err != nil {
		d.Fatal(err)
	}
	d.awaitOverdue()
}

func (d device) awaitOverdue() {
	testwait.Until(d, "an acknowledgement is overdue", func() bool { return overdueFor(d.server, 0) })
}

// fillWindow sends more than the device takes without reading, and returns the number of bytes.
func (d device) fillWindow() int {
	d.server.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
	written, err := d.server.Write(make([]byte, 64<<20))
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		d.Fatalf("got %v, want a full window", err)
	}
	return written
}

func TestProbesFollowTheKeepAlive(t *testing.T) {
	s := newSite(t)
	earlier := s.connect()
	earlier.logIn("ada")
	if got := earlier.firstProbe(); got != 150*time.Second {
		t.Errorf("the first probe comes after %v", got)
	}
	s.set.SetKeepAlive(5 * time.Minute)
	later := s.connect()
	later.logIn("bob")
	for _, d := range []device{earlier, later} {
		if got := d.firstProbe(); got != 330*time.Second {
			t.Errorf("after a reload, the first probe comes after %v", got)
		}
	}
}

// TestDeadClientsEnd also shows that clients stay which are silent, do not read, or return in time.
func TestDeadClientsEnd(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	silent := s.connect()
	slow := s.connect()
	unread := slow.fillWindow()

	deadAndSlow := s.connect()
	deadAndSlow.fillWindow()
	deadAndSlow.vanish()
	deadAndSlow.awaitOverdue()
	dead := s.connect()
	dead.vanish()
	dead.missData()
	inTunnel := s.connect()
	inTunnel.vanish()
	inTunnel.missData()

	inTunnel.reappear()
	endSilent(t.Context(), s.set.socketsOf(anyUser), 3*time.Second)
	testwait.Until(t, "the dead clients have gone", func() bool { return len(s.set.socketsOf(anyUser)) <= 3 })

	if _, err := io.CopyN(io.Discard, slow.r, int64(unread)); err != nil {
		t.Fatal(err)
	}
	if _, err := inTunnel.r.ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	slow.server.SetWriteDeadline(time.Time{})
	for _, d := range []device{silent, slow, inTunnel} {
		if !d.logIn("a") {
			t.Error("the login of a live client is refused")
		}
	}
}

// TestRoamingUser: dead connections make room for new ones, and live ones do not.
func TestRoamingUser(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.set.SetLimits(0, 3)
	s.background(func(ctx context.Context) { s.set.checkFullUsers(ctx, 5*time.Second) })
	live, silent, inIdle, otherUser := s.connect(), s.connect(), s.connect(), s.connect()
	if !live.logIn("a") || !silent.logIn("a") || !inIdle.logIn("a") || !otherUser.logIn("b") {
		t.Fatal("a login is refused")
	}
	silent.vanish()
	inIdle.vanish()
	inIdle.missData()
	usual := live.firstProbe()

	next := s.connect()
	if next.logIn("a") {
		t.Fatal("a login beyond the limit is accepted")
	}
	testwait.Until(t, "the user's clients are probed", func() bool { return live.firstProbe() < usual })
	if otherUser.firstProbe() != usual {
		t.Error("the client of another user is probed")
	}
	testwait.Until(t, "both dead clients have gone", func() bool { return s.frontend.Stats().Open == 3 })
	testwait.Until(t, "the probes are as before", func() bool { return live.firstProbe() == usual })
	if !next.logIn("a") || !live.logIn("c") {
		t.Error("a login is refused")
	}
}
