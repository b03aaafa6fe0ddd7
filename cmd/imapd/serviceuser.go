package main

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/setup"
)

// staysRoot marks commands that root runs as root. All others run as the owner of the data directory.
var staysRoot = map[string]string{"root": "stays"}

// A serviceUser is the operating system's user that runs the service.
type serviceUser struct {
	name     string
	uid, gid int
	groups   []uint32
}

// packaged reports whether the service of Starling's packages uses the configuration.
func (a *app) packaged() bool { return setup.Packaged(a.configFile) }

// serviceUser returns the user that runs the service, or nil if this is root or unknown. It is the
// user of Starling's packages, or the owner of the data directory.
func (a *app) serviceUser(c *config.Config) *serviceUser {
	if a.packaged() {
		if u, err := user.Lookup(setup.PackagedUser); err == nil {
			return newServiceUser(u)
		}
	}
	owner := ownerOf(c.Server.DataDir)
	if owner == nil {
		return nil
	}
	id := strconv.Itoa(int(owner.Uid))
	u, err := user.LookupId(id)
	if err != nil { // files can belong to a user without a name
		return &serviceUser{name: id, uid: int(owner.Uid), gid: int(owner.Gid)}
	}
	return newServiceUser(u)
}

func newServiceUser(u *user.User) *serviceUser {
	s := &serviceUser{name: u.Username}
	s.uid, _ = strconv.Atoi(u.Uid)
	s.gid, _ = strconv.Atoi(u.Gid)
	groups, _ := u.GroupIds() // none after an error
	for _, g := range groups {
		if id, err := strconv.ParseUint(g, 10, 32); err == nil {
			s.groups = append(s.groups, uint32(id))
		}
	}
	return s
}

// ownerOf returns the owner of a directory, or nil if the directory is missing or belongs to root.
func ownerOf(folder string) *syscall.Stat_t {
	if info, err := os.Stat(folder); err == nil {
		if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid != 0 {
			return owner
		}
	}
	return nil
}

// run runs this program again as the user, with the same arguments and further variables in the
// environment. It returns the exit code.
func (u *serviceUser) run(a *app, variables ...string) (int, error) {
	program, err := os.Executable()
	if err != nil {
		return 0, err
	}
	cmd := exec.Command(program, os.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.stdin, unguarded(a.stdout), unguarded(a.stderr)
	cmd.Env = append(os.Environ(), variables...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(u.uid), Gid: uint32(u.gid), Groups: u.groups}}
	err = cmd.Run()
	if e, ok := errors.AsType[*exec.ExitError](err); ok {
		return e.ExitCode(), nil
	}
	return 0, err
}

// giveToService changes the owner of root's files in the data directory to the user of the service.
// Root has created them if the server was not running.
func (a *app) giveToService() error {
	c, err := config.Load(a.configFile)
	if err != nil {
		return err
	}
	u := a.serviceUser(c)
	if os.Geteuid() != 0 || u == nil {
		return nil
	}
	return filepath.WalkDir(c.Server.DataDir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid == 0 {
			return os.Lchown(path, u.uid, u.gid)
		}
		return nil
	})
}
