// Package cyrus starts Debian's Cyrus IMAP on a free loopback port, with its own users and mail in
// a temporary directory. Debian's package of Cyrus cannot be installed together with Dovecot's. So
// Cyrus runs from the directory to which scripts/install-test-packages unpacks it.
package cyrus

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"text/template"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// Folder is the place to which scripts/install-test-packages unpacks Cyrus.
const Folder = "/opt/starling-tests/cyrus-imapd"

// ErrMissing means that Cyrus was not unpacked.
var ErrMissing = errors.New("cyrus-imapd is not in " + Folder + " (run scripts/install-test-packages)")

// stopTime is the time limit for stopping Cyrus.
const stopTime = 2 * time.Minute

// realm follows the user names in Cyrus's list of passwords. Users do not type it.
const realm = "localhost"

// Config lists the users and their common password.
type Config struct {
	Users    []string
	Password string
	// AppleTopic is the topic of XAPPLEPUSHSERVICE; "": the command is refused. Cyrus itself sends no pushes.
	AppleTopic string
	// MaxChild limits the connections; 0: 500. Debian's package has PackagedMaxChild.
	MaxChild int
	// LMTP adds that service, without authentication.
	LMTP bool
}

// PackagedMaxChild is the limit of IMAP processes in Debian's cyrus.conf.
const PackagedMaxChild = 100

// Admin is the name of Cyrus's administrator, who can log in if Config.Users has the name.
const Admin = "cyrus"

// A Server is a running Cyrus.
type Server struct {
	*testhost.Process
	IMAP string // host:port, plain
	LMTP string // host:port; only with Config.LMTP
	dir  string
}

var imapdConf = template.Must(template.New("imapd.conf").Parse(`configdirectory: {{.Dir}}/conf
proc_path: {{.Dir}}/proc
mboxname_lockpath: {{.Dir}}/lock
defaultpartition: default
partition-default: {{.Dir}}/mail
idlesocket: {{.Dir}}/idle
cyrus_user: {{.User}}
servername: ` + realm + `
admins: ` + Admin + `
allowplaintext: yes
failedloginpause: 0
autocreate_quota: 0
unixhierarchysep: yes
sasl_pwcheck_method: auxprop
sasl_auxprop_plugin: sasldb
sasl_sasldb_path: {{.Dir}}/users
sasl_mech_list: PLAIN
{{with .AppleTopic}}aps_topic: {{.}}
event_notifier: log
event_groups: applepushservice
notifysocket: {{$.Dir}}/notify
{{end}}`))

var cyrusConf = template.Must(template.New("cyrus.conf").Parse(`START {
  recover cmd="{{.Programs}}/ctl_cyrusdb -C {{.Dir}}/imapd.conf -r"
  idled cmd="{{.Programs}}/idled -C {{.Dir}}/imapd.conf"
}
SERVICES {
  imap cmd="{{.Programs}}/imapd -C {{.Dir}}/imapd.conf" listen="{{.Addr}}" prefork=1 maxchild={{.MaxChild}}
{{if .LMTP}}  lmtp cmd="{{.Programs}}/lmtpd -a -C {{.Dir}}/imapd.conf" listen="{{.LMTP}}" prefork=1
{{end}}}
EVENTS {
}
`))

// libraries is the environment variable that tells the unpacked programs where their libraries are.
const libraries = "LD_LIBRARY_PATH=" + Folder + "/usr/lib/x86_64-linux-gnu:" + Folder + "/lib/x86_64-linux-gnu:" +
	Folder + "/usr/lib/aarch64-linux-gnu:" + Folder + "/lib/aarch64-linux-gnu"

// Start starts Cyrus and returns when it accepts connections. The caller must Close it.
func Start(ctx context.Context, c Config) (*Server, error) {
	if _, err := os.Stat(Folder + "/usr/lib/cyrus/bin/master"); err != nil {
		return nil, ErrMissing
	}
	dir, err := os.MkdirTemp("", "cyrus")
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir}
	if err := s.start(ctx, c); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return s, nil
}

func (s *Server) start(ctx context.Context, c Config) (err error) {
	if s.IMAP, err = testhost.FreeAddr(); err != nil {
		return err
	}
	if c.LMTP {
		s.LMTP, err = testhost.FreeAddr()
		if err != nil {
			return err
		}
	}
	owner, err := user.Current()
	if err == nil && owner.Uid == "0" { // started by root, Cyrus changes to this user
		owner, err = user.Lookup("mail")
	}
	if err != nil {
		return err
	}
	// Cyrus creates mail/stage. at the first APPEND, but refuses one of two that arrive together.
	for _, sub := range []string{"conf/db", "conf/socket", "conf/proc", "conf/log", "proc", "lock", "mail/stage."} {
		if err := os.MkdirAll(filepath.Join(s.dir, sub), 0o755); err != nil {
			return err
		}
	}
	values := struct {
		Dir, User, Addr, LMTP, Programs, AppleTopic string
		MaxChild                                    int
	}{s.dir, owner.Username, s.IMAP, s.LMTP, Folder + "/usr/lib/cyrus/bin", c.AppleTopic, cmp.Or(c.MaxChild, 500)}
	for _, file := range []*template.Template{imapdConf, cyrusConf} {
		var text bytes.Buffer
		if err := file.Execute(&text, values); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(s.dir, file.Name()), text.Bytes(), 0o644); err != nil {
			return err
		}
	}
	for _, name := range c.Users {
		if err := s.SetPassword(ctx, name, c.Password); err != nil {
			return err
		}
	}
	if err := s.giveTo(owner); err != nil {
		return err
	}
	s.Process, err = s.startMaster(ctx)
	return err
}

// startMaster starts Cyrus's main process, and waits until it listens.
func (s *Server) startMaster(ctx context.Context) (*testhost.Process, error) {
	return testhost.Start(ctx, []testhost.Endpoint{{Network: "tcp", Addr: s.IMAP}},
		"/usr/bin/env", libraries, Folder+"/usr/lib/cyrus/bin/master",
		"-C", filepath.Join(s.dir, "imapd.conf"),
		"-M", filepath.Join(s.dir, "cyrus.conf"),
		"-p", filepath.Join(s.dir, "pid"))
}

// SetPassword sets the password of a user for later logins. Connections of the user continue.
func (s *Server) SetPassword(ctx context.Context, name, password string) error {
	set := exec.CommandContext(ctx, Folder+"/usr/sbin/saslpasswd2", "-p", "-c", "-f", filepath.Join(s.dir, "users"), "-u", realm, name)
	set.Env, set.Stdin = append(os.Environ(), libraries), strings.NewReader(password)
	if out, err := set.CombinedOutput(); err != nil {
		return fmt.Errorf("saslpasswd2: %w: %s", err, out)
	}
	return nil
}

// giveTo makes a user the owner of the server's directory and of everything in it.
func (s *Server) giveTo(owner *user.User) error {
	uid, _ := strconv.Atoi(owner.Uid)
	gid, _ := strconv.Atoi(owner.Gid)
	return filepath.Walk(s.dir, func(path string, _ os.FileInfo, err error) error {
		return errors.Join(err, os.Chown(path, uid, gid))
	})
}

// Close stops Cyrus and removes its mail. Cyrus's master misses a signal that arrives just before
// it waits for its children, so the signal is repeated.
func (s *Server) Close() error {
	stopped := make(chan struct{})
	var repeating sync.WaitGroup
	repeating.Go(func() {
		again := time.NewTicker(time.Second)
		defer again.Stop()
		for {
			select {
			case <-again.C:
				s.Signal(syscall.SIGTERM)
			case <-stopped:
				return
			}
		}
	})
	_ = s.Stop(stopTime) // on a busy machine the master can hang; Stop then kills it
	close(stopped)
	repeating.Wait()
	return os.RemoveAll(s.dir)
}
