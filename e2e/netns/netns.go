//go:build unix

// Package netns creates small test networks from Linux network namespaces. Several machines are
// connected to one switch, and the test can make packets between them get lost. A separate link
// connects the test with all machines. The package needs root, and the programs of Debian's
// packages iproute2, nftables and util-linux.
//
// A network never outlives the process that created it. A child process holds each namespace, and
// ends when its standard input, a pipe from this process, is closed. The links end with their
// namespaces.
package netns

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// ErrMissing means that this machine or user cannot create namespaces.
var ErrMissing = errors.New("no network namespaces")

// A Network is a switch with machines. Its methods are not safe for concurrent use.
type Network struct {
	Machines []*Machine

	hub *namespace
}

// A Machine is one network namespace.
type Machine struct {
	// Addr is the machine's IPv4 address, for the other machines and the test. All its ports are
	// free.
	Addr string
	ns   *namespace
}

// Enter returns the beginning of a command that runs another command on the machine.
func (m *Machine) Enter() []string { return m.ns.enter() }

// New creates a network with the given number of machines, at most 200. The error is ErrMissing if
// namespaces are not available.
func New(machines int) (_ *Network, err error) {
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("%w: only root can create them", ErrMissing)
	}
	for _, tool := range []string{"ip", "nft", "unshare", "nsenter"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("%w: %s is not installed", ErrMissing, tool)
		}
	}
	n := &Network{}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	if n.hub, err = hold(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMissing, err)
	}
	if err := n.hub.run("ip", "link", "add", "switch", "type", "bridge"); err != nil {
		return nil, err
	}
	if err := n.hub.run("ip", "link", "set", "switch", "up"); err != nil {
		return nil, err
	}
	prefix, err := n.uplink()
	if err != nil {
		return nil, err
	}
	for i := range machines {
		m := &Machine{Addr: fmt.Sprint(prefix, 11+i)}
		if m.ns, err = hold(); err != nil {
			return nil, err
		}
		n.Machines = append(n.Machines, m)
		if err := n.plug(m, fmt.Sprint("m", i+1)); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// uplink connects this process's own namespace to the switch. It returns the prefix of all
// addresses in the network. They are from the range for network benchmarks (RFC 2544), which is
// never routed.
//
// This side gets a local route instead of an address: Chromium, which other tests run meanwhile,
// aborts its requests whenever an address of the host comes or goes.
func (n *Network) uplink() (prefix string, err error) {
	for range 20 { // until a name is free; the name determines the addresses
		k := rand.IntN(512)
		name := fmt.Sprint("starling", k)
		prefix = fmt.Sprintf("198.%d.%d.", 18+k/256, k%256)
		err = run("ip", "link", "add", name, "type", "veth", "peer", "name", "host", "netns", strconv.Itoa(n.hub.pid()))
		if err != nil {
			continue
		}
		_ = run("ip", "link", "set", name, "addrgenmode", "none") // no link-local address; fails without IPv6
		return prefix, errors.Join(
			run("ip", "link", "set", name, "up"),
			run("ip", "route", "add", "local", prefix+"1", "dev", name),
			run("ip", "route", "add", prefix+"0/24", "dev", name, "src", prefix+"1"),
			n.hub.run("ip", "link", "set", "host", "master", "switch", "up"))
	}
	return "", fmt.Errorf("%w: %w", ErrMissing, err)
}

// plug connects a machine to the switch.
func (n *Network) plug(m *Machine, port string) error {
	return errors.Join(
		n.hub.run("ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", strconv.Itoa(m.ns.pid())),
		n.hub.run("ip", "link", "set", port, "master", "switch", "up"),
		m.ns.run("ip", "addr", "add", m.Addr+"/24", "dev", "eth0"),
		m.ns.run("ip", "link", "set", "lo", "up"),
		m.ns.run("ip", "link", "set", "eth0", "up"))
}

// Lose makes packets between the machines get lost at random. For each direction between two
// machines, given by their indexes, the function percent returns the share of lost packets. If
// percent is nil, no more packets get lost. Packets between the test and the machines always
// arrive.
func (n *Network) Lose(percent func(from, to int) int) error {
	for to, m := range n.Machines {
		rules := "flush ruleset\n"
		if percent != nil {
			rules += "table ip faults { chain in { type filter hook input priority 0;\n"
			for from, peer := range n.Machines {
				switch p := percent(from, to); {
				case from == to || p <= 0:
				case p >= 100:
					rules += fmt.Sprintf("ip saddr %s drop\n", peer.Addr)
				default:
					rules += fmt.Sprintf("ip saddr %s numgen random mod 100 < %d drop\n", peer.Addr, p)
				}
			}
			rules += "}\n}\n"
		}
		if err := m.ns.feed(rules, "nft", "-f", "-"); err != nil {
			return err
		}
	}
	return nil
}

// Outside returns the address of the test, for the machines.
func (n *Network) Outside() string {
	addr := n.Machines[0].Addr
	return addr[:strings.LastIndexByte(addr, '.')] + ".1"
}

// Separate makes all packets get lost between some machines, given by their indexes, and an address outside
// of the machines, until the next call of Lose.
func (n *Network) Separate(addr netip.AddrPort, machines ...int) error {
	for _, i := range machines {
		rules := fmt.Sprintf(`table ip separate {
chain out { type filter hook output priority 0; ip daddr %[1]s tcp dport %[2]d drop; }
chain in { type filter hook input priority 0; ip saddr %[1]s tcp sport %[2]d drop; }
}
`, addr.Addr(), addr.Port())
		if err := n.Machines[i].ns.feed(rules, "nft", "-f", "-"); err != nil {
			return err
		}
	}
	return nil
}

// Close removes the network. Processes still running on its machines lose their connections.
func (n *Network) Close() error {
	var errs []error
	for _, m := range n.Machines {
		errs = append(errs, m.ns.close())
	}
	if n.hub != nil {
		errs = append(errs, n.hub.close())
	}
	return errors.Join(errs...)
}

// A namespace exists as long as its holder. This is a process that ends when its standard input is
// closed.
type namespace struct {
	holder *exec.Cmd
	stdin  io.Closer
}

func hold() (*namespace, error) {
	cmd := exec.Command("unshare", "--net", "sh", "-c", "echo; exec cat")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	ns := &namespace{cmd, stdin}
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil { // the empty line tells that the namespace exists
		ns.close()
		return nil, fmt.Errorf("unshare: %s", strings.TrimSpace(stderr.String()))
	}
	return ns, nil
}

func (ns *namespace) close() error {
	ns.stdin.Close()
	return ns.holder.Wait()
}

func (ns *namespace) pid() int { return ns.holder.Process.Pid }

func (ns *namespace) enter() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", ns.pid()), "--"}
}

func (ns *namespace) run(command ...string) error { return ns.feed("", command...) }

func (ns *namespace) feed(stdin string, command ...string) error {
	return feed(stdin, append(ns.enter(), command...)...)
}

func run(command ...string) error { return feed("", command...) }

// feed runs a command with this standard input. The error contains the command's output.
func feed(stdin string, command ...string) error {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// Forget makes the network drop all further packets of the machines' present TCP connections to an
// address outside of the machines, as a firewall does that has lost its state. New connections
// work.
func (n *Network) Forget(addr netip.AddrPort) error {
	for _, m := range n.Machines {
		rules := fmt.Sprintf(`table ip forget {
set fresh { type inet_service; flags dynamic; size 65535; }
chain out { type filter hook output priority 0;
ip daddr %[1]s tcp dport %[2]d tcp flags & (syn | ack) == syn add @fresh { tcp sport }
ip daddr %[1]s tcp dport %[2]d tcp sport != @fresh drop
}
chain in { type filter hook input priority 0;
ip saddr %[1]s tcp sport %[2]d tcp dport != @fresh drop
}
}
`, addr.Addr(), addr.Port())
		if err := m.ns.feed(rules, "nft", "-f", "-"); err != nil {
			return err
		}
	}
	return nil
}
