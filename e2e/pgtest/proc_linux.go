package pgtest

import "syscall"

// procAttr makes the server end with the process that started it, even if that process crashes. It
// also keeps a terminal's Ctrl-C from the server, so that its clients end first.
func procAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT, Setpgid: true}
}
