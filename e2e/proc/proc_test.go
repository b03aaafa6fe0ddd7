package proc

import (
	"net"
	"os"
	"testing"
)

// TestConnections checks that only the accepted ends of connections count.
func TestConnections(t *testing.T) {
	ln, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for want := range 3 {
		if n, err := Connections(ln.Addr().String()); err != nil || n != want {
			t.Errorf("%d connections (%v), want %d", n, err, want)
		}
		c, err := net.Dial("tcp4", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
	}
}

// TestTree checks that Tree finds this process with its name and parent, and that MeasureMemory
// and Peak measure its memory.
func TestTree(t *testing.T) {
	self := []int{os.Getpid()}
	if s, ok := Tree(self)[os.Getpid()]; !ok || s.Name == "" || s.ppid != os.Getppid() {
		t.Errorf("%+v, %v", s, ok)
	}
	if Peak(os.Getpid()) == 0 {
		t.Error("no largest memory")
	}
	if m := MeasureMemory(self); m.Procs != 1 || m.PSS == 0 || m.Available == 0 {
		t.Errorf("%+v", m)
	}
}

// TestSince checks that a thread that has ended does not reduce the activity of the others.
func TestSince(t *testing.T) {
	earlier := Threads{"stays": {CPUTime: 10, WakeUps: 1}, "ends": {CPUTime: 500, WakeUps: 50}}
	now := Threads{"stays": {CPUTime: 13, WakeUps: 2}, "begins": {CPUTime: 4, WakeUps: 1}}
	if got, want := now.Since(earlier), (Activity{CPUTime: 7, WakeUps: 2}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
