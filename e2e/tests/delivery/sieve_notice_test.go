//go:build unix

package delivery

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/phone"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestSieveToNtfy: Postfix delivers to a filter, and a real ntfy hears of the mailboxes that get the mail.
func TestSieveToNtfy(t *testing.T) {
	program, mta := e2e.Conda(t, "ntfy"), e2e.NewPostfix(t)
	t.Parallel()
	ntfy := startNtfy(t, program)
	n, f := startFilteringNode(t, node.Settings{"push": {"ntfy": []string{ntfy}}}, "")
	e2e.Must(t, n.AddUser(t.Context(), e2e.User, e2e.Password))
	e2e.AwaitPushGroup(t, n)
	putScript(t, f.Sieve, `require ["fileinto", "copy"];
if header :contains "subject" "alarm" { fileinto :copy "Archive"; }
`)
	page := e2e.DocumentedPostfix(t, e2e.OnThisMachine(mta, n, map[string]string{"127.0.0.1:24": n.LMTP}))
	e2e.Must(t, mta.Start(t.Context(), page.Main+"smtpd_sasl_auth_enable = no\n", ""))

	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "inbox")
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "pager", "--mailbox", "Archive")
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "revoked", "--token-file",
		e2e.WriteFile(t, t.TempDir(), "token", "tk_"+strings.Repeat("a", 29)))
	send := func(text string) {
		t.Helper()
		if refused := e2e.Submit(t, mta.Addr["smtp"], "smtp", nil, nil, e2e.User, text); refused != "" {
			t.Fatal(refused)
		}
	}
	expect := func(topic string, subjects ...string) {
		t.Helper()
		var got, want []phone.Notice
		for _, s := range subjects {
			want = append(want, phone.Notice{Title: "New mail", Text: "Grace Hopper: " + s})
		}
		e2e.Within(t, e2e.Soon, fmt.Sprint(len(want), " notices for ", topic), func() bool {
			got = ntfyNotices(t, ntfy, topic)
			return len(got) >= len(want)
		})
		if !slices.Equal(got, want) {
			t.Errorf("%s got %q, want %q", topic, got, want)
		}
	}
	e2e.Append(t, e2e.Login(t, n, nil), "INBOX", e2e.Mail("appended"))
	send("X-Spam: Yes\r\n" + e2e.Mail("cheap pills"))
	send(e2e.Mail("hello"))
	expect("inbox", "hello")
	send(e2e.Mail("alarm"))
	expect("inbox", "hello", "alarm")
	expect("pager", "alarm")
	e2e.Within(t, e2e.Soon, "the device with the revoked token is suspended", func() bool {
		return strings.Count(e2e.Administer(t, n, "", "user", "device", "list", e2e.User), "suspended") == 1
	})
	e2e.Administer(t, n, "", "user", "device", "resume", e2e.User)
}

// startNtfy returns the URL of an ntfy that is open to all, but knows no token.
func startNtfy(t *testing.T, program string) string {
	t.Helper()
	addr, err := testhost.FreeAddr()
	e2e.Must(t, err)
	dir := t.TempDir()
	conf := fmt.Sprintf("listen-http: %q\nauth-file: %q\nauth-default-access: read-write\nvisitor-request-limit-exempt-hosts: 127.0.0.1\n",
		addr, dir+"/users.db")
	process, err := testhost.Start(t.Context(), []testhost.Endpoint{{Network: "tcp", Addr: addr}}, program, "serve", "--config", e2e.WriteFile(t, dir, "server.yml", conf))
	e2e.Must(t, err)
	t.Cleanup(func() {
		_ = process.Stop(10 * time.Second) // ntfy has no handler for the signal
		if t.Failed() {
			t.Logf("log of ntfy:\n%s", process.Log())
		}
	})
	return "http://" + addr
}

// ntfyNotices returns the messages that an ntfy keeps for a topic, or nil if it cannot say so now.
func ntfyNotices(t *testing.T, server, topic string) (list []phone.Notice) {
	t.Helper()
	resp, err := http.Get(server + "/" + topic + "/json?poll=1")
	e2e.Must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusInternalServerError { // it fails at times while it stores a message
		return nil
	}
	if resp.StatusCode != http.StatusOK {
		t.Fatal(resp.Status)
	}
	for lines := json.NewDecoder(resp.Body); lines.More(); {
		var m struct{ Title, Message string }
		e2e.Must(t, lines.Decode(&m))
		list = append(list, phone.Notice{Title: m.Title, Text: m.Message})
	}
	return list
}
