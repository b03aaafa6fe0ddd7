package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/phone"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestSieveToNtfy follows docs/guides/sieve.md: Postfix delivers to Dovecot, whose filter stores
// the mail in Starling, which tells a real ntfy.
func TestSieveToNtfy(t *testing.T) {
	program, dir, mta := conda(t, "ntfy"), sieveFolder(t), newPostfix(t)
	t.Parallel()
	ntfy := startNtfy(t, program)
	n := startNode(t, node.Settings{"auth": {"admin_login": true, "default_domain": "example.org"}, "push": {"ntfy": []string{ntfy}}})
	awaitPushGroup(t, n)
	conf := setupSieve(t, dir, n)
	addFilterAdmin(t, n, conf)
	f := startFilter(t, dir, "a", conf, n)
	putScript(t, f.sieve, `require ["fileinto", "copy"];
if header :contains "subject" "alarm" { fileinto :copy "Archive"; }
`)
	page := documentedPostfix(t, onThisMachine(mta, n, map[string]string{"127.0.0.1:24": n.LMTP}))
	must(t, mta.Start(t.Context(), page.main+sieveTransports(t, f, n)+"smtpd_sasl_auth_enable = no\n", ""))

	administer(t, n, "", "user", "device", "add", user, "ntfy", "--topic", "inbox")
	administer(t, n, "", "user", "device", "add", user, "ntfy", "--topic", "pager", "--folder", "Archive")
	administer(t, n, "", "user", "device", "add", user, "ntfy", "--topic", "revoked", "--token-file",
		write(t, t.TempDir(), "token", "tk_"+strings.Repeat("a", 29)))
	send := func(text string) {
		t.Helper()
		if refused := submit(t, mta.Addr["smtp"], "smtp", nil, nil, user, text); refused != "" {
			t.Fatal(refused)
		}
	}
	expect := func(topic string, subjects ...string) {
		t.Helper()
		var got, want []phone.Notice
		for _, s := range subjects {
			want = append(want, phone.Notice{Title: "New mail", Text: "Grace Hopper: " + s})
		}
		within(t, soon, fmt.Sprint(len(want), " notices for ", topic), func() bool {
			got = ntfyNotices(t, ntfy, topic)
			return len(got) >= len(want)
		})
		if !slices.Equal(got, want) {
			t.Errorf("%s got %q, want %q", topic, got, want)
		}
	}
	store(t, login(t, n, nil), "INBOX", mail("appended"))
	send("X-Spam: Yes\r\n" + mail("cheap pills"))
	send(mail("hello"))
	expect("inbox", "hello")
	send(mail("alarm"))
	expect("inbox", "hello", "alarm")
	expect("pager", "alarm")
	within(t, soon, "the device with the revoked token is suspended", func() bool {
		return strings.Count(administer(t, n, "", "user", "device", "list", user), "suspended") == 1
	})
	administer(t, n, "", "user", "device", "resume", user)
}

// sieveTransports returns the lines for main.cf in docs/guides/sieve.md.
func sieveTransports(t *testing.T, f filter, n *node.Node) string {
	t.Helper()
	page, err := os.ReadFile("../docs/guides/sieve.md")
	must(t, err)
	lines := regexp.MustCompile("(?s)```\n(virtual_transport.*?)```").FindSubmatch(page)
	if lines == nil {
		t.Fatal("docs/guides/sieve.md has no lines for Postfix")
	}
	return strings.NewReplacer("127.0.0.1:2424", f.lmtp, "127.0.0.1:24", n.LMTP).Replace(string(lines[1]))
}

// startNtfy returns the URL of an ntfy that is open to all, but knows no token.
func startNtfy(t *testing.T, program string) string {
	t.Helper()
	addr, err := testhost.FreeAddr()
	must(t, err)
	dir := t.TempDir()
	conf := fmt.Sprintf("listen-http: %q\nauth-file: %q\nauth-default-access: read-write\nvisitor-request-limit-exempt-hosts: 127.0.0.1\n",
		addr, dir+"/users.db")
	process, err := testhost.Start(t.Context(), []testhost.Endpoint{{Network: "tcp", Addr: addr}}, program, "serve", "--config", write(t, dir, "server.yml", conf))
	must(t, err)
	t.Cleanup(func() {
		_ = process.Stop(10 * time.Second) // ntfy has no handler for the signal
		if t.Failed() {
			t.Logf("log of ntfy:\n%s", process.Log())
		}
	})
	return "http://" + addr
}

// ntfyNotices returns the messages that an ntfy keeps for a topic.
func ntfyNotices(t *testing.T, server, topic string) (list []phone.Notice) {
	t.Helper()
	resp, err := http.Get(server + "/" + topic + "/json?poll=1")
	must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatal(resp.Status)
	}
	for lines := json.NewDecoder(resp.Body); lines.More(); {
		var m struct{ Title, Message string }
		must(t, lines.Decode(&m))
		list = append(list, phone.Notice{Title: m.Title, Text: m.Message})
	}
	return list
}
