//go:build unix

package proxy

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// dovecotSnippet matches a block of the manual with settings for Dovecot. Its first line names the
// versions, such as "# Dovecot 2.3 and 2.4".
var dovecotSnippet = regexp.MustCompile("(?s)```\n *# Dovecot (2[^\n]*)\n(.*?)```")

// TestDovecotSnippets gives each snippet of the manual to Dovecot, and checks that it has the
// promised effect. "make test-dovecot-2.4" does the same with the other version.
func TestDovecotSnippets(t *testing.T) {
	e2e.Need(t, "doveadm")
	t.Parallel()
	series, err := dovecot.Series()
	e2e.Must(t, err)
	snippets := dovecotSnippets(t, series)
	checks := map[string]func(*testing.T, string){ // by a word of the snippet
		"login_trusted_networks": testTrustSnippet,
		"master = yes":           testMasterSnippet,
		"push_notification":      testHintSnippet,
		"event_exporter":         testExporterSnippet,
		"/backup/alice":          testExportSnippet,
	}
	if series == "2.3" { // the text gives the names of 2.4
		checks["service_count"] = testLongLivedSnippet
	}
	if len(snippets) != len(checks) {
		t.Errorf("the manual has %d snippets for Dovecot %s, but there are %d checks", len(snippets), series, len(checks))
	}
	for word, check := range checks {
		t.Run(word, func(t *testing.T) {
			t.Parallel()
			i := slices.IndexFunc(snippets, func(s string) bool { return strings.Contains(s, word) })
			if i < 0 {
				t.Fatalf("the manual has no such snippet for Dovecot %s", series)
			}
			check(t, snippets[i])
		})
	}
}

// dovecotSnippets returns the manual's snippets for a version of Dovecot.
func dovecotSnippets(t *testing.T, series string) (snippets []string) {
	pages, err := filepath.Glob("../docs/*/*.md")
	e2e.Must(t, err)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		e2e.Must(t, err)
		for _, match := range dovecotSnippet.FindAllStringSubmatch(string(text), -1) {
			versions, settings := match[1], match[2]
			repeated := slices.ContainsFunc(snippets, func(s string) bool { return strings.TrimSpace(s) == strings.TrimSpace(settings) })
			if strings.Contains(versions, series) && !repeated {
				snippets = append(snippets, settings)
			}
		}
	}
	return snippets
}

// testTrustSnippet: Dovecot knows the address of a client of the proxy.
func testTrustSnippet(t *testing.T, snippet string) {
	const address = "127.0.0.3"
	f := e2e.StartProxies(t, 1, dovecot.Config{Extra: strings.Replace(snippet, "192.0.2.11", "127.0.0.1", 1)}, nil, nil)
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	nc, err := dialer.Dial("tcp", f.Nodes[0].IMAP)
	e2e.Must(t, err)
	c := imapclient.New(nc, nil)
	defer c.Close()
	e2e.Must(t, c.Login(e2e.User, e2e.Password).Wait())
	e2e.Within(t, e2e.Soon, "Dovecot lists a connection from "+address, func() bool {
		who, err := f.Upstream.Doveadm(t.Context(), "", "-f", "tab", "who")
		return err == nil && strings.Contains(who, address)
	})
}

// testLongLivedSnippet: an imap process serves one user after the other.
func testLongLivedSnippet(t *testing.T, snippet string) {
	d := e2e.StartDovecot(t, dovecot.Config{Extra: snippet}, "ada", "bob")
	served := make(map[string]bool) // by process ID
	users := []string{"ada", "bob"}
	e2e.Within(t, e2e.Soon, "a process has served two logins", func() bool {
		slices.Reverse(users)
		c := e2e.LoginAt(t, d.IMAP, users[0])
		who, err := d.Doveadm(t.Context(), "", "-f", "tab", "who", "-1", users[0])
		e2e.Must(t, errors.Join(err, c.Logout().Wait()))
		process := regexp.MustCompile(`\timap\t\d+`).FindString(who)
		isReused := process != "" && served[process]
		served[process] = true
		return isReused
	})
}

// testMasterSnippet: the proxy and the import read a user's mail as the master user, although
// Dovecot has the plugin acl.
func testMasterSnippet(t *testing.T, snippet string) {
	dir := e2e.PublicFolder(t)
	masters := e2e.WriteFile(t, dir, "masters", "starling:{PLAIN}other secret::::::userdb_acl_user=%{login_user}\n")
	e2e.Must(t, os.Chmod(masters, 0o644))
	d := e2e.StartDovecot(t, dovecot.Config{ACL: true, Extra: strings.Replace(snippet, "/etc/dovecot/masters", masters, 1)}, "ada")
	_, err := d.Doveadm(t.Context(), e2e.Mail("hello"), "save", "-u", "ada")
	e2e.Must(t, err)

	proxy := e2e.NewProxyNode(t, d, node.Settings{"imap": {"plaintext_auth": "always"}},
		map[string]any{"login": "master", "master_user": "starling", "master_password": "other secret", "master_style": "separator"})
	e2e.Serve(t, proxy)
	if n := e2e.Select(t, e2e.LoginAt(t, proxy.IMAP, e2e.User), "INBOX").NumMessages; n != 1 {
		t.Errorf("the proxy shows %d messages, want 1", n)
	}

	n := e2e.StartNode(t, nil)
	out, err := n.Run(t.Context(), "", "import", e2e.User, "--from", "imaps://"+d.IMAPS, "--user-there", "ada", "--upstream-ca", d.CertFile,
		"--master-user", "starling", "--password-file", e2e.WriteFile(t, dir, "password", "other secret\n"))
	if got := e2e.Subjects(t, n); err != nil || !slices.Equal(got, []string{"hello"}) {
		t.Errorf("the import has brought %q: %v\n%s", got, err, out)
	}
}

// testHintSnippet: Dovecot reports a delivery with the user's name in Starling.
func testHintSnippet(t *testing.T, snippet string) {
	hints := make(chan string, 1)
	admin := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		select {
		case hints <- fmt.Sprint(r.Method, " ", r.URL.Path, " ", string(body)):
		default:
		}
	}))
	defer admin.Close()
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, Extra: strings.Replace(snippet, "http://192.0.2.11:8993", admin.URL, 1)}, "ada")
	e2e.Annotate(t, d, "ada", e2e.User)
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("hello"))
	e2e.Within(t, e2e.Soon, "Dovecot has sent a hint", func() bool { return len(hints) > 0 })
	if hint := <-hints; !strings.HasPrefix(hint, "PUT /hint ") || !strings.Contains(hint, `"user":"`+e2e.User+`"`) {
		t.Errorf("Dovecot has sent %s", hint)
	}
}

// testExporterSnippet: Dovecot exports only the user. Mail is delivered while the node is down, and hints
// work when it is back. A burst does not keep health checks out.
func testExporterSnippet(t *testing.T, snippet string) {
	address := e2e.FreeOn(t, 1)
	settings := dovecot.Config{Services: true, NoSync: true, Extra: strings.Replace(snippet, "192.0.2.11:8993", address, 1)}
	d := e2e.StartDovecot(t, settings, "ada", "bob")
	mta, err := e2e.DialLMTP(d.LMTP)
	e2e.Must(t, err)
	defer mta.Close()
	deliver := func(user string) { e2e.Must(t, mta.DeliverTo(user, e2e.Mail("hello"))) }

	var exported atomic.Value
	ln, err := net.Listen("tcp", address)
	e2e.Must(t, err)
	receiver := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		exported.Store(string(body))
	})}
	go receiver.Serve(ln)
	deliver("ada")
	e2e.Within(t, e2e.Soon, "Dovecot has exported an event", func() bool { return exported.Load() != nil })
	e2e.Must(t, receiver.Close())
	if got, want := exported.Load(), `{"fields":{"user":"ada"}}`; got != want {
		t.Errorf("Dovecot has sent %s, want %s", got, want)
	}
	deliver("ada")

	n := e2e.NewProxyNode(t, d, node.Settings{
		"store": {"kind": "none"},
		"auth":  {"default_domain": "example.org"},
		"admin": {"listen": address},
		"proxy": {"poll_min": "1h", "poll_max": "1h"}, // so only a hint notifies
	}, map[string]any{"idle": false})
	e2e.Serve(t, n)
	e2e.AwaitReady(t, address, http.StatusOK, "ready")
	client := e2e.IdleInFolders(t, []*node.Node{n}, []string{"INBOX"})[0]
	burst := 1000
	if testing.Short() {
		burst = 100
	}
	for i := range burst {
		deliver("bob")
		if status, body := e2e.HTTPGet(t, "http://"+address+"/readyz"); status != http.StatusOK {
			t.Fatalf("/readyz after %d mails: %d %s", i, status, body)
		}
	}
	deliver("ada")
	client.Until(t, "* 3 EXISTS")
}

// testExportSnippet: Dovecot reads an export, with a dot in the name of a mailbox.
func testExportSnippet(t *testing.T, snippet string) {
	const box = "Plans 1.5/old"
	n := e2e.StartNode(t, nil)
	c := e2e.Login(t, n, nil)
	e2e.Must(t, c.Create(box, nil).Wait())
	e2e.Append(t, c, "INBOX", e2e.Mail("one"))
	e2e.Append(t, c, box, e2e.Mail("two"))
	folder := filepath.Join(e2e.PublicFolder(t), "alice")
	if out, err := n.Run(t.Context(), "", "export", e2e.User, folder); err != nil {
		t.Fatal(out, err)
	}
	if os.Getuid() == 0 {
		e2e.Run(t, "chown", "-R", "mail:", folder)
	}
	d := e2e.StartDovecot(t, dovecot.Config{Extra: strings.ReplaceAll(snippet, "/backup/alice", folder)}, "ada")
	c = e2e.LoginAt(t, d.IMAP, "ada")
	for _, name := range []string{"INBOX", box} {
		if n := e2e.Select(t, c, name).NumMessages; n != 1 {
			t.Errorf("%s has %d messages, want 1", name, n)
		}
	}
}
