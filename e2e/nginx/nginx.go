// Package nginx starts Debian's nginx as a mail proxy for one IMAP server, on free loopback ports.
//
// nginx asks an HTTP server for the backend of each user (auth_http). This package runs that
// server.
package nginx

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"text/template"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

const (
	binary = "/usr/sbin/nginx"
	module = "/usr/lib/nginx/modules/ngx_mail_module.so"
	// The mail module cannot use TLS to a backend, so it connects through the stream module.
	streamModule = "/usr/lib/nginx/modules/ngx_stream_module.so"
)

// ErrMissing means that nginx or one of its modules is not installed.
var ErrMissing = errors.New("nginx is not installed (Debian packages nginx, libnginx-mod-mail, libnginx-mod-stream)")

// conf is the configuration of nginx, without short timeouts. It has two workers, as is usual on a
// machine with two cores.
var conf = template.Must(template.New("nginx.conf").Parse(`
load_module {{.Module}};
load_module {{.StreamModule}};
daemon off;
worker_processes 2;
worker_rlimit_nofile {{.Files}};
pid {{.Dir}}/nginx.pid;
error_log stderr warn;
events {
  worker_connections {{.Connections}};
}
mail {
{{- if .LogLogins}}
  error_log stderr info;
{{- end}}
  auth_http http://{{.Auth}}/;
  imap_capabilities IMAP4rev1 IDLE ENABLE LITERAL+ UIDPLUS MOVE CONDSTORE QRESYNC ESEARCH;
  proxy on;
{{- if .Buffer}}
  proxy_buffer {{.Buffer}};
{{- end}}
  timeout 1h;
  proxy_timeout 24h;
  ssl_certificate {{.Cert}};
  ssl_certificate_key {{.Key}};
  ssl_protocols TLSv1.2 TLSv1.3;
  server {
    listen {{.IMAP}};
    protocol imap;
  }
  server {
    listen {{.IMAPS}} ssl;
    protocol imap;
  }
}
{{- if .UpstreamCA}}
stream {
  upstream backend {
    server {{.Upstream}};
  }
  server {
    listen {{.Target}};
    proxy_pass backend;
    proxy_timeout 24h;
    proxy_ssl on;
    proxy_ssl_protocols TLSv1.2 TLSv1.3;
    proxy_ssl_verify on;
    proxy_ssl_name localhost;
    proxy_ssl_trusted_certificate {{.UpstreamCA}};
  }
}
{{- end}}
`))

// A Server is a running nginx.
type Server struct {
	*testhost.Process
	IMAP  string // host:port, plain
	IMAPS string // host:port, TLS
	Auth  string // URL of the server that nginx asks about logins
	dir   string
	auth  *http.Server
}

// Version returns the version of the installed nginx, such as "1.22.1".
func Version() (string, error) {
	out, err := exec.Command(binary, "-v").CombinedOutput()
	if errors.Is(err, os.ErrNotExist) {
		return "", ErrMissing
	}
	_, version, _ := strings.Cut(strings.TrimSpace(string(out)), "nginx/")
	return version, err
}

// Config selects the features of a Server.
type Config struct {
	Upstream string // IPv4 address and port of the IMAP server
	Clients  int    // largest number of simultaneous clients
	// UpstreamCA is the file that verifies the certificate of Upstream, for localhost. "": it has no TLS.
	UpstreamCA string
	// Buffer is the size of proxy_buffer, such as "128k", for each client and direction; "": the
	// default, one page. With one page and without TLS, large responses wait for acknowledgements
	// that the client's system delays (Nagle's algorithm).
	Buffer string
	// Auth, if set, answers nginx's questions about logins, instead of Upstream.
	Auth http.Handler
	// LogLogins raises the log level of the mail module to info, the first that has logins.
	LogLogins bool
}

// Start starts nginx and returns when it accepts connections. The caller must Close it.
func Start(ctx context.Context, c Config) (*Server, error) {
	for _, file := range []string{binary, module, streamModule} {
		if _, err := os.Stat(file); err != nil {
			return nil, ErrMissing
		}
	}
	dir, err := os.MkdirTemp("", "nginx")
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir}
	if err := s.start(ctx, c); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Server) start(ctx context.Context, c Config) (err error) {
	if s.IMAP, err = testhost.FreeAddr(); err != nil {
		return err
	}
	if s.IMAPS, err = testhost.FreeAddr(); err != nil {
		return err
	}
	cert, key, err := testhost.SelfSigned(s.dir)
	if err != nil {
		return err
	}
	target := c.Upstream
	if c.UpstreamCA != "" {
		if target, err = testhost.FreeAddr(); err != nil {
			return err
		}
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	if c.Auth == nil {
		c.Auth = sendTo(target)
	}
	s.Auth = "http://" + ln.Addr().String() + "/"
	s.auth = &http.Server{Handler: c.Auth, ReadHeaderTimeout: time.Minute}
	go s.auth.Serve(ln) // ends with Close
	file := filepath.Join(s.dir, "nginx.conf")
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	// Each client needs two connections in each module, and one worker may have to serve all clients.
	connections := 2 * c.Clients
	if c.UpstreamCA != "" {
		connections *= 2
	}
	err = conf.Execute(f, map[string]any{
		"Module": module, "Dir": s.dir, "Auth": ln.Addr(), "IMAP": s.IMAP, "IMAPS": s.IMAPS, "Cert": cert, "Key": key,
		"StreamModule": streamModule, "Target": target, "Upstream": c.Upstream, "UpstreamCA": c.UpstreamCA,
		"Connections": connections + 100, "Files": connections + 200, "Buffer": c.Buffer, "LogLogins": c.LogLogins,
	})
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	s.Process, err = testhost.Start(ctx, []testhost.Endpoint{{Network: "tcp", Addr: s.IMAP}, {Network: "tcp", Addr: s.IMAPS}},
		binary, "-p", s.dir, "-e", "stderr", "-c", file)
	return err
}

// sendTo tells nginx to log in every user at the server upstream, with the password that the client
// has sent.
func sendTo(upstream string) http.Handler {
	host, port, _ := net.SplitHostPort(upstream)
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		h := w.Header()
		h["Auth-Status"], h["Auth-Server"], h["Auth-Port"] = []string{"OK"}, []string{host}, []string{port}
	})
}

// Close stops nginx and removes its directory.
func (s *Server) Close() error {
	var errs []error
	if s.Process != nil {
		errs = append(errs, s.Stop(2*time.Minute))
	}
	if s.auth != nil {
		errs = append(errs, s.auth.Close())
	}
	return errors.Join(append(errs, os.RemoveAll(s.dir))...)
}
