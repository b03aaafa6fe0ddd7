// Package slapd starts Debian's slapd on free loopback ports, with an empty directory of its own.
// It does not affect any other slapd on the machine.
package slapd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/starling-mail/starling/e2e/testhost"
)

// ErrMissing is returned if slapd is not installed.
var ErrMissing = errors.New("slapd is not installed (Debian: apt-get install slapd)")

// The entries that every directory has.
const (
	Suffix        = "dc=example,dc=org"
	People        = "ou=people," + Suffix // for users
	Admin         = "cn=admin," + Suffix
	AdminPassword = "slapd-admin"
)

const stopTime = 2 * time.Minute

// configuration is a slapd.conf. Only the owner of a password and the administrator can read it.
const configuration = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
pidfile %[1]s/slapd.pid
argsfile %[1]s/slapd.args
TLSCertificateFile %[2]s
TLSCertificateKeyFile %[3]s
database mdb
suffix "` + Suffix + `"
rootdn "` + Admin + `"
rootpw ` + AdminPassword + `
directory %[1]s/data
dbnosync
access to attrs=userPassword by anonymous auth by * none
access to * by * read
overlay ppolicy
ppolicy_use_lockout
`

// A Server is an LDAP server with a directory of its own. It keeps its ports and entries when it
// starts again. Only one goroutine may use it.
type Server struct {
	*testhost.Process // nil before the first Start

	Addr     string // host:port for ldap://, with StartTLS
	AddrTLS  string // host:port for ldaps://
	CertFile string // self-signed, PEM

	dir     string
	program string
}

// New prepares a server in dir, which must be its own directory.
func New(dir string) (*Server, error) {
	program, err := exec.LookPath("slapd")
	if err != nil {
		program = "/usr/sbin/slapd" // the PATH of users may lack this directory
		if !exists(program) {
			return nil, ErrMissing
		}
	}
	s := &Server{dir: dir, program: program}
	for _, addr := range []*string{&s.Addr, &s.AddrTLS} {
		if *addr, err = testhost.FreeAddr(); err != nil {
			return nil, err
		}
	}
	cert, key, err := testhost.SelfSigned(dir)
	if err != nil {
		return nil, err
	}
	s.CertFile = cert
	if err := os.Mkdir(filepath.Join(dir, "data"), 0o700); err != nil {
		return nil, err
	}
	return s, os.WriteFile(s.config(), fmt.Appendf(nil, configuration, dir, cert, key), 0o600)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (s *Server) config() string { return filepath.Join(s.dir, "slapd.conf") }

// Start starts the server and returns when it listens. At the first start it creates the entries
// Suffix and People.
func (s *Server) Start(ctx context.Context) (err error) {
	first := s.Process == nil
	s.Process, err = testhost.Start(ctx, []testhost.Endpoint{{Network: "tcp", Addr: s.Addr}, {Network: "tcp", Addr: s.AddrTLS}},
		s.program, "-d", "none", "-f", s.config(), "-h", "ldap://"+s.Addr+" ldaps://"+s.AddrTLS)
	if err != nil || !first {
		return err
	}
	return errors.Join(
		s.Add(Suffix, map[string][]string{"objectClass": {"dcObject", "organization"}, "dc": {"example"}, "o": {"Example"}}),
		s.Add(People, map[string][]string{"objectClass": {"organizationalUnit"}, "ou": {"people"}}),
	)
}

// Close stops the server. Its exit code is ignored: a signal sometimes ends slapd after its shutdown.
func (s *Server) Close() error {
	if s.Process == nil {
		return nil
	}
	if err := s.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	_, err := s.Wait(stopTime)
	return err
}

// AddUser adds the entry uid=UID below People, with a mail address and a password.
func (s *Server) AddUser(uid, mail, password string) error {
	return s.Add("uid="+ldap.EscapeDN(uid)+","+People, map[string][]string{
		"objectClass":  {"inetOrgPerson"},
		"uid":          {uid},
		"cn":           {uid},
		"sn":           {uid},
		"mail":         {mail},
		"userPassword": {password},
	})
}

// Add adds an entry.
func (s *Server) Add(dn string, attributes map[string][]string) error {
	return s.do(func(c *ldap.Conn) error {
		r := ldap.NewAddRequest(dn, nil)
		for name, values := range attributes {
			r.Attribute(name, values)
		}
		return c.Add(r)
	})
}

// Remove removes an entry.
func (s *Server) Remove(dn string) error {
	return s.do(func(c *ldap.Conn) error { return c.Del(ldap.NewDelRequest(dn, nil)) })
}

// Set replaces an attribute of an entry.
func (s *Server) Set(dn, attribute, value string) error {
	return s.do(func(c *ldap.Conn) error {
		r := ldap.NewModifyRequest(dn, nil)
		r.Replace(attribute, []string{value})
		return c.Modify(r)
	})
}

// do calls f with a connection of the administrator.
func (s *Server) do(f func(*ldap.Conn) error) error {
	c, err := ldap.DialURL("ldap://"+s.Addr, ldap.DialWithDialer(&net.Dialer{Timeout: stopTime}))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Bind(Admin, AdminPassword); err != nil {
		return err
	}
	return f(c)
}
