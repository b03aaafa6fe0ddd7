package cyrus

import (
	"context"
	"path/filepath"
	"syscall"

	"github.com/starling-mail/starling/e2e/testhost"
)

// Crash kills all of Cyrus. idled is no child of the master, but it is in its process group.
func (s *Server) Crash() error {
	defer s.Kill()
	return syscall.Kill(-s.PID(), syscall.SIGKILL)
}

// Restart starts Cyrus again after Crash, on the same port.
func (s *Server) Restart(ctx context.Context) error {
	p, err := testhost.Start(ctx, []testhost.Endpoint{{Network: "tcp", Addr: s.IMAP}}, "/usr/bin/env", libraries, Folder+"/usr/lib/cyrus/bin/master",
		"-C", filepath.Join(s.dir, "imapd.conf"), "-M", filepath.Join(s.dir, "cyrus.conf"), "-p", filepath.Join(s.dir, "pid"))
	if err == nil {
		s.Process = p
	}
	return err
}
