package node

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const (
	trustWebmail  = "imap.originating_ip_from = ['127.0.0.1/32']\n"
	reportAddress = `ID ("X-Originating-IP" %q)`
)

// A policySite serves the user ada, from its store or from a backend.
type policySite struct {
	*testSite
	keys    string
	backend *testSite // the site itself, if it has the mail
}

// inEachMode runs a test with the built-in store, and in both modes of a proxy.
func inEachMode(t *testing.T, test func(*testing.T, *policySite)) {
	t.Parallel()
	for _, mode := range []string{"store", "track", "relay"} {
		t.Run(mode, func(t *testing.T) {
			s := &policySite{}
			if mode != "store" {
				s.backend = runSite(t, trustWebmail)
				const format = "upstream = [{ name = 'far', address = %q, mode = %q, tls = 'none', " +
					"users = ['*'], keep_separator = true, forward_address = true }]\n"
				s.keys = fmt.Sprintf(format, s.backend.Addresses()["imap"], mode)
			}
			s.testSite = runSite(t, s.keys)
			if s.backend == nil {
				s.backend = s.testSite
			}
			administer(s.backend, admin.NewUser{Name: "ada", Password: "secret"})
			test(t, s)
		})
	}
}

func (s *policySite) reloadWith(keys string) {
	s.configure(s.keys + keys)
	s.reload()
}

// configureInstead is configure for keys, one on each line, that may replace those of siteKeys.
func (s *testSite) configureInstead(keys string) *config.Config {
	s.t.Helper()
	for line := range strings.Lines(siteKeys) {
		key, _, _ := strings.Cut(line, "=")
		replaced := regexp.MustCompile(`(?m)^\s*` + regexp.QuoteMeta(key))
		if !replaced.MatchString(keys) {
			keys = line + keys
		}
	}
	s.write("config.toml", keys)
	c, err := config.Load(s.path("config.toml"))
	s.must(err)
	return c
}

// connectTo returns a connection whose greeting has not been read.
func (s *testSite) connectTo(protocol string) *mailClient {
	socket, err := net.Dial("tcp", s.Addresses()[protocol])
	s.must(err)
	s.t.Cleanup(func() { socket.Close() })
	socket.SetDeadline(time.Now().Add(testTimeout))
	return &mailClient{rawclient.NewIMAP(socket)}
}

// lineWith returns the next line with a prefix.
func (c *mailClient) lineWith(t *testing.T, prefix string) string {
	t.Helper()
	_, line, err := c.ReadUntil(prefix)
	if err != nil {
		t.Fatalf("no line begins with %q: %v", prefix, err)
	}
	return line
}

func (c *mailClient) succeed(t *testing.T, format string, args ...any) string {
	t.Helper()
	untagged, ok := c.do(format, args...)
	if !ok {
		t.Fatalf("%s has failed: %s", fmt.Sprintf(format, args...), untagged)
	}
	return untagged
}

// webmailLogin logs ada in after reporting an address.
func (s *testSite) webmailLogin(address string) *mailClient {
	s.t.Helper()
	c := s.connectTo("imap")
	c.succeed(s.t, reportAddress, address)
	c.succeed(s.t, "LOGIN ada secret")
	return c
}

// lastLoginIsFrom checks the address that "imapd who" shows for the newest session.
func (s *testSite) lastLoginIsFrom(want string) {
	s.t.Helper()
	list := s.imap.Connections(imapserver.Selection{}, 0, 100)
	if got := list[len(list)-1].Address.String(); got != want {
		s.t.Errorf("the login is from %s, want %s", got, want)
	}
}

func TestOriginatingIP(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *policySite) {
		for _, unlisted := range []string{"", "imap.originating_ip_from = ['192.0.2.0/24']"} {
			s.reloadWith(unlisted)
			s.webmailLogin("nonsense")
			s.webmailLogin("192.0.2.7")
			s.lastLoginIsFrom("127.0.0.1")
		}
		s.reloadWith(trustWebmail)
		for _, ignored := range []string{"127.0.0.9", "::ffff:127.0.0.9", "::1", "0.0.0.0", "224.0.0.1", ""} {
			s.webmailLogin(ignored)
			s.lastLoginIsFrom("127.0.0.1")
		}
		if _, ok := s.connectTo("imap").do(reportAddress, "nonsense"); ok {
			t.Error("an invalid address was accepted")
		}

		c := s.webmailLogin("192.0.2.7")
		c.succeed(t, reportAddress, "192.0.2.8") // too late
		s.lastLoginIsFrom("192.0.2.7")
		s.backend.lastLoginIsFrom("192.0.2.7")
		c.succeed(t, "UNAUTHENTICATE")
		c.succeed(t, "LOGIN ada secret")
		s.lastLoginIsFrom("127.0.0.1")

		c = s.connectTo("imap")
		c.succeed(t, reportAddress, "192.0.2.9")
		c.do("LOGIN ada wrong")
		if !s.lines.has(`"remote":"192.0.2.9","reason"`) {
			t.Error("the wrong password is not logged with the user's address")
		}
		for address, want := range map[string]int{"127.0.0.1": 0, "192.0.2.9": 1} {
			if got := administer(s.testSite, admin.Unlock{Address: address}); got.Nodes != want {
				t.Errorf("%d nodes throttle %s, want %d", got.Nodes, address, want)
			}
		}
	})
}

func TestOriginatingIPLimit(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *policySite) {
		s.reloadWith(trustWebmail + "imap.max_per_address = 1")
		first := s.webmailLogin("192.0.2.1")
		second := s.webmailLogin("192.0.2.2")
		first.succeed(t, "UNAUTHENTICATE")
		first.succeed(t, reportAddress, "192.0.2.1")
		first.succeed(t, reportAddress, "192.0.2.1")

		third := s.connectTo("imap")
		third.lineWith(t, "* OK")
		untagged, _ := third.do(reportAddress, "192.0.2.2")
		if !strings.Contains(untagged, "BYE [UNAVAILABLE] too many connections from your address") {
			t.Errorf("beyond the limit: %q", untagged)
		}
		second.Close()
		testwait.Until(t, "the address is free again", func() bool {
			_, ok := s.connectTo("imap").do(reportAddress, "192.0.2.2")
			return ok
		})
	})
}

// TestOriginatingIPWithoutTLS: only the connection's address decides whether a login needs TLS.
func TestOriginatingIPWithoutTLS(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.start(s.configureInstead(`imap.plaintext_auth = "loopback"
		imap.originating_ip_from = ["127.0.0.2/32", "192.0.2.1/32"]
		listen = [{ address = "127.0.0.1:0", protocol = "imap", proxy_from = ["127.0.0.1/32"] }]`), Options{})
	administer(s, admin.NewUser{Name: "ada", Password: "secret"})
	for _, test := range []struct {
		webmail, user string
		allowed       bool
	}{
		{"192.0.2.1", "127.0.0.1", false},
		{"192.0.2.1", "198.51.100.1", false},
		{"127.0.0.2", "198.51.100.1", true},
	} {
		c := s.connectTo("imap")
		fmt.Fprintf(c, "PROXY TCP4 %s 127.0.0.1 4000 143\r\n", test.webmail)
		c.succeed(t, reportAddress, test.user)
		if _, ok := c.do("LOGIN ada secret"); ok != test.allowed {
			t.Errorf("%+v: logged in: %v", test, ok)
		}
	}
	s.lastLoginIsFrom("198.51.100.1")
}

func TestOriginatingIPIsNoProofOfTLS(t *testing.T) {
	t.Parallel()
	headers := make(chan http.Header, 10)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		headers <- r.Header
		w.Header().Set("Auth-Status", "Invalid login or password")
	}))
	defer service.Close()
	for name, upstream := range map[string]string{
		"a login source": "",
		"a lookup":       `upstream = [{ name = "far", lookup = "web", users = ["*"] }]`,
	} {
		s := newTestSite(t)
		s.start(s.configureInstead(`imap.plaintext_auth = "loopback"
			imap.originating_ip_from = ["127.0.0.1/32"]
			listen = [{ address = "127.0.0.1:0", protocol = "imap" }]
			auth.source = [{ name = "web", kind = "nginx", url = "`+service.URL+`" }]
			`+upstream), Options{})
		c := s.connectTo("imap")
		c.succeed(t, reportAddress, "198.51.100.1")
		c.do("LOGIN ada secret")
		if len(headers) != 1 {
			t.Fatalf("%s got %d requests", name, len(headers))
		}
		if h := <-headers; h.Get("Client-IP") != "198.51.100.1" || h.Get("Auth-SSL") != "" {
			t.Errorf("%s got %v", name, h)
		}
	}
}

func TestHiddenCapabilities(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *policySite) {
		for _, keys := range []string{"imap.hide_capabilities = ['idle', 'CONDSTORE', 'COMPRESS']", ""} {
			s.reloadWith(keys)
			check := func(response string, names ...string) {
				t.Helper()
				for _, name := range names {
					if strings.Contains(response, " "+name) != (keys == "") || !strings.Contains(response, " ENABLE") {
						t.Errorf("%s with %q: %s", name, keys, response)
					}
				}
			}
			c := s.connectTo("imap")
			check(c.lineWith(t, "* OK"), "IDLE")
			afterLogin := []string{"IDLE", "IMAP4rev2", "CONDSTORE", "QRESYNC", "COMPRESS=DEFLATE"}
			fmt.Fprint(c, "a LOGIN ada secret\r\n")
			check(c.lineWith(t, "a "), afterLogin...)
			check(c.succeed(t, "CAPABILITY"), afterLogin...)
			c.succeed(t, "SELECT INBOX (CONDSTORE)")
		}
	})
}

func TestCustomGreeting(t *testing.T) {
	t.Parallel()
	const keys = `
		proxy = { submission = "127.0.0.1:1" }
		upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*@far.example"] }]
		listen = [{ address = "127.0.0.1:0", protocol = "imap" }, { address = "127.0.0.1:0", protocol = "pop3" },
			{ address = "127.0.0.1:0", protocol = "managesieve" }, { address = "127.0.0.1:0", protocol = "submission" }]`
	s := newTestSite(t)
	s.start(s.configureInstead("server.greeting = 'Hello'"+keys), Options{})
	check := func(protocol, prefix, suffix string) {
		t.Helper()
		if line := s.connectTo(protocol).lineWith(t, prefix); !strings.HasSuffix(line, suffix) {
			t.Errorf("%s greets with %q, want %q", protocol, line, suffix)
		}
	}
	check("imap", "* OK", "] Hello")
	check("pop3", "+OK", "+OK Hello")
	check("managesieve", "OK", `OK "Hello"`)
	check("submission", "220", "220 test.example ESMTP Hello")

	dialer := imapclient.Dialer{Addr: s.Addresses()["imap"], Security: imapclient.Plain, Limits: imapclient.DefaultLimits()}
	c, err := dialer.Dial(t.Context())
	s.must(err)
	defer c.Close()
	if !proxy.LeadsBack(t.Context(), c, "far", "127.0.0.1:1") {
		t.Error("the node does not recognize itself")
	}

	s.configureInstead(keys)
	s.reload()
	check("imap", "* OK", "] Starling ready")
	check("pop3", "+OK", "+OK test.example ready")
	check("managesieve", "OK", `OK "test.example ready"`)
	check("submission", "220", "220 test.example ESMTP ready")
}

// servesName reports whether a client with at most this TLS version gets a certificate for a name.
func (s *testSite) servesName(name string, version uint16) bool {
	c, err := tls.Dial("tcp", s.Addresses()["imaps"], &tls.Config{ServerName: name, MaxVersion: version, InsecureSkipVerify: true})
	if err != nil {
		return false
	}
	defer c.Close()
	return slices.Contains(c.ConnectionState().PeerCertificates[0].DNSNames, name)
}

func TestReloadOfTLSSettings(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	configure := func(version string, names ...string) *config.Config {
		pairs := mapped(names, func(name string) string { return fmt.Sprintf("{ cert = '%s.crt', key = '%[1]s.key' }", name) })
		return s.configureInstead(fmt.Sprintf(`listen = [{ address = "127.0.0.1:0", protocol = "imaps" }]
			tls.min_version = %q
			tls.certificates = [%s]`, version, strings.Join(pairs, ", ")))
	}
	for _, name := range []string{"old", "new", "renewed"} {
		s.must(certificates.SelfSignedFor(name, s.path(name+".crt"), s.path(name+".key")))
	}
	s.start(configure("1.3", "old"), Options{})
	if s.servesName("old", tls.VersionTLS12) || !s.servesName("old", tls.VersionTLS13) {
		t.Error("TLS 1.3 is not required from the start")
	}

	configure("1.2", "old", "new")
	s.reload()
	if !s.servesName("old", tls.VersionTLS12) || !s.servesName("new", tls.VersionTLS12) {
		t.Error("the new name or TLS 1.2 is not served")
	}

	configure("1.3", "missing")
	s.reload()
	s.fails(*s.status.certificateError.Load(), "missing.crt")
	if s.servesName("new", tls.VersionTLS12) || !s.servesName("new", tls.VersionTLS13) {
		t.Error("a faulty list must keep the old certificates, and not hold up the version")
	}

	configure("1.3", "new")
	s.reload()
	if s.servesName("old", tls.VersionTLS13) || s.certificateMetrics()[0].File != s.path("new.crt") {
		t.Error("the removed certificate is still in use")
	}
	s.must(os.Rename(s.path("renewed.crt"), s.path("new.crt")))
	s.must(os.Rename(s.path("renewed.key"), s.path("new.key")))
	testwait.Until(t, "the added certificate is renewed", func() bool { return s.servesName("renewed", tls.VersionTLS13) })
}

// The administrator of a proxy's console has a throttle of its own.
func TestUnlockConsoleOperator(t *testing.T) {
	t.Parallel()
	s := runSite(t, `store.kind = "none"
		upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*"] }]
		console = { listen = "127.0.0.1:0", tls = false, admin_user = "root", admin_password = "a long password" }`)
	s.logInToConsole("root", "wrong")
	if got := administer(s, admin.Unlock{User: "root"}); got.Nodes != 1 {
		t.Errorf("%+v", got)
	}
}

// The authority is unreachable, so the log shows the names of each order.
func TestReloadOfACMEDomains(t *testing.T) {
	t.Parallel()
	const keys = `acme = { domains = [%q], directory = "https://127.0.0.1:1", listen = "127.0.0.1:0", accept_terms = true }`
	s := runSite(t, fmt.Sprintf(keys, "old.example.org"))
	s.configure(fmt.Sprintf(keys, "new.example.org"))
	s.reload()
	testwait.Until(t, "the node orders the new name", func() bool { return s.lines.has(`"domains":["new.example.org"]`) })
}
