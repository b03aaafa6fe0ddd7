package setup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
)

// This file connects the nodes to the other machines of a site: the MTA, the load balancer, and
// the backend's LMTP service.

const (
	// usualLMTPPort is the default at the backend and at the nodes.
	usualLMTPPort = 24
	// otherLMTPPort is the nodes' default if one of them shares its machine with the backend.
	otherLMTPPort = 2424
	// adminPort is the port of /readyz.
	adminPort = "8993"

	// lmtpTimeout limits the test of the backend's LMTP port, which a firewall may leave unanswered.
	lmtpTimeout = 5 * time.Second
	// maxGreeting limits the greeting of that port, in bytes.
	maxGreeting = 4 << 10
)

// planTier checks --mta and --balancer. It must follow planCluster.
func (p *proxySetup) planTier(ctx context.Context) (err error) {
	p.MTAs, err = parseMachines("--mta", p.MTA)
	if err != nil {
		return err
	}
	p.Balancers, err = parseMachines("--balancer", p.Balancer)
	if err != nil {
		return err
	}
	if len(p.MTAs) > 0 {
		p.BackendLMTPPort = cmp.Or(p.BackendLMTPPort, usualLMTPPort)
		return p.chooseLMTPListener(ctx)
	}
	if p.BackendLMTPPort != 0 || p.ListenLMTP != "" {
		return errors.New("--upstream-lmtp and --listen-lmtp need --mta with the addresses of the machines that deliver mail")
	}
	return nil
}

// parseMachines converts the IP addresses and networks of a flag.
func parseMachines(flag string, values []string) ([]netip.Prefix, error) {
	var networks []netip.Prefix
	for _, value := range values {
		value = strings.TrimSpace(value)
		network, err := netip.ParsePrefix(value)
		if ip, ipErr := netip.ParseAddr(value); ipErr == nil {
			ip = ip.Unmap()
			network, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %q is not an IP address, or a network such as 192.0.2.0/28; separate several by commas", flag, value)
		}
		network = network.Masked()
		if network.Addr().IsUnspecified() {
			return nil, fmt.Errorf("%s: the nodes trust these machines without a password, so list their own addresses instead of %s", flag, value)
		}
		networks = append(networks, network)
	}
	return networks, nil
}

// chooseLMTPListener keeps the nodes' LMTP port apart from the backend's. All nodes choose the same
// port, so that the lines for the MTA fit each of them.
func (p *proxySetup) chooseLMTPListener(ctx context.Context) error {
	if strings.HasPrefix(p.ListenLMTP, "unix:") {
		return errors.New("--listen-lmtp needs host:port, because the machines of --mta connect by TCP")
	}
	backend := resolve(ctx, p.Upstream.Host())
	if p.Source == "" && len(backend) > 0 { // with --no-check
		p.Source = sourceAddress(backend[0])
	}
	backendPort := strconv.Itoa(int(p.BackendLMTPPort))
	isHere := slices.ContainsFunc(backend, func(ip netip.Addr) bool { return isLocalAddress(ip.String()) })
	if p.ListenLMTP != "" {
		bound := hostport.Host(p.ListenLMTP)
		if isHere && hostport.Port(p.ListenLMTP) == backendPort && covers(bound, backend) {
			return fmt.Errorf("the backend's LMTP port %s is on this machine: choose another port with --listen-lmtp", backendPort)
		}
		return nil
	}
	port := usualLMTPPort
	if p.BackendLMTPPort == usualLMTPPort && (isHere || p.isNode(ctx, backend)) {
		port = otherLMTPPort
	}
	p.ListenLMTP = ":" + strconv.Itoa(port)
	return nil
}

// covers reports whether a listener that is bound to this host gets the connections to one of the addresses.
func covers(bound string, addresses []netip.Addr) bool {
	ip, err := netip.ParseAddr(bound)
	return err != nil || ip.IsUnspecified() || slices.Contains(addresses, ip)
}

// isNode reports whether --join has one of these addresses.
func (p *proxySetup) isNode(ctx context.Context, addresses []netip.Addr) bool {
	for _, node := range p.Join {
		for _, ip := range resolve(ctx, hostport.Host(node)) {
			if slices.Contains(addresses, ip) {
				return true
			}
		}
	}
	return false
}

// resolve returns no addresses for an unknown name, which checkServer reports.
func resolve(ctx context.Context, host string) []netip.Addr {
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, ip := range addresses {
		addresses[i] = ip.Unmap()
	}
	return addresses
}

// sourceAddress returns the address of this machine on its route to another one, or "". Connecting
// a UDP socket sends nothing.
func sourceAddress(to netip.Addr) string {
	const discardPort = 9
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discardPort)))
	if err != nil {
		return ""
	}
	defer c.Close()
	return hostport.Host(c.LocalAddr().String())
}

// checkBackendLMTP sets LMTPAnswers. A failure is only a warning: the next steps have the remedy.
func (p *proxySetup) checkBackendLMTP(ctx context.Context) error {
	if len(p.MTAs) == 0 || p.NoCheck {
		return nil
	}
	address := net.JoinHostPort(p.backendIP, strconv.Itoa(int(p.BackendLMTPPort)))
	greeting, err := readLMTPGreeting(ctx, address)
	if err != nil {
		p.warnf("the backend's LMTP port %s does not answer yet; see the next steps (%s)", address, display.Printable(err.Error()))
		return nil
	}
	p.LMTPAnswers = true
	return p.reportf("%s answers: %s", address, display.Printable(greeting))
}

func readLMTPGreeting(ctx context.Context, address string) (string, error) {
	const serviceReady = 220
	deadline := time.Now().Add(lmtpTimeout)
	dialer := net.Dialer{Deadline: deadline}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if err := c.SetDeadline(deadline); err != nil {
		return "", err
	}
	replies := textproto.NewReader(bufio.NewReader(io.LimitReader(c, maxGreeting)))
	_, greeting, err := replies.ReadResponse(serviceReady)
	if err != nil {
		return "", err
	}
	_, _ = io.WriteString(c, "QUIT\r\n") // the result is known
	return greeting, nil
}

// warnOfSharedPorts warns of a load balancer on this machine whose ports the node would take.
func (p *proxySetup) warnOfSharedPorts() {
	isHere := func(n netip.Prefix) bool { return n.IsSingleIP() && isLocalAddress(n.Addr().String()) }
	takesPort := hostport.Port(p.ListenIMAP) == "143" || hostport.Port(p.ListenIMAPS) == "993"
	if takesPort && slices.ContainsFunc(p.Balancers, isHere) {
		p.warnf("the load balancer is on this machine, and needs the ports 143 and 993: " +
			"move the nodes with --listen-imap and --listen-imaps")
	}
}

// ListenAdmin returns the address of /readyz, or "" without a load balancer.
func (p *proxySetup) ListenAdmin() string {
	if len(p.Balancers) == 0 {
		return ""
	}
	return ":" + adminPort
}

// AdminTrusted returns the machines that may ask for /readyz.
func (p *proxySetup) AdminTrusted() []netip.Prefix {
	return slices.Concat(config.Default().Admin.Trusted, p.Balancers)
}

// OneDomain reports whether the nodes serve only the users of Domain. Dovecot may then ignore the
// domain of a name, without giving alice@other.example the mail of alice.
func (p *proxySetup) OneDomain() bool { return len(p.MTAs) > 0 && p.Domain != "" }

// LMTPDestinations returns the nodes as Postfix's next hops.
func (p *proxySetup) LMTPDestinations() string {
	var hops []string
	for _, host := range p.nodesFor(p.MTAs, p.ListenLMTP) {
		if strings.Contains(host, ":") {
			host = "[ipv6:" + host + "]"
		}
		hops = append(hops, host+":"+hostport.Port(p.ListenLMTP))
	}
	return strings.Join(hops, ", ")
}

// LMTPDestinationsHaveNames reports whether Postfix must resolve a next hop. By default it asks only
// DNS, without search domains, and bounces the mail if the name is not there.
func (p *proxySetup) LMTPDestinationsHaveNames() bool {
	isName := func(host string) bool { return !isIPAddress(host) }
	return slices.ContainsFunc(p.nodesFor(p.MTAs, p.ListenLMTP), isName)
}

// BalancedServers returns HAProxy's lines for one listener of all nodes.
func (p *proxySetup) BalancedServers(listener string) []string {
	var lines []string
	for i, host := range p.nodesFor(p.Balancers, listener) {
		address := net.JoinHostPort(host, hostport.Port(listener))
		lines = append(lines, fmt.Sprintf("server n%d %s port %s", i+1, address, adminPort))
	}
	return lines
}

// nodesFor returns the hosts at which some machines reach a listener of the nodes.
func (p *proxySetup) nodesFor(machines []netip.Prefix, listener string) []string {
	// A program that connects from a loopback address reaches only the node on its own machine.
	isRemote := slices.ContainsFunc(machines, func(n netip.Prefix) bool { return !n.Addr().IsLoopback() })
	var hosts []string
	for _, node := range p.Join {
		host := hostport.Host(node)
		if (isRemote || net.ParseIP(host).IsLoopback()) && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	if len(hosts) > 0 {
		return hosts
	}
	if bound := hostport.Host(listener); bound != "" && !net.ParseIP(bound).IsUnspecified() {
		return []string{bound}
	}
	return []string{cmp.Or(sourceAddress(machines[0].Addr()), p.Source, p.Host)}
}
