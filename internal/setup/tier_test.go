package setup

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// lmtpBackend returns the port of a server that only greets.
func lmtpBackend(t *testing.T, greeting string) uint16 {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			io.WriteString(c, greeting)
			c.Close()
		}
	}()
	return netip.MustParseAddrPort(l.Addr().String()).Port()
}

// newTierSite has a Dovecot with LMTP, and an MTA on this machine.
func newTierSite(t *testing.T, greeting string) *trialSite {
	site := newTrialSite(t, "Dovecot", "")
	site.Proxy.MTA = []string{"127.0.0.25"}
	site.Proxy.BackendLMTPPort = lmtpBackend(t, greeting)
	site.Proxy.ListenLMTP = "127.0.0.3:0"
	return site
}

func wantTexts(t *testing.T, output string, present bool, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(output, text) != present {
			t.Errorf("want %q in the output: %v\n%s", text, present, output)
		}
	}
}

func TestSetupWithoutTier(t *testing.T) {
	site := newTrialSite(t, "Dovecot", "")
	site.Domain = "example.org"
	site.Console = true
	c, output := site.setUp(t)
	u := c.Upstreams[0]
	if u.LMTP != "" || u.Users[0] != "*" || len(c.Listen) != 2 || c.Listen[0].ProxyFrom != nil || c.Admin.Listen != "" {
		t.Errorf("got %+v, %+v and %+v", u, c.Listen, c.Admin)
	}
	wantTexts(t, output, true, "New mail keeps the backend's delay", "--mta", "that of this node only")
	wantTexts(t, output, false, "postfix", "haproxy", "auth_username_format", "keep_separator", "UTF8")
}

func TestSetupOfTier(t *testing.T) {
	site := newTierSite(t, "220 ready\r\n")
	site.Domain = "example.org"
	site.Proxy.MTA = []string{"127.0.0.25", " ::ffff:127.0.0.26", "127.0.1.9/24"}
	site.Proxy.Balancer = []string{"127.0.0.10"}
	site.Proxy.Join = []string{"127.0.0.11", "127.0.0.12:7946"}
	site.Proxy.NodeAddress = "127.0.0.11"
	site.Proxy.NodeName = "n1"
	site.Proxy.NewCluster = true
	c, output := site.setUp(t)

	u := c.Upstreams[0]
	for _, setting := range []struct {
		got  any
		want string
	}{
		{u.LMTP, fmt.Sprint(":", site.Proxy.BackendLMTPPort)},
		{u.Users, "[*@example.org]"},
		{u.StripDomain, "false"},
		{c.Auth.DefaultDomain, "example.org"},
		{c.LMTP.Trusted, "[127.0.0.25/32 127.0.0.26/32 127.0.1.0/24]"},
		{c.Listen[0].ProxyFrom, "[127.0.0.10/32]"},
		{c.Listen[1].ProxyFrom, "[127.0.0.10/32]"},
		{c.Listen[2].Protocol, config.ProtocolLMTP},
		{c.Admin.Listen, ":8993"},
		{c.Admin.Trusted, "[127.0.0.0/8 ::1/128 127.0.0.10/32]"},
	} {
		if got := fmt.Sprint(setting.got); got != setting.want {
			t.Errorf("got %s, want %s", got, setting.want)
		}
	}
	wantTexts(t, output, true,
		" auth_username_format = %Ln\n", " auth_username_format = %{user | username | lower}\n",
		"20-lmtp.conf", "protocol lmtp {\n      auth_username_format = %{user | lower}\n",
		"virtual_transport = lmtp:inet:127.0.0.11:0, 127.0.0.12:0\n", "server n2 127.0.0.12:0 port 8993\n",
		"keep_separator, emulate_utf8 or hide_capabilities, copy these keys")
	wantTexts(t, output, false, "inet_listener", "keeps the backend's delay", "lmtp_host_lookup", "again with --domain")
}

// TestSetupWithoutBackendLMTP: the setup succeeds, and prints the listener for Dovecot.
func TestSetupWithoutBackendLMTP(t *testing.T) {
	for _, greeting := range []string{"", "421 closing\r\n", "* OK IMAP\r\n", strings.Repeat("220-endless\r\n", maxGreeting)} {
		site := newTierSite(t, greeting)
		c, output := site.setUp(t)
		wantTexts(t, output, true, "does not answer", "dovecot-lmtpd", fmt.Sprintf("port = %d\n", site.Proxy.BackendLMTPPort))
		wantTexts(t, output, true, "20-lmtp.conf", "First run this command again with --domain")
		if users := c.Upstreams[0].Users; users[0] != "*" {
			t.Errorf("without --domain, the users are %q", users)
		}
	}
}

// Postfix asks only DNS, unless it is told otherwise.
func TestSetupWithNodeNames(t *testing.T) {
	site := newTierSite(t, "220 ready\r\n")
	site.Proxy.MTA = []string{"192.0.2.25"}
	site.Proxy.Join = []string{"127.0.0.11", "localhost"}
	site.Proxy.NodeAddress = "127.0.0.11"
	site.Proxy.NodeName = "n1"
	site.Proxy.NewCluster = true
	_, output := site.setUp(t)
	wantTexts(t, output, true, "lmtp:inet:127.0.0.11:0, localhost:0\n", "    lmtp_host_lookup = native\n")
}

func TestLMTPPortsDiffer(t *testing.T) {
	for name, test := range map[string]struct {
		backend, join, listen string
		port                  uint16
		want                  string // empty: an error
	}{
		"another machine":            {backend: "192.0.2.20", want: ":24"},
		"this machine":               {backend: "127.0.0.1", want: ":2424"},
		"this machine by name":       {backend: "localhost", want: ":2424"},
		"another node's machine":     {backend: "192.0.2.12", join: "192.0.2.11 192.0.2.12:7946", want: ":2424"},
		"the backend has moved":      {backend: "127.0.0.1", port: 2424, want: ":24"},
		"the same port by flag":      {backend: "127.0.0.1", listen: ":24"},
		"the same address by flag":   {backend: "127.0.0.1", listen: "127.0.0.1:24"},
		"another address by flag":    {backend: "127.0.0.1", listen: "127.0.0.2:24", want: "127.0.0.2:24"},
		"the same port, not at home": {backend: "192.0.2.20", listen: ":24", want: ":24"},
	} {
		p := &proxySetup{Source: "127.0.0.1"}
		p.Upstream.Address = test.backend
		p.MTA = []string{"127.0.0.25"}
		p.Join = strings.Fields(test.join)
		p.BackendLMTPPort = test.port
		p.ListenLMTP = test.listen
		err := p.planTier(t.Context())
		if (err != nil) != (test.want == "") || err == nil && p.ListenLMTP != test.want {
			t.Errorf("%s: got %q and %v, want %q", name, p.ListenLMTP, err, test.want)
		}
	}
}

func TestAddressesOfNodes(t *testing.T) {
	for name, test := range map[string]struct{ peer, join, listen, postfix, haproxy string }{
		"one node":         {"127.0.0.1/32", "", ":24", "127.0.0.1:24", "127.0.0.1:24"},
		"a bound listener": {"192.0.2.25/32", "", "192.0.2.11:24", "192.0.2.11:24", "192.0.2.11:24"},
		"a local peer":     {"127.0.0.1/32", "192.0.2.11 192.0.2.12", ":24", "127.0.0.1:24", "127.0.0.1:24"},
		"IPv6 and a name": {"192.0.2.25/32", "[2001:db8::1]:7946 n2.example.org", ":24",
			"[ipv6:2001:db8::1]:24, n2.example.org:24", "[2001:db8::1]:24"},
	} {
		p := &proxySetup{setup: &setup{}}
		p.MTAs = []netip.Prefix{netip.MustParsePrefix(test.peer)}
		p.Balancers = p.MTAs
		p.Join = strings.Fields(test.join)
		p.ListenLMTP = test.listen
		if got := p.LMTPDestinations(); got != test.postfix {
			t.Errorf("%s: Postfix gets %q, want %q", name, got, test.postfix)
		}
		if got := p.BalancedServers(test.listen); got[0] != "server n1 "+test.haproxy+" port 8993" {
			t.Errorf("%s: HAProxy gets %q, want %q", name, got, test.haproxy)
		}
	}
}

func TestWrongTierFlags(t *testing.T) {
	for want, change := range map[string]func(*ProxyOptions){
		`--mta: "mx.example.org" is not an IP address`: func(o *ProxyOptions) { o.MTA = []string{"mx.example.org"} },
		`--mta: "" is not`:                   func(o *ProxyOptions) { o.MTA = []string{"127.0.0.1", ""} },
		`--balancer: "127.0.0.1:993" is not`: func(o *ProxyOptions) { o.Balancer = []string{"127.0.0.1:993"} },
		"instead of 0.0.0.0/0":               func(o *ProxyOptions) { o.MTA = []string{"0.0.0.0/0"} },
		"instead of 2001:db8::1/0":           func(o *ProxyOptions) { o.Balancer = []string{"2001:db8::1/0"} },
		"need --mta":                         func(o *ProxyOptions) { o.MTA = nil },
		"--listen-lmtp: ":                    func(o *ProxyOptions) { o.ListenLMTP = "24" },
		"--listen-lmtp needs host:port":      func(o *ProxyOptions) { o.ListenLMTP = "unix:/run/lmtp" },
	} {
		site := newTierSite(t, "220 ready\r\n")
		change(site.Proxy)
		_, err := site.try(t)
		if err == nil || !strings.Contains(err.Error(), want) || exists(site.ConfigFile) {
			t.Errorf("got %v, want %q and no file", err, want)
		}
	}
}
