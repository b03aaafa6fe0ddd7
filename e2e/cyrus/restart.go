package cyrus

import (
	"context"
	"syscall"
)

// Crash kills all of Cyrus. idled is no child of the master, but it is in its process group.
func (s *Server) Crash() error {
	defer s.Kill()
	return syscall.Kill(-s.PID(), syscall.SIGKILL)
}

// Restart starts Cyrus again after Crash, on the same port.
func (s *Server) Restart(ctx context.Context) error {
	p, err := s.startMaster(ctx)
	if err == nil {
		s.Process = p
	}
	return err
}
