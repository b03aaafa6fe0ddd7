// Package dovecot starts Debian's Dovecot on free loopback ports, with its own configuration, users
// and mail in a temporary directory. It does not affect any other Dovecot on the machine.
//
// With STARLING_DOVECOT_ROOT=FOLDER it uses the Dovecot of the system in this directory, as root.
package dovecot

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// Config selects the features of a Server.
type Config struct {
	Users     []string      // login names; all have the same password
	Password  string        // stored without a hash
	Format    string        // "maildir" (the default), "sdbox" or "mdbox"
	Hibernate time.Duration // imap_hibernate_timeout, whole seconds; 0: no hibernation
	// IdleCheck is the interval, in whole seconds, at which Dovecot checks mailboxes of clients in
	// IDLE whose process got no inotify instance (0: Dovecot's default of 30 s). All Dovecots on a
	// machine share a few instances; see RaiseInotify.
	IdleCheck time.Duration
	Clients   int // largest number of simultaneous connections; 0: 1,000
	// ProcessLimit is the process_limit of the service imap; 0: enough for Clients.
	ProcessLimit int
	// PerUser limits the connections of a user from one address (mail_max_userip_connections); 0: no
	// limit. Debian's package has PackagedPerUser.
	PerUser int
	Reuse   int  // connections that an imap process serves before it ends; 0: 1
	Deflate bool // offer COMPRESS=DEFLATE
	Xapian  bool // index the text of messages (Debian's package dovecot-fts-xapian)
	// Quota limits each account, such as "storage=10M:messages=1000"; "": no quota.
	Quota    string
	ACL      bool   // let users share mailboxes (RFC 4314)
	Metadata bool   // store annotations (RFC 5464)
	Trusts   bool   // accept client addresses forwarded by other servers; implied by Master
	HAProxy  bool   // expect PROXY headers, except for IMAPS and LMTP
	Services bool   // also POP3, ManageSieve and LMTP (packages dovecot-pop3d, dovecot-managesieved, dovecot-lmtpd)
	Host     string // IPv4 address to listen on; "": 127.0.0.1
	// Shared shows the mailboxes that other users share as shared/USER/NAME. It implies ACL and the
	// delimiter "/". Rights are not cached.
	Shared bool
	NoSync bool // do not wait for the disk
	// IndexLayout names the directories of mailboxes by their GUIDs. In the default layout, a mailbox
	// that is deleted and created again has the same directory, and a process that has still selected
	// the old mailbox corrupts the index of the new one.
	IndexLayout bool
	// Folder has the mail. Several servers can share it. "": a directory of its own.
	Folder string
	// Log is a file for messages about logins and logouts. "": none.
	Log string
	// Hints is the URL to which the OX driver reports deliveries by LMTP, for users who have its
	// annotation. It needs Services and Metadata.
	Hints string

	// Capability is the list announced after the login; "": all capabilities. Clients that respect
	// it see a server with fewer features, although Dovecot still supports the others.
	Capability string
	// Master is the name of a master user. The password is the same as for the others. This user
	// can log in as any other user, with a login name such as "ada*master" for the user ada.
	Master string
	// Proxy is the host:port of a backend. This Dovecot is then a proxy, without mail of its own,
	// and leaves the check of passwords to the backend.
	Proxy string
	// ProxyCA is the file that verifies the certificate of Proxy. "": it has no TLS.
	ProxyCA string
	// Extra is appended to the configuration. Its syntax depends on the Series.
	Extra string
}

// PackagedPerUser is the default of mail_max_userip_connections.
const PackagedPerUser = 10

// Values for Config.Capability.
const (
	// NoIdle lists many capabilities, but not IDLE.
	NoIdle = "IMAP4rev1 SASL-IR LOGIN-REFERRALS ID ENABLE LITERAL+ UIDPLUS NAMESPACE CHILDREN SPECIAL-USE CONDSTORE QRESYNC"
	// NoQResync lists CONDSTORE, but not QRESYNC.
	NoQResync = "IMAP4rev1 SASL-IR LOGIN-REFERRALS ID ENABLE IDLE LITERAL+ UIDPLUS NAMESPACE CHILDREN SPECIAL-USE ESEARCH CONDSTORE"
	// Plain lists only a few capabilities, like many old servers.
	Plain = "IMAP4rev1 UIDPLUS NAMESPACE CHILDREN"
)

// A Server is a running Dovecot.
type Server struct {
	*testhost.Process
	IMAP     string // host:port, plain and STARTTLS
	IMAPS    string // host:port, TLS
	POP3     string // host:port, as the following ones only with Config.Services
	Sieve    string
	LMTP     string
	CertFile string // self-signed, PEM
	dir      string
	folder   string // of the mail
	file     string // path of the configuration file
	mailUser string // system user that owns the mail
}

// ErrMissing means that Dovecot is not installed.
var ErrMissing = errors.New("dovecot is not installed (Debian packages dovecot-imapd, dovecot-core)")

// StopTime is the time limit for stopping Dovecot. Dovecot may pass a login to a process that is
// about to end. When Dovecot stops, it then waits for one minute before it kills this process.
const StopTime = 90 * time.Second

// Start starts Dovecot and returns when it accepts connections. The caller must Close it.
func Start(ctx context.Context, c Config) (*Server, error) {
	if !installed(binary) {
		return nil, ErrMissing
	}
	dir, err := os.MkdirTemp("", "dovecot")
	if err != nil {
		return nil, err
	}
	s, err := start(ctx, c, dir)
	if err != nil {
		os.RemoveAll(dir)
		return nil, err
	}
	return s, nil
}

func start(ctx context.Context, c Config, dir string) (*Server, error) {
	s := &Server{dir: dir}
	processes, host := max(c.Clients, 1000), cmp.Or(c.Host, "127.0.0.1")
	f := configuration{
		Dir:           dir,
		Host:          host,
		IdleCheck:     seconds(c.IdleCheck),
		Hibernate:     seconds(c.Hibernate),
		Capability:    c.Capability,
		Master:        c.Master,
		Reuse:         max(c.Reuse, 1),
		Deflate:       c.Deflate,
		Xapian:        c.Xapian,
		Quota:         c.Quota,
		ACL:           c.ACL || c.Shared,
		NoSync:        c.NoSync,
		Metadata:      c.Metadata,
		Trusts:        c.Trusts || c.Master != "",
		HAProxy:       c.HAProxy,
		Folder:        cmp.Or(c.Folder, filepath.Join(dir, "mail")),
		Log:           c.Log,
		Hints:         c.Hints,
		PerUser:       c.PerUser,
		ProxyCA:       c.ProxyCA,
		Extra:         c.Extra,
		Clients:       processes + 100, // every process is also a client of the services auth and anvil
		Processes:     processes,
		IMAPProcesses: cmp.Or(c.ProcessLimit, processes),
	}
	var err error
	s.IMAP, err = testhost.FreeAddrOf(host)
	if err != nil {
		return nil, err
	}
	s.IMAPS, err = testhost.FreeAddrOf(host)
	if err != nil {
		return nil, err
	}
	f.Cert, f.Key, err = testhost.SelfSigned(dir)
	if err != nil {
		return nil, err
	}
	f.Internal, f.Login, f.Mail, err = systemUsers()
	if err != nil {
		return nil, err
	}
	f.Location, err = location(c.Format)
	if err != nil {
		return nil, err
	}
	f.IndexLayout = c.IndexLayout
	if err := folders(dir, f.Folder, f.Mail); err != nil {
		return nil, err
	}
	if c.Shared {
		f.Shared = strings.Replace(f.Location, "~", f.Folder+"/%%n", 1)
	}
	if c.Services {
		for _, service := range []struct{ address, port *string }{{&s.POP3, &f.POP3}, {&s.Sieve, &f.Sieve}, {&s.LMTP, &f.LMTP}} {
			if *service.address, err = testhost.FreeAddrOf(host); err != nil {
				return nil, err
			}
			_, *service.port, _ = net.SplitHostPort(*service.address)
		}
	}
	s.CertFile, s.mailUser, s.folder = f.Cert, f.Mail, f.Folder
	_, f.IMAP, _ = net.SplitHostPort(s.IMAP)
	_, f.IMAPS, _ = net.SplitHostPort(s.IMAPS)
	f.ProxyHost, f.ProxyPort, _ = net.SplitHostPort(c.Proxy)
	series, err := Series()
	if err != nil {
		return nil, err
	}
	layout := conf
	if series == "2.4" {
		layout = conf24
	}
	var text bytes.Buffer
	if err := layout.Execute(&text, f); err != nil {
		return nil, err
	}
	s.file = filepath.Join(dir, "dovecot.conf")
	if err := errors.Join(
		os.WriteFile(s.file, text.Bytes(), 0o644),
		os.WriteFile(filepath.Join(dir, "users"), []byte(usersFile(c.Users, c.Password)), 0o644),
		os.WriteFile(filepath.Join(dir, "apps"), nil, 0o644),
		os.WriteFile(filepath.Join(dir, "masters"), []byte(usersFile([]string{c.Master}, c.Password)), 0o644),
	); err != nil {
		return nil, err
	}
	return s, s.Restart(ctx)
}

// Restart starts a stopped or killed Dovecot again, on the same ports.
func (s *Server) Restart(ctx context.Context) (err error) {
	line := Command(binary, "-F", "-c", s.file)
	var listens []testhost.Endpoint
	for _, addr := range []string{s.IMAP, s.IMAPS, s.POP3, s.Sieve, s.LMTP} {
		if addr != "" {
			listens = append(listens, testhost.Endpoint{Network: "tcp", Addr: addr})
		}
	}
	s.Process, err = testhost.Start(ctx, listens, line[0], line[1:]...)
	return err
}

// Doveadm runs doveadm with stdin as its input, and returns its output.
func (s *Server) Doveadm(ctx context.Context, stdin string, args ...string) (string, error) {
	line := append(s.DoveadmCommand(), args...)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Stdin = strings.NewReader(stdin)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("doveadm %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), err
}

// DoveadmCommand returns the beginning of a command line that runs doveadm for this server.
func (s *Server) DoveadmCommand() []string { return Command("/usr/bin/doveadm", "-c", s.file) }

// Folder returns the directory with the mail of all users.
func (s *Server) Folder() string { return s.folder }

// Mail returns the path of a user's Maildir.
func (s *Server) Mail(name string) string { return filepath.Join(s.folder, name, "Maildir") }

// SetMail copies a directory, with the times of its files, as the Maildir of a user who does not have
// one yet.
func (s *Server) SetMail(name, folder string) error {
	uid, gid, err := owner(s.mailUser)
	if err != nil {
		return err
	}
	if err := os.CopyFS(s.Mail(name), os.DirFS(folder)); err != nil {
		return err
	}
	home := filepath.Dir(s.Mail(name))
	return filepath.WalkDir(home, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.Type().IsRegular() {
			info, err := os.Stat(filepath.Join(folder, strings.TrimPrefix(path, s.Mail(name))))
			if err != nil {
				return err
			}
			if err := os.Chtimes(path, info.ModTime(), info.ModTime()); err != nil {
				return err
			}
		}
		return os.Chown(path, uid, gid)
	})
}

// folders prepares the directory dir for Dovecot: all system users may enter it, and the system user
// mailUser owns the directory mail.
func folders(dir, mail, mailUser string) error {
	if err := errors.Join(os.Chmod(dir, 0o755), os.MkdirAll(mail, 0o755), os.Mkdir(filepath.Join(dir, "run"), 0o755)); err != nil {
		return err
	}
	uid, gid, err := owner(mailUser)
	if err != nil {
		return err
	}
	return os.Chown(mail, uid, gid)
}

func owner(name string) (uid, gid int, err error) {
	u, err := user.Lookup(name)
	if err != nil {
		return 0, 0, fmt.Errorf("mail user: %w", err)
	}
	uid, _ = strconv.Atoi(u.Uid)
	gid, _ = strconv.Atoi(u.Gid)
	return uid, gid, nil
}

// Close stops Dovecot and removes its directory.
func (s *Server) Close() error {
	return errors.Join(s.Stop(StopTime), os.RemoveAll(s.dir))
}

// Crash kills Dovecot with all its processes, as if the machine had failed. It returns the time at which
// the last mail process ended.
func (s *Server) Crash() time.Time {
	s.Signal(syscall.SIGSTOP) // it starts no new processes
	parents := map[int]int{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			continue // it has ended
		}
		var pid, parent int
		fmt.Sscan(string(b), &pid)
		var state string
		fmt.Sscan(string(b[bytes.LastIndexByte(b, ')')+1:]), &state, &parent)
		parents[pid] = parent
	}
	for pid := range parents {
		for p := pid; p > 1; p = parents[p] {
			if p == s.PID() && pid != p {
				syscall.Kill(pid, syscall.SIGKILL)
			}
		}
	}
	ended := time.Now()
	s.Kill()
	return ended
}
