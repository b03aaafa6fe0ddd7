package node

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A sitePair is a cluster of two nodes with consoles. They share a store, and the login source "staff".
type sitePair struct {
	*testSite // the first node
	nodes     [2]*testSite
}

// runSitePair starts a sitePair. The keys are added to the configuration of both nodes.
func runSitePair(t *testing.T, keys string) *sitePair {
	p := &sitePair{testSite: newTestSite(t)}
	p.write("cluster.keys", cluster.NewKey().String()+"\n")
	p.writeSource("")
	p.nodes = [2]*testSite{p.testSite, {t: t, dir: p.dir}}
	store := new(SharedStore)
	var join []string
	for i, n := range p.nodes {
		c := n.configure(keys + `
			auth.throttle = false
			auth.admin_login = true
			auth.source = [{ name = "staff", kind = "passwd-file", file = "staff" }]
			console = { listen = "127.0.0.1:0", tls = false, max_logins = 100 }`)
		c.Cluster.Enabled = true // no file may describe a cluster with an embedded store
		c.Cluster.Name = fmt.Sprint("n", i)
		c.Cluster.KeysFile = p.path("cluster.keys")
		c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
		c.Cluster.Join = join
		c.Server.ControlSocket = p.path(c.Cluster.Name + ".sock")
		n.start(c, Options{Shared: store})
		join = []string{n.Member().Members()[0].Gossip.String()}
	}
	for _, n := range p.nodes {
		testwait.Until(t, "the nodes are connected", func() bool {
			peers := n.Member().Stats().Peers
			return len(peers) == 1 && peers[0].Connected && peers[0].Receiving
		})
	}
	return p
}

// writeSource replaces the file of the source. One further user is always in it.
func (p *sitePair) writeSource(lines string) {
	p.write("staff.new", "other:{PLAIN}other\n"+lines)
	p.must(os.Rename(p.path("staff.new"), p.path("staff")))
}

// administer carries out an operation on a node.
func administer[T any](s *testSite, o admin.Operation[T]) T {
	s.t.Helper()
	answer, err := s.Admin().Do(s.t.Context(), o)
	s.must(err)
	return answer
}

// A mailClient is an IMAP connection.
type mailClient struct{ *rawclient.IMAP }

// logInByIMAP returns nil if the login is refused.
func (s *testSite) logInByIMAP(user, password string) *mailClient {
	conn, err := net.Dial("tcp", s.Addresses()[config.ProtocolIMAP])
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	c := &mailClient{rawclient.NewIMAP(conn)}
	if _, ok := c.do("LOGIN %q %q", user, password); !ok {
		conn.Close()
		return nil
	}
	return c
}

// do returns the untagged responses to a command, and whether it has succeeded.
func (c *mailClient) do(format string, args ...any) (untagged string, ok bool) {
	c.SetDeadline(time.Now().Add(testTimeout))
	responses, err := c.Run("a", fmt.Sprintf(format, args...))
	for _, response := range responses {
		untagged += response + "\r\n"
	}
	return untagged, err == nil
}

// A consoleClient is a browser.
type consoleClient struct {
	http.Client
	site *testSite
}

var formToken = regexp.MustCompile(`name="token" value="(.*?)"`)

// logInToConsole returns nil if the login is refused.
func (s *testSite) logInToConsole(user, password string) *consoleClient {
	c := &consoleClient{site: s}
	c.Jar, _ = cookiejar.New(nil)
	c.Transport = &http.Transport{DisableKeepAlives: true}
	c.submit("/login", "/login", url.Values{"user": {user}, "password": {password}})
	if !c.loggedIn() {
		return nil
	}
	return c
}

func (c *consoleClient) url(path string) string {
	return "http://" + c.site.Addresses()[ProtocolConsole] + path
}

// submit sends a form with the token of a page.
func (c *consoleClient) submit(page, action string, form url.Values) {
	_, text := c.read(c.Get(c.url(page)))
	form.Set("token", formToken.FindStringSubmatch(text)[1])
	c.read(c.PostForm(c.url(action), form))
}

func (c *consoleClient) read(r *http.Response, err error) (status int, text string) {
	c.site.must(err)
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	c.site.must(err)
	return r.StatusCode, string(b)
}

// opens reports whether the browser gets a page, and is not asked to log in.
func (c *consoleClient) opens(path string) bool {
	status, text := c.read(c.Get(c.url(path)))
	return status == http.StatusOK && strings.Contains(text, `action="/logout"`)
}

func (c *consoleClient) loggedIn() bool {
	_, text := c.read(c.Get(c.url("/no-such-page"))) // the cheapest page that needs a login
	return strings.Contains(text, `action="/logout"`)
}
