package dovecot

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// PauseSessions stops the processes of the established IMAP sessions, as a hanging mount does. The server
// still greets, and accepts logins.
func (s *Server) PauseSessions() (resume func()) {
	var paused []int
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended
		}
		var pid, parent int
		var state string
		_, err = fmt.Sscanf(string(stat), "%d (imap) %s %d", &pid, &state, &parent)
		if err == nil && parent == s.PID() {
			syscall.Kill(pid, syscall.SIGSTOP)
			paused = append(paused, pid)
		}
	}
	return func() {
		for _, pid := range paused {
			syscall.Kill(pid, syscall.SIGCONT)
		}
	}
}
