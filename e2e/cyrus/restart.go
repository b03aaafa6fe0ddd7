package cyrus

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/starling-mail/starling/e2e/testhost"
)

// Crash kills Cyrus's master and the processes that serve clients.
func (s *Server) Crash() error {
	s.Signal(syscall.SIGSTOP) // it starts no new processes
	children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", s.PID()))
	for child := range strings.FieldsSeq(string(children)) {
		if pid, err := strconv.Atoi(child); err == nil {
			syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	s.Kill()
	return err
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
