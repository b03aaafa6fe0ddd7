package park

import (
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// batch is the number of events read from the kernel at a time.
const batch = 256

// maxPrompt is the number of Spots of one batch that the poller serves itself. If there are more, it is
// falling behind, and other processors must help.
const maxPrompt = 16

// A poller watches the sockets of parked Spots with an epoll set.
//
// The descriptor of the set is in the runtime's poller, so no thread is blocked while the poller
// waits for events. An event carries the Spot's index in a table and the number of the Park for
// which it was armed. It carries no descriptor or pointer: events may be late, and by then
// descriptors and indexes may belong to other connections.
type poller struct {
	mu     sync.RWMutex // held for reading while set is used
	file   *os.File     // nil before the first socket and after close
	set    int
	closed bool
	spots  []*Spot
	free   []uint32
	loop   sync.WaitGroup
}

// open creates the epoll set. p.mu is held.
func (p *poller) open() error {
	if p.closed {
		return net.ErrClosed
	}
	if p.file != nil {
		return nil
	}
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("epoll_create1", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil { // required for os.NewFile to use the runtime's poller
		_ = unix.Close(fd)
		return os.NewSyscallError("fcntl", err)
	}
	file := os.NewFile(uintptr(fd), "epoll")
	raw, err := file.SyscallConn()
	if err != nil {
		_ = file.Close()
		return err
	}
	p.file, p.set = file, fd
	p.loop.Go(func() { p.run(raw) })
	return nil
}

// add adds the socket of s to the set, without arming it. It fails if s has no socket.
func (p *poller) add(s *Spot) error {
	if s.socket == nil {
		return errors.ErrUnsupported
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.open(); err != nil {
		return err
	}
	if n := len(p.free); n > 0 {
		s.slot, p.free = p.free[n-1], p.free[:n-1]
		p.spots[s.slot] = s
	} else {
		s.slot = uint32(len(p.spots))
		p.spots = append(p.spots, s)
	}
	// The kernel reports a hang-up once, even if no event is requested. This event has the number
	// of Park 0, which does not exist, so it wakes no Spot.
	err := p.control(s.socket, unix.EPOLL_CTL_ADD, unix.EpollEvent{Events: unix.EPOLLONESHOT, Fd: int32(s.slot)})
	if err != nil {
		p.release(s)
	}
	return err
}

// arm requests one event, which ends the Park with this number. If input has already arrived, the
// event follows immediately.
func (p *poller) arm(s *Spot, number uint32) error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.control(s.socket, unix.EPOLL_CTL_MOD, unix.EpollEvent{
		Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLONESHOT,
		Fd:     int32(s.slot),
		Pad:    int32(number),
	})
}

// watchedBit is added to the index in the events of watch.
const watchedBit = 1 << 30

// watch requests events for as long as the socket has input, until arm or disarm.
func (p *poller) watch(s *Spot) error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.control(s.socket, unix.EPOLL_CTL_MOD, unix.EpollEvent{
		Events: unix.EPOLLIN | unix.EPOLLRDHUP,
		Fd:     int32(s.slot | watchedBit),
	})
}

// disarm returns a socket to its state after add.
func (p *poller) disarm(s *Spot) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	// This fails if the connection or the set is closed: then there are no more events.
	_ = p.control(s.socket, unix.EPOLL_CTL_MOD, unix.EpollEvent{Events: unix.EPOLLONESHOT, Fd: int32(s.slot)})
}

// remove removes the socket of s from the set.
func (p *poller) remove(s *Spot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// This fails if the connection or the set is closed: then the kernel has removed the socket.
	_ = p.control(s.socket, unix.EPOLL_CTL_DEL, unix.EpollEvent{})
	p.release(s)
}

// release frees the index of s. p.mu is held.
func (p *poller) release(s *Spot) {
	p.spots[s.slot] = nil
	p.free = append(p.free, s.slot)
}

// control changes the set's entry of a socket. While control runs, the socket cannot be closed, so
// its descriptor cannot pass to another connection. p.mu is held.
func (p *poller) control(socket syscall.Conn, op int, event unix.EpollEvent) error {
	if p.file == nil {
		return net.ErrClosed
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var errno error
	if err := raw.Control(func(fd uintptr) {
		e := event // keeps event itself off the heap
		errno = unix.EpollCtl(p.set, op, int(fd), &e)
	}); err != nil {
		return err
	}
	return os.NewSyscallError("epoll_ctl", errno)
}

// run wakes Spots until the set is closed.
func (p *poller) run(raw syscall.RawConn) {
	events := make([]unix.EpollEvent, batch)
	watched := make([]*Spot, 0, batch)
	var n int
	var errno syscall.Errno
	poll := func(set uintptr) bool {
		n, errno = readEvents(set, events)
		return n > 0 || errno != 0 && errno != unix.EINTR
	}
	for raw.Read(poll) == nil && errno == 0 {
		serve(p.dispatch(events[:n], watched))
	}
}

// serve passes input to watched Spots.
func serve(watched []*Spot) {
	for i, s := range watched {
		switch {
		case !s.takeInput():
		case i < len(watched)-maxPrompt:
			s.start(Readable)
		default:
			s.wake(Readable)
		}
	}
	clear(watched)
}

// readEvents returns the events of a set without waiting. So the runtime need not learn of the call,
// which would wake its monitor thread in an idle process.
func readEvents(set uintptr, events []unix.EpollEvent) (int, syscall.Errno) {
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, set, uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// dispatch ends the calls of Park that these events belong to. An event has no effect if its Park
// has ended already. The Spots of events from watch are only appended to watched.
func (p *poller) dispatch(events []unix.EpollEvent, watched []*Spot) []*Spot {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, e := range events {
		slot := uint32(e.Fd)
		s := p.spots[slot&^watchedBit]
		switch {
		case s == nil:
		case slot&watchedBit != 0:
			watched = append(watched, s)
		default:
			s.fire(uint32(e.Pad), Readable)
		}
	}
	return watched
}

func (p *poller) close() error {
	p.mu.Lock()
	file := p.file
	p.file, p.closed = nil, true
	p.mu.Unlock()
	if file == nil {
		return nil
	}
	err := file.Close() // ends run
	p.loop.Wait()
	return err
}
