//go:build unix

package delivery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/emersion/go-sasl"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/saslsocket"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/mailbox"
)

// TestPostfix sets up Debian's Postfix with the commands and files in docs/guides/postfix.md, which it
// reads from there. Then mail is submitted and delivered, and unknown users are refused.
func TestPostfix(t *testing.T) {
	t.Parallel()
	mta, n := e2e.StartPostfix(t, node.Settings{"auth": {"throttle_base": "1ms"}}, "")

	exists := make(chan uint32, 10)
	c := e2e.Login(t, n, &imapclient.UnilateralDataHandler{Mailbox: func(data *imapclient.UnilateralDataMailbox) {
		if data.NumMessages != nil {
			exists <- *data.NumMessages
		}
	}})
	e2e.Select(t, c, "INBOX")
	idle, err := c.Idle()
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()

	// send sends a message and returns the refused command with the code of its reply; empty: none.
	send := func(service string, credentials sasl.Client, to, subject string) string {
		t.Helper()
		start := time.Now()
		refused := e2e.Submit(t, mta.Addr[service], service, e2e.Trust(t, n), credentials, to, e2e.Mail(subject))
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
	right, wrong := sasl.NewPlainClient("", e2e.User, e2e.Password), sasl.NewPlainClient("", e2e.User, "wrong")
	check(send("submission", right, e2e.User, "submitted"), "")
	e2e.AwaitUpdate(t, "EXISTS", exists, 1)
	check(send("submissions", sasl.NewLoginClient(e2e.User, e2e.Password), e2e.User, "submitted by TLS"), "")
	e2e.AwaitUpdate(t, "EXISTS", exists, 2)
	check(send("smtp", nil, e2e.User, "from elsewhere"), "")
	e2e.AwaitUpdate(t, "EXISTS", exists, 3)
	check(send("submission", wrong, e2e.User, "with a wrong password"), "AUTH 535")
	check(send("submission", nil, e2e.User, "without a password"), "RCPT 554")
	check(send("smtp", nil, nobody, "from elsewhere to nobody"), "RCPT 550")
	check(send("submission", right, nobody, "submitted to nobody"), "RCPT 550")

	for _, want := range []string{
		`login verified .*mechanism=PLAIN .*remote=127\.0\.0\.1 .*service=smtp .*user=` + e2e.User,
		`authentication failed .*reason=wrong-password .*remote=127\.0\.0\.1 .*user=` + e2e.User,
	} {
		e2e.Within(t, e2e.Soon, "the log of Starling has a line like "+want, func() bool { return regexp.MustCompile(want).MatchString(n.Log()) })
	}

	// If the server has a fault, clients must not be told that the password is wrong.
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	check(send("submission", right, e2e.User, "without Starling"), "AUTH 454")
	check(send("smtp", nil, e2e.User, "for a known user, without Starling"), "")
	check(send("smtp", nil, "grace@example.org", "for another user, without Starling"), "RCPT 450")
	serveNoStore(t, filepath.Join(mta.Queue, "starling", "auth"))
	check(send("submission", right, e2e.User, "without a store"), "AUTH 454")
}

// TestPostfixNodes delivers to two nodes on other machines, by the settings for several nodes in
// docs/guides/postfix.md. While one node is down, the other one gets all mail.
func TestPostfixNodes(t *testing.T) {
	t.Parallel()
	mta := e2e.NewPostfix(t)
	settings := e2e.OnPostgres(t)
	var nodes [2]*node.Node
	for i := range nodes {
		var err error
		if nodes[i], err = node.New(e2e.Binary, t.TempDir(), settings); err != nil {
			t.Fatal(err)
		}
	}
	logins, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	e2e.AddListeners(t, nodes[1], "[[listen]]\naddress = '"+logins+"'\nprotocol = 'sasl'\n")
	for _, n := range nodes {
		e2e.Serve(t, n)
	}
	if err := nodes[0].AddUser(t.Context(), e2e.User, e2e.Password); err != nil {
		t.Fatal(err)
	}
	page := e2e.DocumentedPostfix(t, e2e.OnThisMachine(mta, nodes[1], map[string]string{
		"10.0.0.1:24, 10.0.0.2:24": nodes[0].LMTP + ", " + nodes[1].LMTP, "imap-nodes:12345": logins,
	}))
	if err := mta.Start(t.Context(), page.Main+page.Nodes, page.Services); err != nil {
		t.Fatal(err)
	}
	send := func(subject, want string) {
		t.Helper()
		if got := e2e.Submit(t, mta.Addr["submission"], "submission", e2e.Trust(t, nodes[1]), sasl.NewPlainClient("", e2e.User, e2e.Password), e2e.User, e2e.Mail(subject)); got != want {
			t.Errorf("%s: refused: %q, want %q", subject, got, want)
		}
	}
	arrived := func(count uint32) {
		t.Helper()
		c := e2e.Login(t, nodes[1], nil)
		e2e.Within(t, e2e.Soon, fmt.Sprint(count, " messages"), func() bool {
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
	mta, n := e2e.StartPostfix(t, node.Settings{"quota": {"default_messages": 1}}, "")
	if out, err := n.Run(t.Context(), e2e.Mail("fills the mailbox"), "deliver", e2e.User); err != nil {
		t.Fatal(out, err)
	}
	if got := e2e.Submit(t, mta.Addr["smtp"], "smtp", nil, nil, e2e.User, e2e.Mail("too much")); got != "RCPT 450" {
		t.Errorf("refused: %q, want RCPT 450", got)
	}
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

type noStore struct {
	fakes.PlainLogins
}

func (noStore) Mechanisms() []string { return auth.Mechanisms() }

func (noStore) Authenticate(context.Context, netip.Addr, auth.Credentials) (auth.Login, error) {
	return auth.Login{}, &mailbox.Error{Kind: mailbox.Unavailable, Op: "find user"}
}
