//go:build unix

package newmail

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/phone"
	"github.com/starling-mail/starling/e2e/testhost"
)

// awaitNotice returns the notices for a topic or token when one of them has the text.
func awaitNotice(t *testing.T, p *phone.Server, to, text string) []phone.Notice {
	t.Helper()
	e2e.Within(t, e2e.Soon, fmt.Sprintf("a notice with %q for %s", text, to), func() bool {
		return slices.ContainsFunc(p.Notices(to), func(n phone.Notice) bool { return strings.Contains(n.Text, text) })
	})
	return p.Notices(to)
}

// TestNotices: only deliveries to the chosen folders make notices, although another topic hangs. A
// notice outlasts kill -9. Secrets stay out of the log and the list.
func TestNotices(t *testing.T) {
	t.Parallel()
	p, push := e2e.PushTo(t, 10*24*time.Hour)
	metrics, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	n := e2e.StartNode(t, node.Settings{"push": push, "admin": {"listen": metrics}})
	e2e.AwaitPushGroup(t, n)
	const topic, stuck, key = "private-k3x9", "stuck-q7mw", phone.KnownToken + "z2"
	p.Answer(stuck, phone.Hang)
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", stuck)
	id := e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", topic, "--mailbox", "inbox", "--mailbox", "Archive")
	if _, err := n.Run(t.Context(), "", "user", "device", "test", e2e.User, id); err == nil || !strings.Contains(err.Error(), "403 Forbidden") || strings.Contains(err.Error(), topic) {
		t.Errorf("a test without the access token: %v", err)
	}
	again := e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", topic, "--mailbox", "inbox", "--mailbox", "Archive",
		"--token-file", e2e.WriteFile(t, t.TempDir(), "token", phone.AccessToken+"\n"))
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "gotify", "--shows", "preview", "--token-file", e2e.WriteFile(t, t.TempDir(), "token", key))
	if e2e.Administer(t, n, "", "user", "device", "test", e2e.User, id); again != id {
		t.Errorf("the device %s was added again as %s", id, again)
	}

	c := e2e.RawLogin(t, n.IMAP)
	e2e.Append(t, e2e.Login(t, n, nil), "INBOX", e2e.Mail("appended"))
	c.Command(t, "SELECT INBOX")
	c.Command(t, "COPY 1 Archive")
	c.Command(t, "MOVE 1 Archive")
	c.Command(t, "RENAME Archive Work")
	e2e.Administer(t, n, "", "import", e2e.User, "--into", "Work", e2e.WriteFile(t, t.TempDir(), "old.mbox", "From a@example.org Mon Nov 23 10:00:00 2026\n"+e2e.Mail("imported")))
	for _, folder := range []string{"Junk", "Trash", "Work"} {
		e2e.Administer(t, n, e2e.Mail("for "+folder), "deliver", "ada+"+folder+"@example.org")
	}
	awaitNotice(t, p, topic, "for Work")
	e2e.Administer(t, n, e2e.Mail("=?utf-8?q?a=0D=0AClick:_http://x_<b>=22?="), "deliver", e2e.User)
	want := []phone.Notice{{Title: "Test", Text: "Notices of new mail arrive here."}, {Title: "New mail", Text: "Grace Hopper: for Work"},
		{Title: "New mail", Text: `Grace Hopper: a Click: http://x <b>"`}}
	if got := awaitNotice(t, p, topic, "Click"); !slices.Equal(got, want) {
		t.Errorf("ntfy got %q\nwant %q", got, want)
	}
	if got := awaitNotice(t, p, key, "\nThis is the text of"); len(got) != 1 {
		t.Errorf("Gotify got %q", got)
	}

	p.Answer(key, phone.Refuse(http.StatusTooManyRequests, ""))
	e2e.Administer(t, n, e2e.Mail("before the crash"), "deliver", e2e.User)
	e2e.Within(t, e2e.Soon, "the failure is logged", func() bool { return strings.Contains(n.Log(), "429 Too Many Requests") })
	shown := n.Log() + e2e.Administer(t, n, "", "user", "device", "list", e2e.User, "--json")
	for _, secret := range []string{topic, stuck, key, phone.AccessToken} {
		if strings.Contains(shown, secret) {
			t.Errorf("%s is in:\n%s", secret, shown)
		}
	}
	shown = e2e.MetricsOf(t, metrics) + n.Log() + e2e.Administer(t, n, "", "check-config")
	for _, want := range []string{`starling_push_notices_total{kind="gotify",result="sent"} 1`, "the topic " + phone.Topic, "apple.pem: the certificate expires on",
		fmt.Sprintf("starling_tls_certificate_expiry_timestamp_seconds{file=%q}", push["apple_certificate"])} {
		if !strings.Contains(shown, want) {
			t.Errorf("metrics, log and check-config lack %s", want)
		}
	}
	n.Kill()
	p.Answer(key, nil)
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitNotice(t, p, key, "before the crash")
}

// TestApplePush: devices register at one node of a cluster and get pushes for mail at another one.
// They end with their passwords, or when Apple does not know them.
func TestApplePush(t *testing.T) {
	t.Parallel()
	p, push := e2e.PushTo(t, 300*24*time.Hour)
	settings := e2e.OnPostgres(t)
	settings["push"] = push
	nodes := e2e.StartNodes(t, 2, "2s", settings)
	n := nodes[0]
	e2e.AwaitPushGroup(t, n)
	own, app, unknown := e2e.AppleToken("a"), e2e.AppleToken("b"), e2e.AppleToken("0")
	c := e2e.RawLogin(t, nodes[1].IMAP)
	c.Command(t, e2e.RegisterApple(strings.ToUpper(own), "INBOX"))
	c.Command(t, e2e.RegisterApple(own, "INBOX"))
	c.Command(t, e2e.RegisterApple(unknown, "INBOX"))
	c = e2e.RawConnect(t, nodes[1].IMAP)
	c.Command(t, fmt.Sprintf("LOGIN %q %q", e2e.User, e2e.Administer(t, n, "", "user", "app-password", "add", e2e.User, "--name", "Phone")))
	c.Command(t, strings.TrimSuffix(e2e.RegisterApple(app, ""), " mailboxes ()")) // means INBOX
	e2e.AwaitDevices(t, n, 3)

	e2e.Administer(t, n, e2e.Mail("one"), "deliver", e2e.User)
	awaitNotice(t, p, own, e2e.AppleAccount)
	awaitNotice(t, p, app, e2e.AppleAccount)
	e2e.AwaitDevices(t, n, 2)
	e2e.Administer(t, n, "", "user", "passwd", e2e.User, "--random")
	e2e.AwaitDevices(t, n, 1)
	e2e.Administer(t, n, e2e.Mail("two"), "deliver", e2e.User)
	e2e.Within(t, e2e.Soon, "a second push", func() bool { return len(p.Notices(app)) == 2 })
	e2e.Administer(t, n, "", "user", "app-password", "revoke", e2e.User, "Phone")
	e2e.AwaitDevices(t, n, 0)
	if got := p.Notices(own); len(got) != 1 {
		t.Errorf("pushes for the old password: %q", got)
	}
}

// TestPushForUpstream: devices make mailboxes on Dovecot watched, also after a restart with another
// backend. An Apple device ends when Dovecot refuses its password.
func TestPushForUpstream(t *testing.T) {
	t.Parallel()
	p, push := e2e.PushTo(t, 300*24*time.Hour)
	d := e2e.StartDovecot(t, dovecot.Config{Master: "master"}, "ada")
	n := e2e.NewProxyNode(t, d, node.Settings{"push": push}, map[string]any{"login": "master", "master_user": "master", "master_password": e2e.Password, "trust": "0s"})
	e2e.Serve(t, n)
	e2e.AwaitPushGroup(t, n)
	arrive := func(box, subject string) {
		if _, err := d.Doveadm(t.Context(), e2e.Mail(subject), "save", "-u", "ada", "-m", box); err != nil {
			t.Fatal(err)
		}
	}
	arrive("INBOX", "old")
	token := e2e.AppleToken("c")
	c := e2e.RawConnect(t, n.IMAP)
	c.Command(t, fmt.Sprintf("LOGIN Ada@example.org %q", e2e.Password))
	if got := c.Command(t, e2e.RegisterApple(token, "INBOX Missing")); len(got) != 2 {
		t.Errorf("the answer: %q", got)
	}
	c.Command(t, "CREATE Work")
	c.Command(t, "LOGOUT")
	for _, c := range []struct{ user, folder, want string }{
		{e2e.User, "Wrok", "there is no folder Wrok"}, {"typo@example.org", "INBOX", "cannot be read on the backend"},
	} {
		if _, err := n.Run(t.Context(), "", "user", "device", "add", c.user, "ntfy", "--topic", "z", "--mailbox", c.folder); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s of %s: %v", c.folder, c.user, err)
		}
	}
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "k3x9", "--mailbox", "INBOX", "--mailbox", "Work")
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "work", "--mailbox", "Work")
	e2e.Within(t, e2e.Soon, "the mailbox is watched", func() bool {
		return strings.Count(e2e.Administer(t, n, "", "events", "watches", "--json"), "next_uid") == 2
	})
	arrive("INBOX", "first")
	awaitNotice(t, p, token, e2e.AppleAccount)
	if got := awaitNotice(t, p, "k3x9", "first"); len(got) != 1 || got[0].Text != "Grace Hopper: first" {
		t.Errorf("ntfy got %q", got)
	}
	c = e2e.RawLogin(t, n.IMAP)
	c.Command(t, "SELECT INBOX")
	c.Command(t, "MOVE 2 Work") // the old mail is only seconds old, so its move would count as an arrival
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	arrive("INBOX", "second")
	text, err := os.ReadFile(n.ConfigFile)
	e2e.Must(t, err)
	e2e.Must(t, os.WriteFile(n.ConfigFile, regexp.MustCompile(`name = .dovecot.`).ReplaceAll(text, []byte(`name = "moved"`)), 0o600))
	if err := errors.Join(n.Start(t.Context()), d.SetPassword("ada", "another one")); err != nil {
		t.Fatal(err)
	}
	e2e.Within(t, e2e.Soon, "the upstream has another name", func() bool { return strings.Contains(n.Log(), "upstream=moved") })
	// The stop may have cut off the first notice, which is then repeated, perhaps as part of the second.
	if got := awaitNotice(t, p, "k3x9", "second"); slices.ContainsFunc(got, func(n phone.Notice) bool { return strings.Contains(n.Text, "old") }) {
		t.Errorf("ntfy got %q", got)
	}
	arrive("Work", "third")
	if got := awaitNotice(t, p, "work", "third"); !slices.Equal(got, []phone.Notice{{Title: "New mail", Text: "Grace Hopper: third"}}) {
		t.Errorf("after a move and a new mail, ntfy got %q", got)
	}
	for _, step := range []struct {
		password string
		devices  int
	}{{"a guess", 3}, {e2e.Password, 2}} {
		if _, err := e2e.RawConnect(t, n.IMAP).Try(fmt.Sprintf("LOGIN %q %q", e2e.User, step.password)); err == nil {
			t.Fatal("a wrong password was accepted")
		}
		e2e.AwaitDevices(t, n, step.devices)
	}
}

// TestApplePushLikeCyrus: a registration gets the same answers from Starling and from Cyrus, also
// through a Starling that cannot watch Cyrus and passes the command on.
func TestApplePushLikeCyrus(t *testing.T) {
	t.Parallel()
	server, err := cyrus.Start(t.Context(), cyrus.Config{Users: []string{"ada"}, Password: e2e.Password, AppleTopic: phone.Topic})
	if errors.Is(err, cyrus.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	_, push := e2e.PushTo(t, 300*24*time.Hour)
	n := e2e.StartNode(t, node.Settings{"push": push,
		"upstream": {"cyrus": map[string]any{"address": server.IMAP, "tls": "none", "users": []string{"*@cyrus.example"}, "strip_domain": true}}})
	real, own, passed := e2e.RawConnect(t, server.IMAP), e2e.RawLogin(t, n.IMAP), e2e.RawConnect(t, n.IMAP)
	real.Command(t, fmt.Sprintf("LOGIN ada %q", e2e.Password))
	passed.Command(t, fmt.Sprintf("LOGIN ada@cyrus.example %q", e2e.Password))
	for _, c := range []*e2e.Raw{real, own} {
		c.Command(t, `CREATE "Sent Mail"`)
		c.Command(t, `CREATE "Entw&APw-rfe"`)
	}
	answer := func(c *e2e.Raw, command string) string {
		list, err := c.Try(command)
		if command == "CAPABILITY" {
			return fmt.Sprint(strings.Count(list[0], " XAPPLEPUSHSERVICE"))
		}
		status := "OK"
		if err != nil {
			status, _, _ = strings.Cut(strings.TrimPrefix(err.Error(), `response "`), " ")
		}
		return fmt.Sprintf("%q %s", list, status)
	}
	const name, subtopic = "XAPPLEPUSHSERVICE", " aps-subtopic com.apple.mobilemail"
	account, token := " aps-account-id "+e2e.AppleAccount, " aps-device-token "+e2e.AppleToken("d")
	for _, command := range []string{
		"CAPABILITY",
		e2e.RegisterApple(e2e.AppleToken("d"), `INBOX "Sent Mail" Missing "Entw&APw-rfe"`),
		e2e.RegisterApple(e2e.AppleToken("d"), ""),
		name + ` "aps-version" "2"` + account + token + subtopic,
		name + " mailboxes (INBOX)" + subtopic + token + account + " aps-version 2",
		name + " aps-version 1" + account + token + subtopic,
		name + " aps-version 3" + account + token + subtopic + " mailboxes (INBOX)",
		name + " aps-version 2" + token + subtopic,
		name + " aps-version 2" + account + subtopic,
		name + " aps-version 2" + account + token,
		name + " aps-version 2" + account + token + subtopic + " colour red",
		name + " aps-version",
		name,
	} {
		want := answer(real, command)
		if got, through := answer(own, command), answer(passed, command); got != want || through != want {
			t.Errorf("%s\nStarling: %s\npassed on: %s\nCyrus: %s", command, got, through, want)
		}
	}
}
