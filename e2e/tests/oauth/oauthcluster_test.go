//go:build unix

package oauth

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/oidc"
	"github.com/starling-mail/starling/internal/admin"
)

// grantSettings are the settings of nodes in front of a Dovecot that accepts only tokens.
func grantSettings(p *oidc.Provider, d *oidc.Dovecot) node.Settings {
	oauth := map[string]any{"provider": "openid", "issuer": p.Issuer, "client_id": oidc.ClientID}
	return node.Settings{"upstream": {"cloud": map[string]any{"address": d.IMAP, "tls": "none", "users": []string{"*"}, "login": "oauth", "oauth": oauth}}}
}

// operate carries out an administrator's operation on a running node.
func operate[Out any](t *testing.T, n *node.Node, o admin.Operation[Out]) Out {
	t.Helper()
	client, err := admin.Dial(t.Context(), filepath.Join(filepath.Dir(n.ConfigFile), "control.sock"))
	e2e.Must(t, err)
	defer client.Close()
	out, err := client.Service.Do(t.Context(), o)
	e2e.Must(t, err)
	return out
}

// putGrant signs the test's user in, and returns the first refresh token.
func putGrant(t *testing.T, p *oidc.Provider, n *node.Node) string {
	t.Helper()
	token := p.SignIn(e2e.User)
	operate(t, n, admin.PutGrant{User: e2e.User, RefreshToken: token.RefreshToken, Scope: oidc.Scope})
	return token.RefreshToken
}

func issuePassword(t *testing.T, n *node.Node, device string) string {
	t.Helper()
	out, err := n.Run(t.Context(), "", "user", "app-password", "add", e2e.User, "--name", device)
	e2e.Must(t, err)
	return strings.TrimSpace(out)
}

// tryAppPassword returns a connection, and the answer to its login.
func tryAppPassword(t *testing.T, n *node.Node, secret string) (*e2e.RawConn, string) {
	t.Helper()
	nc, err := net.Dial("tcp", n.IMAP)
	e2e.Must(t, err)
	t.Cleanup(func() { nc.Close() })
	c := e2e.NewRaw(nc)
	c.Say(t, fmt.Sprintf("a LOGIN %q %q", e2e.User, secret))
	return c, c.Next(t, e2e.Soon)
}

func idleWithAppPassword(t *testing.T, n *node.Node, secret string) *e2e.RawConn {
	t.Helper()
	var c *e2e.RawConn
	e2e.Within(t, e2e.Soon, "the login works", func() bool {
		var answer string
		c, answer = tryAppPassword(t, n, secret)
		if !strings.HasPrefix(answer, "a OK") && !strings.HasPrefix(answer, "a NO [UNAVAILABLE]") {
			t.Fatal(answer)
		}
		return strings.HasPrefix(answer, "a OK")
	})
	c.Succeed(t, "SELECT INBOX")
	c.Say(t, "i IDLE")
	c.Until(t, "+")
	return c
}

// TestOAuthCluster: three nodes share a grant whose access tokens last 10 s, and whose refresh tokens
// work once. Clients stay connected and learn of all mail, while nodes are killed, Dovecot ends its
// connections, and the provider is down for longer than a token lasts.
func TestOAuthCluster(t *testing.T) {
	t.Parallel()
	p := oidc.Start(t, 10*time.Second)
	d := p.StartDovecot(dovecot.Config{Users: []string{e2e.User}}, nil)
	hooks, dir := e2e.NewNoticeLog(t, "127.0.0.1"), t.TempDir()
	settings := grantSettings(p, d)
	settings["store"] = map[string]any{"kind": "postgres", "postgres": map[string]any{"dsn": e2e.StartPostgres(t).URL("postgres"), "blobs": filepath.Join(dir, "blobs")}}
	settings["proxy"] = map[string]any{"oauth_key_file": e2e.WriteFile(t, dir, "oauth.key", strings.Repeat("A", 43)+"=\n")}
	settings["events"] = map[string]any{"lease": "3s"}
	settings["webhook"] = map[string]any{"all": hooks.Table(true, "messages.added", "watch")}
	settings["watch"] = map[string]any{"1": map[string]any{"users": []string{e2e.User}}}
	nodes, err := node.StartCluster(t.Context(), e2e.Binary, dir, 3, settings)
	e2e.Must(t, err)
	t.Cleanup(func() {
		e2e.Must(t, node.Close(nodes))
		for _, n := range nodes {
			if t.Failed() {
				t.Log(n.Log())
			}
		}
	})

	firstToken := putGrant(t, p, nodes[0])
	var clients []*e2e.RawConn
	var secrets []string
	for i, n := range nodes {
		secrets = append(secrets, issuePassword(t, nodes[0], fmt.Sprint("device ", i)))
		clients = append(clients, idleWithAppPassword(t, n, secrets[i]))
	}
	hooks.AwaitKind(t, 1, "watch.started")

	delivered := 0
	deliver := func() {
		delivered++
		e2e.DeliverAt(t, d.LMTP, e2e.User, e2e.Mail(fmt.Sprint("mail ", delivered)))
	}
	allHear := func() {
		t.Helper()
		for _, c := range clients {
			c.Until(t, fmt.Sprintf("* %d EXISTS", delivered)) // fails if the connection has ended
		}
	}
	// A kill between the provider's answer and the commit would cost the grant (TestOAuthCrashInRefresh),
	// so the faults come just after a refresh.
	afterRefresh := func() {
		t.Helper()
		begun := time.Now()
		e2e.Within(t, e2e.Soon, "the grant is refreshed", func() bool {
			return operate(t, nodes[2], admin.ListGrants{})[0].Refreshed.After(begun)
		})
	}
	deliver()
	allHear()

	for i := range 2 {
		afterRefresh()
		nodes[i].Kill()
		deliver()
		e2e.Must(t, nodes[i].Start(t.Context()))
		clients[i] = idleWithAppPassword(t, nodes[i], secrets[i])
		deliver()
		allHear()
	}

	afterRefresh()
	p.Stop()
	e2e.Within(t, e2e.Soon, "logins fail temporarily", func() bool {
		c, answer := tryAppPassword(t, nodes[1], secrets[1])
		c.Close()
		if !strings.HasPrefix(answer, "a OK") && !strings.HasPrefix(answer, "a NO [UNAVAILABLE]") {
			t.Fatal(answer)
		}
		return !strings.HasPrefix(answer, "a OK") && strings.Contains(nodes[1].Log(), "provider cannot be reached")
	})
	deliver()
	allHear()                                           // on connections whose tokens have expired
	_, _ = d.Doveadm(t.Context(), "", "kick", e2e.User) // as Microsoft does at the expiry
	deliver()
	p.Resume()
	allHear()
	for i := range delivered {
		hooks.AwaitMail(t, "INBOX", fmt.Sprint("mail ", i+1))
	}
	if strings.Contains(p.Log(), "revoked grant") {
		t.Error("a refresh token was used twice")
	}

	// Each node ends the clients of a revoked app password, and then those of a revoked grant.
	operate(t, nodes[0], admin.RevokeAppPassword{User: e2e.User, Name: "device 1"})
	clients[1].Until(t, "* BYE [EXPIRED]")
	p.Revoke(firstToken)
	for _, c := range []*e2e.RawConn{clients[0], clients[2]} {
		c.Until(t, `* BYE [ALERT] the OAuth grant was revoked: an administrator must sign in with "imapd oauth login `+e2e.User)
	}
	for _, n := range nodes {
		if strings.Contains(n.Log(), firstToken) {
			t.Error("the log has a refresh token")
		}
	}
}

// TestOAuthCrashInRefresh: a node dies before it has stored the provider's answer. A provider that
// allows each refresh token once then ends the grant. That costs one sign-in, and nothing else.
func TestOAuthCrashInRefresh(t *testing.T) {
	t.Parallel()
	p := oidc.Start(t, 0)
	d := p.StartDovecot(dovecot.Config{Users: []string{e2e.User}}, nil)
	n, err := node.New(e2e.Binary, t.TempDir(), grantSettings(p, d))
	e2e.Must(t, err)
	e2e.Serve(t, n)
	putGrant(t, p, n)
	secret := issuePassword(t, n, "scanner")

	killed := make(chan struct{})
	p.OnNextToken(func() {
		n.Kill()
		close(killed)
	})
	nc, err := net.Dial("tcp", n.IMAP)
	e2e.Must(t, err)
	defer nc.Close()
	fmt.Fprintf(nc, "a LOGIN %q %q\r\n", e2e.User, secret)
	<-killed
	e2e.Must(t, n.Start(t.Context()))
	e2e.Within(t, e2e.Soon, "the client is told to sign in", func() bool {
		_, answer := tryAppPassword(t, n, secret)
		return strings.HasPrefix(answer, "a NO [ALERT] the OAuth grant was revoked")
	})

	_, err = n.Run(t.Context(), "", "check-upstream", "--user", e2e.User)
	if err == nil || !strings.Contains(err.Error(), "exit status 4") || !strings.Contains(err.Error(), "imapd oauth login "+e2e.User) {
		t.Errorf("check-upstream: %v", err)
	}
	e2e.Within(t, e2e.Soon, "the status has the grant and its remedy", func() bool {
		out, err := n.Run(t.Context(), "", "status")
		return err != nil && strings.Contains(out, "the OAuth grant was revoked") && strings.Contains(out, "imapd oauth login "+e2e.User)
	})

	putGrant(t, p, n)
	idleWithAppPassword(t, n, secret)
	_, err = n.Run(t.Context(), "", "check-upstream", "--user", e2e.User, "--connections", "1")
	e2e.Must(t, err)
}

// TestOAuthKey: a backup has neither the key nor readable tokens. Without the key logins fail
// temporarily, and with it the grant works again.
func TestOAuthKey(t *testing.T) {
	t.Parallel()
	p := oidc.Start(t, 0)
	d := p.StartDovecot(dovecot.Config{Users: []string{e2e.User}}, nil)
	n, err := node.New(e2e.Binary, t.TempDir(), grantSettings(p, d))
	e2e.Must(t, err)
	e2e.Serve(t, n)
	token := p.SignIn(e2e.User)
	operate(t, n, admin.PutGrant{User: e2e.User, RefreshToken: token.RefreshToken, AccessToken: token.AccessToken, Expiry: token.Expiry})
	secret := issuePassword(t, n, "scanner")
	idleWithAppPassword(t, n, secret).Close()

	_, err = n.Run(t.Context(), "", "watch", "--upstream", "imap://"+d.IMAP, "--upstream-plaintext", "--user", e2e.User,
		"--password-file", e2e.WriteFile(t, t.TempDir(), "password", e2e.Password))
	if err == nil || !strings.Contains(err.Error(), "Give --token-file") {
		t.Errorf("a password for the server itself: %v", err)
	}

	keyFile := filepath.Join(filepath.Dir(n.ConfigFile), "data", "oauth.key")
	key, err := os.ReadFile(keyFile)
	e2e.Must(t, err)
	backups := filepath.Join(t.TempDir(), "backups")
	_, err = n.Run(t.Context(), "", "backup", backups)
	e2e.Must(t, err)
	copied := n.Log()
	e2e.Must(t, filepath.WalkDir(backups, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		copied += string(content)
		return err
	}))
	for _, hidden := range []string{strings.TrimSpace(string(key)), token.RefreshToken, token.AccessToken} {
		if strings.Contains(copied, hidden) {
			t.Errorf("the backup or the log has %q", hidden)
		}
	}

	e2e.Must(t, n.Close())
	e2e.Must(t, os.Remove(keyFile))
	e2e.Must(t, n.Start(t.Context()))
	if _, answer := tryAppPassword(t, n, secret); !strings.HasPrefix(answer, "a NO [UNAVAILABLE] Account is temporarily unavailable") {
		t.Error(answer)
	}
	if list := operate(t, n, admin.ListGrants{}); list[0].State != "no-key" || !strings.Contains(list[0].Detail, keyFile) {
		t.Errorf("%+v", list)
	}
	e2e.Must(t, os.WriteFile(keyFile, key, 0o600))
	idleWithAppPassword(t, n, secret)
}
