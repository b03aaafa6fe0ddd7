//go:build unix && !linux

package pgtest

import "syscall"

// procAttr keeps a terminal's Ctrl-C from the server, so that its clients end first.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
