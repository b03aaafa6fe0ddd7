//go:build linux

package install

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/netns"
)

// A site has the machines on which a test follows a page of the manual. Each has its own network,
// processes and host name, and its own changes of /etc, /usr/local and /var. Only /srv is shared.
type site struct {
	outside  string // the test's address, as the machines reach it
	machines []*siteMachine
	dir      string // has the certificate for all names of the examples, as tls.crt and tls.key
	// examples has pairs of a text on the page and its replacement: addresses, and passwords that
	// a reader would type.
	examples []string
}

type siteMachine struct {
	addr string
	pid  int // of the process that holds the namespaces
}

// bootScript prepares a machine. It ends, with all processes of the machine, when its input ends.
const bootScript = `set -e
hostname "$NAME"
mount -t tmpfs tmpfs /run
for dir in /etc /usr/local /var; do
	mkdir -p /run/upper$dir /run/work$dir
	mount -t overlay overlay -o lowerdir=$dir,upperdir=/run/upper$dir,workdir=/run/work$dir $dir
done
mount --bind "$SITE/srv" /srv
rm -rf /etc/imapd /var/lib/imapd # in the overlays only: the host may have its own installation
rm -f /etc/hosts
printf '%s\n' "127.0.0.1 localhost $NAME" "$FIRST imap.example.org mail.example.org" \
	"$OUTSIDE dovecot.example.org db.example.org" > /etc/hosts
cat "$SITE/tls.crt" >> /etc/ssl/certs/ca-certificates.crt
install -D -m 644 "$SITE/tls.crt" /etc/ssl/mail.pem
install -D -m 600 "$SITE/tls.key" /etc/ssl/private/mail.key
echo booted
cat
`

// shellFunctions stand for the programs that need a real machine. They do what the package and its
// systemd unit do, which TestPackages tests.
const shellFunctions = `set -euo pipefail
apt() {
	install "$BINARY" /usr/local/bin/imapd
	install -D -m 644 "$SOURCE/packaging/debian/imapd.service" /usr/local/lib/systemd/system/imapd.service
	getent group postfix || groupadd --system postfix
	useradd --system --uid 64993 --user-group imapd
	install -d -o imapd -g imapd -m 700 /var/lib/imapd
	install -D -g imapd -m 640 "$SOURCE/cmd/imapd/installed.toml" /etc/imapd/config.toml
}
systemctl() {
	[ "$1" = restart ] || return 0
	export IMAPD_CERTIFICATES=/run/imapd-certificates
	imapd copy-certificates
	setpriv --reuid=imapd --regid=imapd --clear-groups --inh-caps=+net_bind_service \
		--ambient-caps=+net_bind_service imapd serve </dev/null >>"$SITE/log" 2>&1 &
	echo $! >/run/imapd.pid
}
ssh() {
	shift
	nsenter --mount="/proc/$FIRST_PID/ns/mnt" "$@"
}
docker() { :; }
`

func newSite(t *testing.T, machines int) *site {
	t.Helper()
	e2e.Need(t, "unshare", "nsenter", "setpriv", "openssl", "curl")
	network, err := netns.New(machines)
	if errors.Is(err, netns.ErrMissing) {
		t.Skip(err)
	}
	e2e.Must(t, err)
	t.Cleanup(func() { network.Close() })
	s := &site{outside: network.Outside(), dir: e2e.PublicFolder(t)}
	e2e.Must(t, os.Mkdir(filepath.Join(s.dir, "srv"), 0o755))
	e2e.Run(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365",
		"-subj", "/CN=example.org", "-addext", "subjectAltName=DNS:*.example.org",
		"-out", filepath.Join(s.dir, "tls.crt"), "-keyout", filepath.Join(s.dir, "tls.key"))
	for i, m := range network.Machines {
		s.boot(t, m, fmt.Sprint("n", i+1), network.Machines[0].Addr)
		s.examples = append(s.examples, fmt.Sprint("192.0.2.", 11+i), m.Addr)
	}
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := os.ReadFile(filepath.Join(s.dir, "log"))
			t.Logf("log of the nodes:\n%s", log)
		}
	})
	return s
}

func (s *site) boot(t *testing.T, m *netns.Machine, name, first string) {
	t.Helper()
	command := append(m.Enter(), "unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "sh", "-c", bootScript)
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = []string{sitePath, "SITE=" + s.dir, "NAME=" + name, "FIRST=" + first, "OUTSIDE=" + s.outside}
	power, err := cmd.StdinPipe()
	e2e.Must(t, err)
	console, err := cmd.StdoutPipe()
	e2e.Must(t, err)
	cmd.Stderr = cmd.Stdout
	e2e.Must(t, cmd.Start())
	t.Cleanup(func() {
		power.Close()
		cmd.Wait()
	})
	line, _ := bufio.NewReader(console).ReadString('\n')
	if line != "booted\n" {
		t.Fatalf("%s does not boot: %s", name, line)
	}
	s.machines = append(s.machines, &siteMachine{addr: m.Addr, pid: cmd.Process.Pid})
}

const sitePath = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// shell runs a script on a machine, as root in the directory /run.
func (s *site) shell(t *testing.T, m *siteMachine, script string) (string, error) {
	t.Helper()
	source, err := filepath.Abs("..")
	e2e.Must(t, err)
	script = shellFunctions + "cd /run\n" + strings.NewReplacer(s.examples...).Replace(script)
	cmd := exec.CommandContext(t.Context(), "nsenter", "--target", fmt.Sprint(m.pid), "--net", "--mount", "--uts",
		fmt.Sprintf("--pid=/proc/%d/ns/pid_for_children", m.pid), "bash", "-c", script)
	cmd.Env = []string{sitePath, "SITE=" + s.dir, "BINARY=" + e2e.Binary, "SOURCE=" + source, fmt.Sprint("FIRST_PID=", s.machines[0].pid)}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// publish lets the machines reach a server on the test's loopback address, and returns the port.
// With withTLS they connect by TLS, and see the site's certificate.
func (s *site) publish(t *testing.T, server string, withTLS bool) string {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(s.outside, "0"))
	e2e.Must(t, err)
	if withTLS {
		cert, err := tls.LoadX509KeyPair(filepath.Join(s.dir, "tls.crt"), filepath.Join(s.dir, "tls.key"))
		e2e.Must(t, err)
		listener = tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{cert}})
	}
	var work sync.WaitGroup
	work.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			work.Go(func() { forwardUntilEnd(t.Context(), client, server) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		work.Wait()
	})
	return e2e.Port(listener.Addr().String())
}

// forwardUntilEnd connects a client with a server, until one of them hangs up or ctx ends.
func forwardUntilEnd(ctx context.Context, client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	var sending sync.WaitGroup
	sending.Go(func() {
		io.Copy(server, client)
		server.Close()
	})
	io.Copy(client, server)
	client.Close()
	sending.Wait()
}
