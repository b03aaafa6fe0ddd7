package unprivileged

import (
	"fmt"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

func run(cmd *exec.Cmd) error {
	result := make(chan error)
	go func() {
		// Each thread has its own capabilities. This one stays locked, and so ends with the goroutine.
		runtime.LockOSThread()
		err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)
		if err != nil && err != unix.EINVAL { // EINVAL: the kernel has no ambient capabilities
			result <- fmt.Errorf("drop capabilities: %w", err)
			return
		}
		result <- cmd.Run()
	}()
	return <-result
}
