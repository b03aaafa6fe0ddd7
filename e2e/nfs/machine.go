//go:build linux

package nfs

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/netns"
	"github.com/starling-mail/starling/e2e/testhost"
)

// shellPort is where init.sh offers a shell. Only the test's own network leads there.
const shellPort = "99"

// commandTimeout is longer than the grace period of an NFS server.
const commandTimeout = 3 * time.Minute

// A Machine is a User-Mode Linux process. It has its own kernel, and so its own NFS cache.
type Machine struct {
	Name string
	Host string // IPv4 address

	dir     string // of the Site
	enter   []string
	options []string // for the kernel
	process *testhost.Process
}

// newMachine gives the address and the link of a network namespace to a Machine.
func newMachine(dir, name string, ns *netns.Machine, options ...string) (*Machine, error) {
	const script = `ip addr flush dev eth0
ip link add bridge0 type bridge
ip tuntap add tap0 mode tap
ip link set eth0 master bridge0
ip link set tap0 master bridge0 up
ip link set bridge0 up`
	command := append(ns.Enter(), "sh", "-ec", script)
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("the link of %s: %w: %s", name, err, out)
	}
	return &Machine{Name: name, Host: ns.Addr, dir: dir, enter: ns.Enter(), options: options}, nil
}

func (m *Machine) boot(ctx context.Context) (err error) {
	ip := net.ParseIP(m.Host).To4()
	command := slices.Concat(m.enter, []string{
		"env", "TMPDIR=" + m.dir, "HOME=" + m.dir,
		tools + "/usr/bin/linux.uml", "mem=512M", "uml_dir=" + m.dir,
		"root=/dev/root", "rootfstype=hostfs", "rootflags=" + m.dir + "/root", "ro", "init=/init",
		"con=null", "con0=null,fd:1",
		fmt.Sprintf("vec0:transport=tap,ifname=tap0,mac=02:00:00:00:00:%02x", ip[3]),
		"name=" + m.Name, "address=" + m.Host, "tools=" + tools, "shared=" + m.dir + "/shared",
	}, m.options)
	shell := testhost.Endpoint{Network: "tcp", Addr: net.JoinHostPort(m.Host, shellPort)}
	m.process, err = testhost.Start(ctx, []testhost.Endpoint{shell}, command[0], command[1:]...)
	return err
}

// PowerOff ends the machine at once.
func (m *Machine) PowerOff() {
	if m.process == nil {
		return
	}
	_ = syscall.Kill(-m.process.PID(), syscall.SIGKILL) // the machine's processes are in the group of its kernel
	m.process.Kill()
	m.process = nil
}

// Run runs a shell command, and returns its output.
func (m *Machine) Run(command string) (string, error) {
	nc, err := net.Dial("tcp", net.JoinHostPort(m.Host, shellPort))
	if err != nil {
		return "", err
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(commandTimeout))
	// The output goes through a file, or a daemon that the command starts would keep the connection open.
	fmt.Fprintf(nc, "(set -e; %s) </dev/null >/tmp/out.$$ 2>&1 && echo ok; /busybox cat /tmp/out.$$; exit\n", command)
	answer, err := io.ReadAll(nc)
	out, succeeded := strings.CutPrefix(string(answer), "ok\n")
	if err != nil || !succeeded {
		return "", fmt.Errorf("%s on %s has failed: %s (%v)", command, m.Name, out, err)
	}
	return strings.TrimSpace(out), nil
}

// DovecotLog returns the log of the machine's Dovecot.
func (m *Machine) DovecotLog() (string, error) {
	text, err := os.ReadFile(filepath.Join(m.dir, "shared", m.Name+".log"))
	return string(text), err
}

// CutOff drops all traffic between the machine and another one, until restore is called.
func (m *Machine) CutOff(other *Machine) (restore func() error, err error) {
	_, err = m.Run("/busybox ip route add blackhole " + other.Host)
	restore = func() error {
		_, err := m.Run("/busybox ip route del " + other.Host)
		return err
	}
	return restore, err
}
