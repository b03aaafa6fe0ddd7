// Package mariadb starts Debian's MariaDB server on a free loopback port, with databases of its own.
// It does not affect any other server on the machine.
package mariadb

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// ErrMissing is returned if MariaDB is not installed.
var ErrMissing = errors.New("mariadbd is not installed (Debian: apt-get install mariadb-server)")

const stopTime = 2 * time.Minute

// A Server is a MariaDB server with a directory of its own.
type Server struct {
	*testhost.Process

	Addr     string // host:port, also with TLS
	Socket   string
	CertFile string // self-signed, PEM
}

// Start creates and starts a server in dir, which must be its own directory. It returns when the server
// listens.
func Start(ctx context.Context, dir string) (*Server, error) {
	program, err := exec.LookPath("mariadbd")
	if err != nil {
		program = "/usr/sbin/mariadbd" // the PATH of users may lack this directory
	}
	if _, err := os.Stat(program); err != nil {
		return nil, ErrMissing
	}
	me, err := user.Current()
	if err != nil {
		return nil, err
	}
	data := filepath.Join(dir, "data")
	install := exec.CommandContext(ctx, "mariadb-install-db", "--no-defaults", "--datadir="+data, "--user="+me.Username,
		"--auth-root-authentication-method=normal", "--skip-test-db")
	if out, err := install.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("mariadb-install-db: %w: %s", err, out)
	}
	cert, key, err := testhost.SelfSigned(dir)
	if err != nil {
		return nil, err
	}
	addr, err := testhost.FreeAddr()
	if err != nil {
		return nil, err
	}
	s := &Server{Addr: addr, Socket: filepath.Join(dir, "socket"), CertFile: cert}
	host, port, _ := strings.Cut(addr, ":")
	s.Process, err = testhost.Start(ctx, []testhost.Endpoint{{Network: "tcp", Addr: addr}}, program, "--no-defaults", "--datadir="+data,
		"--user="+me.Username, "--bind-address="+host, "--port="+port, "--socket="+s.Socket, "--pid-file="+filepath.Join(dir, "pid"),
		"--ssl-cert="+cert, "--ssl-key="+key, "--innodb-flush-log-at-trx-commit=0", "--innodb-buffer-pool-size=16M")
	return s, err
}

// Close stops the server.
func (s *Server) Close() error { return s.Stop(stopTime) }

// Exec runs SQL statements as the administrator.
func (s *Server) Exec(ctx context.Context, statements string) error {
	c := exec.CommandContext(ctx, "mariadb", "--no-defaults", "--user=root", "--socket="+s.Socket, "--default-character-set=utf8mb4")
	c.Stdin = strings.NewReader(statements)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// URL returns the address of a database for a user with a password.
func (s *Server) URL(database, user, password string) string {
	return (&url.URL{Scheme: "mysql", User: url.UserPassword(user, password), Host: s.Addr, Path: "/" + database}).String()
}
