//go:build unix

package pgtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Freeze suspends a process and its children, as if their machine were paused, until thaw is
// called. Given Server.Pid, it suspends a whole server. It needs the directory /proc of Linux.
func Freeze(pid int) (thaw func(), err error) {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return nil, err
	}
	pids := []int{pid}
	files, _ := filepath.Glob("/proc/[0-9]*/status") // the pattern is valid
	for _, file := range files {
		status, _ := os.ReadFile(file) // the process may have ended
		child, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		isChild := strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", pid))
		if !isChild {
			continue
		}
		err := syscall.Kill(child, syscall.SIGSTOP)
		if err == nil {
			pids = append(pids, child)
		}
	}
	return func() {
		for _, pid := range pids {
			syscall.Kill(pid, syscall.SIGCONT)
		}
	}, nil
}
