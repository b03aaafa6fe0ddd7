package s3test

import "syscall"

// procAttr makes the kernel kill the server when its parent process ends, even if the parent is
// killed.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
