package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/postfix"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/saslsocket"
)

// TestPostfix sets up Debian's Postfix with the commands and files in docs/guides/postfix.md, which it
// reads from there. Then mail is submitted and delivered, and unknown users are refused.
func TestPostfix(t *testing.T) {
	t.Parallel()
	mta, n := startPostfix(t, node.Settings{"auth": {"throttle_base": "1ms"}}, "")

	exists := make(chan uint32, 10)
	c := login(t, n, &imapclient.UnilateralDataHandler{Mailbox: func(data *imapclient.UnilateralDataMailbox) {
		if data.NumMessages != nil {
			exists <- *data.NumMessages
		}
	}})
	open(t, c, "INBOX")
	idle, err := c.Idle()
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()

	// send sends a message and returns the refused command with the code of its reply; empty: none.
	send := func(service string, credentials sasl.Client, to, subject string) string {
		t.Helper()
		start := time.Now()
		refused := submit(t, mta.Addr[service], service, trust(t, n), credentials, to, mail(subject))
		t.Logf("%s: %q after %v", subject, refused, time.Since(start).Round(time.Millisecond))
		return refused
	}
	check := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("refused: %q, want %q", got, want)
		}
	}
	const nobody = "nobody@example.org"
	right, wrong := sasl.NewPlainClient("", user, password), sasl.NewPlainClient("", user, "wrong")
	check(send("submission", right, user, "submitted"), "")
	await(t, "EXISTS", exists, 1)
	check(send("submissions", sasl.NewLoginClient(user, password), user, "submitted by TLS"), "")
	await(t, "EXISTS", exists, 2)
	check(send("smtp", nil, user, "from elsewhere"), "")
	await(t, "EXISTS", exists, 3)
	check(send("submission", wrong, user, "with a wrong password"), "AUTH 535")
	check(send("submission", nil, user, "without a password"), "RCPT 554")
	check(send("smtp", nil, nobody, "from elsewhere to nobody"), "RCPT 550")
	check(send("submission", right, nobody, "submitted to nobody"), "RCPT 550")

	for _, want := range []string{
		`login verified .*mechanism=PLAIN .*remote=127\.0\.0\.1 .*service=smtp .*user=` + user,
		`authentication failed .*reason=wrong-password .*remote=127\.0\.0\.1 .*user=` + user,
	} {
		within(t, soon, "the log of Starling has a line like "+want, func() bool { return regexp.MustCompile(want).MatchString(n.Log()) })
	}

	// If the server has a fault, clients must not be told that the password is wrong.
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	check(send("submission", right, user, "without Starling"), "AUTH 454")
	check(send("smtp", nil, user, "for a known user, without Starling"), "")
	check(send("smtp", nil, "grace@example.org", "for another user, without Starling"), "RCPT 450")
	serveNoStore(t, filepath.Join(mta.Queue, "starling", "auth"))
	check(send("submission", right, user, "without a store"), "AUTH 454")
}

// startPostfix starts a node, and Postfix with the commands and files in docs/guides/postfix.md. The
// parameter more has further lines for main.cf.
func startPostfix(t *testing.T, settings node.Settings, more string) (*postfix.Server, *node.Node) {
	t.Helper()
	mta := newPostfix(t)
	n, err := node.New(binary, t.TempDir(), settings)
	if err != nil {
		t.Fatal(err)
	}
	lmtp, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	page := documentedPostfix(t, onThisMachine(mta, n, map[string]string{"127.0.0.1:24": lmtp}))
	run(t, "sh", "-c", page.command)
	addListeners(t, n, page.listeners)
	serve(t, n)
	if err := n.AddUser(t.Context(), user, password); err != nil {
		t.Fatal(err)
	}
	if err := mta.Start(t.Context(), page.main+more, page.services); err != nil {
		t.Fatal(err)
	}
	return mta, n
}

// addListeners adds listeners in TOML to the configuration of a node that has not started yet.
func addListeners(t *testing.T, n *node.Node, listeners string) {
	t.Helper()
	text, err := os.ReadFile(n.ConfigFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.ConfigFile, []byte(listeners+string(text)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// onThisMachine returns the names and addresses in docs/guides/postfix.md, with those that replace them in
// a test, and adds them to more.
func onThisMachine(mta *postfix.Server, n *node.Node, more map[string]string) map[string]string {
	maps.Copy(more, map[string]string{
		"-o imapd -g postfix": "-g " + postfix.Group,
		"/var/spool/postfix":  mta.Queue,
		// One process serves all clients. Only the connection of a running process to Starling
		// tells it the mechanisms while Starling is down.
		"submission inet n - y - -": "submission inet n - y - 1",
		"/etc/ssl/mail.pem":         n.CertFile,
		"/etc/ssl/private/mail.key": filepath.Join(filepath.Dir(n.CertFile), "key.pem"),
	})
	return more
}

// TestPostfixNodes delivers to two nodes on other machines, by the settings for several nodes in
// docs/guides/postfix.md. While one node is down, the other one gets all mail.
func TestPostfixNodes(t *testing.T) {
	t.Parallel()
	mta := newPostfix(t)
	settings := onPostgres(t)
	var nodes [2]*node.Node
	for i := range nodes {
		var err error
		if nodes[i], err = node.New(binary, t.TempDir(), settings); err != nil {
			t.Fatal(err)
		}
	}
	logins, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	addListeners(t, nodes[1], "[[listen]]\naddress = '"+logins+"'\nprotocol = 'sasl'\n")
	for _, n := range nodes {
		serve(t, n)
	}
	if err := nodes[0].AddUser(t.Context(), user, password); err != nil {
		t.Fatal(err)
	}
	page := documentedPostfix(t, onThisMachine(mta, nodes[1], map[string]string{
		"10.0.0.1:24, 10.0.0.2:24": nodes[0].LMTP + ", " + nodes[1].LMTP, "imap-nodes:12345": logins,
	}))
	if err := mta.Start(t.Context(), page.main+page.nodes, page.services); err != nil {
		t.Fatal(err)
	}
	send := func(subject, want string) {
		t.Helper()
		if got := submit(t, mta.Addr["submission"], "submission", trust(t, nodes[1]), sasl.NewPlainClient("", user, password), user, mail(subject)); got != want {
			t.Errorf("%s: refused: %q, want %q", subject, got, want)
		}
	}
	arrived := func(count uint32) {
		t.Helper()
		c := login(t, nodes[1], nil)
		within(t, soon, fmt.Sprint(count, " messages"), func() bool {
			data, err := c.Status("INBOX", &imap.StatusOptions{NumMessages: true}).Wait()
			if err != nil {
				t.Fatal(err)
			}
			return *data.NumMessages == count
		})
	}
	send("to the first node", "")
	arrived(1)
	if err := nodes[0].Close(); err != nil {
		t.Error(err)
	}
	send("while the first node is down", "")
	arrived(2)
}

// TestPostfixFull: mail for a full mailbox is refused while the sender is still connected.
func TestPostfixFull(t *testing.T) {
	t.Parallel()
	mta, n := startPostfix(t, node.Settings{"quota": {"default_messages": 1}}, "")
	if out, err := n.Run(t.Context(), mail("fills the mailbox"), "deliver", user); err != nil {
		t.Fatal(out, err)
	}
	if got := submit(t, mta.Addr["smtp"], "smtp", nil, nil, user, mail("too much")); got != "RCPT 450" {
		t.Errorf("refused: %q, want RCPT 450", got)
	}
}

// newPostfix prepares a Postfix, and stops it at the end of the test.
func newPostfix(t *testing.T) *postfix.Server {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("Postfix must be started by root")
	}
	mta, err := postfix.New()
	if errors.Is(err, postfix.ErrMissing) && !strict() {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := mta.Close(); err != nil {
			t.Errorf("stop Postfix: %v", err)
		}
		if t.Failed() && mta.Process != nil {
			t.Logf("log of Postfix:\n%s", mta.Log())
		}
	})
	return mta
}

// submit sends a message by SMTP, with TLS to the services submission and submissions. It returns
// the first refused command with the code of its reply, or nothing if the message was accepted.
func submit(t *testing.T, addr, service string, config *tls.Config, credentials sasl.Client, to, text string) string {
	t.Helper()
	dial := map[string]func() (*smtp.Client, error){
		"smtp":        func() (*smtp.Client, error) { return smtp.Dial(addr) },
		"submission":  func() (*smtp.Client, error) { return smtp.DialStartTLS(addr, config) },
		"submissions": func() (*smtp.Client, error) { return smtp.DialTLS(addr, config) },
	}[service]
	c, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	data := func() error {
		w, err := c.Data()
		if err != nil {
			return err
		}
		_, err = io.WriteString(w, text)
		return errors.Join(err, w.Close())
	}
	for _, step := range []struct {
		command string
		run     func() error
	}{
		{"AUTH", func() error {
			if credentials == nil {
				return nil
			}
			return c.Auth(credentials)
		}},
		{"MAIL", func() error { return c.Mail("grace@example.org", nil) }},
		{"RCPT", func() error { return c.Rcpt(to, nil) }},
		{"DATA", data},
	} {
		err := step.run()
		if refusal, ok := errors.AsType[*smtp.SMTPError](err); ok {
			return fmt.Sprint(step.command, " ", refusal.Code)
		} else if err != nil {
			t.Fatalf("%s: %v", step.command, err)
		}
	}
	return ""
}

// A postfixPage has the parts of docs/guides/postfix.md.
type postfixPage struct{ command, listeners, main, services, nodes string }

// documentedPostfix reads the page. It replaces the names and addresses of a real machine: the page
// must contain each key of the map replace, which is replaced by its value.
func documentedPostfix(t *testing.T, replace map[string]string) postfixPage {
	t.Helper()
	text, err := os.ReadFile("../docs/guides/postfix.md")
	if err != nil {
		t.Fatal(err)
	}
	page, _, _ := strings.Cut(string(text), "\n## Exim")
	for old, now := range replace {
		if !strings.Contains(page, old) {
			t.Errorf("docs/guides/postfix.md does not have %s", old)
		}
		page = strings.ReplaceAll(page, old, now)
	}
	blocks := regexp.MustCompile("(?s)\n```[a-z]*\n(.*?)```\n").FindAllStringSubmatch(page, -1)
	if len(blocks) != 6 {
		t.Fatalf("docs/guides/postfix.md has %d blocks for Postfix, want 6", len(blocks))
	}
	return postfixPage{command: blocks[0][1], listeners: blocks[1][1], main: blocks[2][1], services: blocks[3][1], nodes: blocks[5][1]}
}

// serveNoStore serves Postfix's logins at the socket path, with a store that does not answer.
func serveNoStore(t *testing.T, path string) {
	t.Helper()
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o660); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() {
		done <- saslsocket.New(saslsocket.Options{Auth: noStore{}, MaxConnections: 10, MaxLogins: 10, Timeout: time.Minute, Log: zerolog.Nop()}).Serve(ctx, ln)
	}()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

type noStore struct{}

func (noStore) Mechanisms() []string { return auth.Mechanisms() }

func (noStore) LoginAs(context.Context, netip.Addr, auth.Credentials) (mailbox.User, error) {
	return mailbox.User{}, &mailbox.Error{Kind: mailbox.Unavailable, Op: "find user"}
}
