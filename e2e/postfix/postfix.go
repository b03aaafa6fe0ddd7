// Package postfix starts Debian's Postfix on free loopback ports, with its configuration and queue
// in a temporary directory. Installing Debian's package would replace the mail system of the machine.
// So Postfix runs from the directory to which scripts/install-test-packages unpacks it.
package postfix

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// Folder is the place to which scripts/install-test-packages unpacks Postfix.
const Folder = "/opt/starling-tests/postfix"

// ErrMissing means that Postfix was not unpacked.
var ErrMissing = errors.New("postfix is not in " + Folder + " (run scripts/install-test-packages)")

// Group is the group of Postfix's processes. On a real machine its name is postfix.
const Group = "mail"

const (
	libraries = Folder + "/usr/lib/postfix"
	programs  = libraries + "/sbin"
	stopTime  = 2 * time.Minute
)

// A Server is a Postfix, running or not.
type Server struct {
	*testhost.Process                   // nil before Start
	Queue             string            // its queue_directory, /var/spool/postfix on a real machine
	Addr              map[string]string // host:port for each inet service in master.cf, such as submission
	dir               string
}

// New prepares the directories of a Postfix. The caller must Close it.
func New() (*Server, error) {
	if _, err := os.Stat(programs + "/master"); err != nil {
		return nil, ErrMissing
	}
	dir, err := os.MkdirTemp("", "postfix")
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir, Queue: filepath.Join(dir, "spool"), Addr: map[string]string{}}
	if err := s.makeFolders(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return s, nil
}

// makeFolders creates the directories that Debian's package creates.
func (s *Server) makeFolders() error {
	owner, err := user.Lookup(Group)
	if err != nil {
		return err
	}
	uid, err := strconv.Atoi(owner.Uid)
	if err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(s.dir, 0o755), os.Mkdir(s.Queue, 0o755), os.Mkdir(filepath.Join(s.Queue, "pid"), 0o755)); err != nil {
		return err
	}
	folders := []string{filepath.Join(s.dir, "data")}
	for _, name := range []string{"active", "bounce", "corrupt", "defer", "deferred", "flush", "hold", "incoming", "maildrop", "private", "public", "saved", "trace"} {
		folders = append(folders, filepath.Join(s.Queue, name))
	}
	for _, path := range folders {
		if err := errors.Join(os.Mkdir(path, 0o700), os.Chown(path, uid, -1)); err != nil {
			return err
		}
	}
	return nil
}

// local has the settings that a test needs in addition to those of a real machine: its own directories,
// no DNS, and long time limits for a busy machine.
const local = `
queue_directory = %[1]s/spool
data_directory = %[1]s/data
command_directory = ` + Folder + `/usr/sbin
daemon_directory = ` + programs + `
shlib_directory = ` + libraries + `
meta_directory = ` + Folder + `/etc/postfix
import_environment = MAIL_CONFIG LD_LIBRARY_PATH LANG=C
mail_owner = ` + Group + `
setgid_group = users
maillog_file = /dev/stdout
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
myhostname = mail.example.org
mydestination = localhost
alias_maps =
smtpd_peername_lookup = no
address_verify_poll_count = 60
default_transport = error:outside of the test
`

// inetService matches the name of an inet service in master.cf.
var inetService = regexp.MustCompile(`(?m)^(\w+)(\s+inet\s)`)

// Start adds the text in main to Debian's main.cf and the text in services to Debian's master.cf.
// Then it starts Postfix. It returns when all inet services listen, each on a free port of its own.
func (s *Server) Start(ctx context.Context, main, services string) error {
	const defaults = Folder + "/usr/share/postfix/"
	debianMain, err := os.ReadFile(defaults + "main.cf.debian")
	if err != nil {
		return err
	}
	debianServices, err := os.ReadFile(defaults + "master.cf.dist")
	if err != nil {
		return err
	}
	services = string(debianServices) + services
	var listens []testhost.Endpoint
	for _, m := range inetService.FindAllStringSubmatch(services, -1) {
		addr, err := testhost.FreeAddr()
		if err != nil {
			return err
		}
		s.Addr[m[1]] = addr
		listens = append(listens, testhost.Endpoint{Network: "tcp", Addr: addr})
	}
	services = inetService.ReplaceAllStringFunc(services, func(found string) string {
		m := inetService.FindStringSubmatch(found)
		return s.Addr[m[1]] + m[2]
	})
	err = errors.Join(
		os.WriteFile(filepath.Join(s.dir, "main.cf"), []byte(string(debianMain)+fmt.Sprintf(local, s.dir)+main), 0o644),
		os.WriteFile(filepath.Join(s.dir, "master.cf"), []byte(services), 0o644))
	if err != nil {
		return err
	}
	// The process already leads a process group, so it cannot call setsid. With -d, master does not
	// try to.
	s.Process, err = testhost.Start(ctx, listens, "/usr/bin/env", "LD_LIBRARY_PATH="+libraries, programs+"/master", "-d", "-c", s.dir)
	return err
}

// Close stops Postfix and removes its directory.
func (s *Server) Close() error {
	var err error
	if s.Process != nil {
		// Postfix's master sends SIGTERM on to its whole process group, and is ended by it too. So
		// its exit code is not 0, which Stop would report as an error.
		if err = s.Signal(syscall.SIGTERM); err == nil {
			_, err = s.Wait(stopTime)
		}
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}
