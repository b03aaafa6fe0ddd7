package admin

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
)

func readCaller(c *net.UnixConn) caller {
	raw, err := c.SyscallConn()
	if err != nil {
		return caller{}
	}
	var cred *syscall.Ucred
	var credErr error
	err = raw.Control(func(fd uintptr) {
		cred, credErr = syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	})
	if err != nil || credErr != nil {
		return caller{}
	}
	p := caller{known: true, uid: cred.Uid, login: noLogin}
	// The PAM module pam_loginuid(8) sets the login uid. Without the module, the file is missing or
	// contains noLogin.
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", cred.Pid)); err == nil {
		if n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 32); err == nil {
			p.login = uint32(n)
		}
	}
	return p
}
