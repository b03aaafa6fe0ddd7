//go:build linux

package main

import (
	"fmt"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/config"
)

// ownerCapabilities are the capabilities that root keeps when it becomes the owner of the data
// directory. With them, subcommands run by root can still read and write files of other users, and a
// server can listen on ports below 1024.
var ownerCapabilities = []int{unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH, unix.CAP_NET_BIND_SERVICE}

// becomeOwner restarts the program as the owner of the data directory, if root runs it and the
// directory belongs to another user. Otherwise the server could not read the files that root
// creates there. If no restart is necessary, becomeOwner returns nil. It must be the first step of
// a command, since the program starts again from the beginning.
func (a *app) becomeOwner() error {
	if os.Geteuid() != 0 {
		return nil
	}
	folder, err := a.dataDirectory()
	if err != nil {
		return nil // commands that need the configuration report the error
	}
	owner := ownerOf(folder)
	if owner == nil {
		return nil // it is root's, or the user who creates the directory will own it
	}
	if !mayBecomeOther() {
		return nil // in a container or systemd unit without capabilities, the server runs as root too, with the same rights
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	// Each thread has its own capabilities, and the new program gets those of the thread that calls
	// Exec.
	runtime.LockOSThread()
	if err := dropRoot(int(owner.Uid), int(owner.Gid)); err != nil {
		return fmt.Errorf("become the owner of %s: %w", folder, err)
	}
	err = syscall.Exec(program, os.Args, os.Environ()) // returns only if it fails
	return fmt.Errorf("start %s as the owner of %s: %w", program, folder, err)
}

// mayBecomeOther reports whether the process has the capabilities that it needs to become another
// user.
func mayBecomeOther() bool {
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var has [2]unix.CapUserData
	const need = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID
	return unix.Capget(&head, &has[0]) == nil && has[0].Effective&need == need
}

// dropRoot makes the process run as another user. This thread keeps ownerCapabilities.
func dropRoot(uid, gid int) error {
	if err := unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0); err != nil {
		return err
	}
	if err := syscall.Setgroups([]int{gid}); err != nil {
		return err
	}
	if err := syscall.Setresgid(gid, gid, gid); err != nil {
		return err
	}
	if err := syscall.Setresuid(uid, uid, uid); err != nil {
		return err
	}
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var had, keep [2]unix.CapUserData
	if err := unix.Capget(&head, &had[0]); err != nil {
		return err
	}
	for _, c := range ownerCapabilities {
		keep[c/32].Permitted |= had[c/32].Permitted & (1 << (c % 32)) // in a container, the process may lack some of them
	}
	for i := range keep {
		keep[i].Effective, keep[i].Inheritable = keep[i].Permitted, keep[i].Permitted
	}
	if err := unix.Capset(&head, &keep[0]); err != nil {
		return err
	}
	for _, c := range ownerCapabilities {
		if keep[c/32].Permitted&(1<<(c%32)) == 0 {
			continue
		}
		if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, uintptr(c), 0, 0); err != nil {
			return err
		}
	}
	return nil
}

// dataDirectory returns server.data_dir. For a configuration with faults it does so only if a server
// has its control socket there, since only then do commands go on (see dialDespite).
func (a *app) dataDirectory() (string, error) {
	c, err := config.Load(a.configFile)
	if err == nil {
		return c.Server.DataDir, nil
	}
	dataDir, socket, err := config.ServerPaths(a.configFile)
	if err != nil {
		return "", err
	}
	_, err = os.Stat(socket)
	return dataDir, err
}
