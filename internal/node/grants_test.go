package node

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

const bridgedUser = "ada@example.org"

// A bridge is a running node in front of a cloud. The users of example.org have login = "oauth", and
// those of pass.example an ordinary backend.
type bridge struct {
	*Server
	t     *testing.T
	cloud *cloud
}

// startBridge starts a bridge with further keys in [upstream.oauth].
func startBridge(t *testing.T, oauth string) *bridge {
	t.Parallel()
	c := startCloud(t, bridgedUser, "sales@example.org")
	settings := load(t, fmt.Sprintf(`
[[listen]]
address = "127.0.0.1:0"
protocol = "imap"
[[listen]]
address = "127.0.0.1:0"
protocol = "pop3"
[[listen]]
address = "127.0.0.1:0"
protocol = "submission"
[imap]
plaintext_auth = "loopback"
[push]
ntfy = [%[6]q]
[[upstream]]
name = "plain"
address = %[1]q
tls = "none"
users = ["*@pass.example"]
[[upstream]]
name = "cloud"
address = %[1]q
pop3 = %[2]q
submission = %[3]q
tls = "none"
users = ["*@example.org"]
login = "oauth"
[upstream.oauth]
provider = "microsoft"
issuer = %[4]q
client_id = "id"
%[5]s
`, c.imap, c.pop3, c.smtp, c.issuer, oauth, c.ntfy))
	settings.Auth.Throttle = false
	writeEmptyStores(t, settings)
	s, err := Start(t.Context(), settings, Options{})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.Run(t.Context(), nil) }()
	t.Cleanup(func() {
		if err := errors.Join(<-ended, s.Close()); err != nil {
			t.Error(err)
		}
	})
	return &bridge{s, t, c}
}

func operate[Out any](b *bridge, o admin.Operation[Out]) Out {
	b.t.Helper()
	out, err := b.admin.Do(b.t.Context(), o)
	if err != nil {
		b.t.Fatal(err)
	}
	return out
}

func (b *bridge) signIn() {
	operate(b, admin.PutGrant{User: bridgedUser, RefreshToken: "0.AR8A"})
}

func (b *bridge) issue(user, device string) string {
	return operate(b, admin.AddAppPassword{User: user, Name: device}).Password
}

func (b *bridge) dial(address string) dialogue {
	nc, err := net.Dial("tcp", address)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(testTimeout))
	d := dialogue{nc, bufio.NewReader(nc)}
	d.hear()
	return d
}

// logIn checks the beginning of the answer to a login, without its tag.
func (b *bridge) logIn(protocol, user, password, want string) dialogue {
	b.t.Helper()
	d := b.dial(b.Addresses()[protocol])
	plain := base64.StdEncoding.EncodeToString([]byte("\x00" + user + "\x00" + password))
	if protocol == "imap" {
		d.say("a AUTHENTICATE PLAIN " + plain)
	} else {
		d.say("AUTH PLAIN " + plain)
	}
	if got := strings.TrimPrefix(d.hear(), "a "); !strings.HasPrefix(got, want) {
		b.t.Fatalf("%s: %q, want %q", protocol, got, want)
	}
	return d
}

// await reads up to a line that begins with prefix.
func (b *bridge) await(d dialogue, prefix string) {
	b.t.Helper()
	var seen []string
	for line := d.hear(); !strings.HasPrefix(line, prefix); line = d.hear() {
		if line == "" {
			b.t.Fatalf("no %q after %q", prefix, seen)
		}
		seen = append(seen, line)
	}
}

// awaitEnd waits until the node has closed a connection.
func (b *bridge) awaitEnd(d dialogue) {
	b.t.Helper()
	for {
		_, err := d.r.ReadString('\n')
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			b.t.Fatal("the connection stays")
		}
		if err != nil {
			return
		}
	}
}

func (b *bridge) idle(user, password string) dialogue {
	b.t.Helper()
	d := b.logIn("imap", user, password, "OK")
	d.say("b SELECT INBOX", "c IDLE")
	b.await(d, "b OK")
	b.await(d, "+")
	return d
}

const appendMail = "APPEND INBOX {14+}\r\nSubject: x\r\n\r\n"

func (b *bridge) deliver(user string) {
	d := b.dial(b.cloud.mail)
	d.say("a LOGIN "+user+" secret", "b "+appendMail)
	b.await(d, "b OK")
}

func TestBridgeOutlivesTokens(t *testing.T) {
	b := startBridge(t, "")
	b.signIn()
	password := b.issue(bridgedUser, "phone")
	client := b.idle(bridgedUser, password)
	for i := range 3 {
		b.cloud.expire()
		b.deliver(bridgedUser)
		b.await(client, fmt.Sprintf("* %d EXISTS", i+1))
	}
	b.logIn("pop3", bridgedUser, password, "+OK")
	b.cloud.expire()
	b.logIn("submission", bridgedUser, password, "235")
}

func TestBridgeOutlivesShortRefusal(t *testing.T) {
	b := startBridge(t, "")
	b.signIn()
	client := b.idle(bridgedUser, b.issue(bridgedUser, "phone"))
	b.cloud.set(func() { b.cloud.overrides["imap"] = "NO AUTHENTICATE failed." })
	b.cloud.expire()
	testwait.Until(t, "the refusal is listed", func() bool { return operate(b, admin.ListGrants{})[0].State == grant.ServerRefused })
	b.deliver(bridgedUser)
	b.cloud.set(func() { clear(b.cloud.overrides) })
	b.await(client, "* 1 EXISTS")
}

func TestBridgeServesPhones(t *testing.T) {
	b := startBridge(t, "")
	b.signIn()
	operate(b, admin.AddDevice{User: bridgedUser, Device: push.Device{Kind: push.Ntfy, Topic: "adas-phone", Folders: []string{mailbox.Inbox}}})
	testwait.Until(t, "the watch has begun", func() bool {
		stats := b.watches.Stats()
		return stats.Accounts == 1 && stats.Looks > 0 && stats.Failing == 0
	})

	// Only one mail: each further one would postpone the notice.
	b.deliver(bridgedUser)
	select {
	case notice := <-b.cloud.phones:
		if !strings.Contains(notice, "adas-phone") {
			t.Errorf("the notice has another topic: %q", notice)
		}
	case <-time.After(testTimeout):
		t.Errorf("no notice; the watches: %+v, %v", b.watches.Stats(), b.watches.Failures())
	}
}

func TestBridgeReplacesConnections(t *testing.T) {
	b := startBridge(t, "")
	b.cloud.life = 4
	b.signIn()
	password := b.issue(bridgedUser, "phone")
	client := b.idle(bridgedUser, password)
	testwait.Until(t, "the first two tokens have expired", func() (expired bool) {
		b.cloud.set(func() { expired = len(b.cloud.expiry) > 3 })
		return expired
	})
	b.deliver(bridgedUser)
	b.await(client, "* 1 EXISTS")
}

func TestBridgeRefusals(t *testing.T) {
	b := startBridge(t, "")
	password := b.issue(bridgedUser, "phone")
	b.logIn("imap", bridgedUser, password, `NO [ALERT] there is no OAuth grant: an administrator must sign in with "imapd oauth login ada@example.org"`)
	b.signIn()

	b.logIn("imap", bridgedUser, "secret", "NO [ALERT] this server uses OAuth")
	b.logIn("imap", "nobody@example.org", "secret", "NO [ALERT] this server uses OAuth")
	b.logIn("pop3", bridgedUser, "secret", "-ERR [AUTH] this server uses OAuth")
	b.logIn("submission", "sales@example.org", password, "535 5.7.8 wrong user name or app password")
	b.logIn("imap", "ada*master@example.org", password, "NO [AUTHENTICATIONFAILED]")
	d := b.dial(b.Addresses()["imap"])
	d.say("a AUTHENTICATE PLAIN " + base64.StdEncoding.EncodeToString([]byte("sales@example.org\x00ada@example.org\x00"+password)))
	b.await(d, "a NO [AUTHORIZATIONFAILED]")
	b.cloud.set(func() {
		if b.cloud.logins+len(b.cloud.expiry) > 0 {
			t.Errorf("refused clients have caused %d logins and %d tokens", b.cloud.logins, len(b.cloud.expiry))
		}
	})
	b.logIn("imap", "bob@pass.example", "secret", "NO [ALERT] wrong user name or password, or the mail server accepts only OAuth")

	const (
		disabled = "535 5.7.139 Authentication unsuccessful, SmtpClientAuthentication is disabled for the Tenant."
		busy     = "432 4.3.2 Concurrent connections limit exceeded."
		refused  = "your password is right, but the mail server refuses the OAuth token"
	)
	failed := b.auth.Stats().Failed
	for _, c := range []struct{ listener, protocol, answer, want string }{
		{"imap", "imap", "NO User is authenticated but not connected.", "NO [UNAVAILABLE]"},
		{"imap", "imap", "BAD User is authenticated but not connected.", "NO [UNAVAILABLE]"},
		{"imap", "imap", "OK AUTHENTICATE completed.", "NO [UNAVAILABLE]"},
		{"pop3", "pop3", "-ERR User is authenticated but not connected.", "-ERR [SYS/TEMP]"},
		{"submission", "smtp", disabled, disabled},
		{"submission", "smtp", busy, busy},
		{"imap", "imap", "NO [AUTHENTICATIONFAILED] Invalid credentials (Failure)", "NO [ALERT] your password is right"},
		{"submission", "smtp", "535 5.7.8 Username and Password not accepted. https://support.google.com/mail/?p=BadCredentials", "454 4.7.0 " + refused},
		{"pop3", "pop3", "-ERR Authentication failure: unknown user name or bad password.", "-ERR [SYS/TEMP] " + refused},
	} {
		b.cloud.set(func() { b.cloud.overrides = map[string]string{c.protocol: c.answer} })
		b.logIn(c.listener, bridgedUser, password, c.want)
		if g := operate(b, admin.ListGrants{})[0]; c.answer == disabled && !strings.Contains(g.Remedy, "Set-CASMailbox "+bridgedUser) {
			t.Errorf("%+v", g)
		}
	}
	if b.auth.Stats().Failed != failed {
		t.Error("the right password counts as wrong")
	}

	b.cloud.set(func() {
		b.cloud.overrides = map[string]string{"imap": "OK AUTHENTICATE completed.", "pop3": "-ERR", "smtp": disabled}
	})
	_, err := b.admin.Do(t.Context(), admin.PutGrant{User: "sales@example.org", Delegate: bridgedUser})
	if err == nil || !strings.Contains(err.Error(), "needs full access") {
		t.Errorf("a delegate without access: %v", err)
	}

	b.cloud.set(func() { clear(b.cloud.overrides) })
	client := b.idle(bridgedUser, password)
	b.cloud.set(func() {
		b.cloud.refusal = `{"error":"invalid_grant","error_description":"AADSTS70043: The refresh token has expired."}`
	})
	b.cloud.expire()
	b.await(client, "* BYE [ALERT] the OAuth grant has expired")
	b.logIn("submission", bridgedUser, password, "535 5.7.8 the OAuth grant has expired")
}

func TestBridgeEndsClients(t *testing.T) {
	b := startBridge(t, "")
	b.signIn()
	kept := b.issue(bridgedUser, "kept")
	keptIMAP, keptPOP3 := b.idle(bridgedUser, kept), b.logIn("pop3", bridgedUser, kept, "+OK")
	lost := b.issue(bridgedUser, "lost")
	lostIMAP, lostPOP3 := b.idle(bridgedUser, lost), b.logIn("pop3", bridgedUser, lost, "+OK")
	operate(b, admin.RevokeAppPassword{User: bridgedUser, Name: "lost"})
	b.await(lostIMAP, "* BYE [EXPIRED]")
	b.awaitEnd(lostPOP3)
	b.logIn("imap", bridgedUser, lost, "NO [AUTHENTICATIONFAILED]")
	b.deliver(bridgedUser)
	b.await(keptIMAP, "* 1 EXISTS")
	keptPOP3.say("STAT")
	b.await(keptPOP3, "+OK 0 0")

	operate(b, admin.PutGrant{User: "sales@example.org", Delegate: bridgedUser})
	shared := b.idle("sales@example.org", b.issue("sales@example.org", "tickets"))
	b.deliver("sales@example.org")
	b.await(shared, "* 1 EXISTS")
	operate(b, admin.RemoveGrant{User: bridgedUser})
	b.await(keptIMAP, "* BYE [ALERT] there is no OAuth grant")
	b.await(shared, "* BYE [ALERT] there is no OAuth grant")
	b.awaitEnd(keptPOP3)

	b.signIn()
	keptIMAP = b.idle(bridgedUser, kept)
	operate(b, admin.RemoveUser{User: bridgedUser})
	b.await(keptIMAP, "* BYE")
	if list := operate(b, admin.ListGrants{}); len(list) != 1 || list[0].User != "sales@example.org" {
		t.Errorf("%+v", list)
	}
}

func TestBridgeForTenant(t *testing.T) {
	b := startBridge(t, "application = true\ntenant = 'example.org'\nclient_secret = 's'")
	password := b.issue(bridgedUser, "phone")
	client := b.idle(bridgedUser, password)
	b.logIn("imap", "sales@example.org", password, "NO [AUTHENTICATIONFAILED]")
	if _, err := b.upstreamMailbox(t.Context(), bridgedUser, "INBOX"); err != nil || !b.canWatch(bridgedUser) {
		t.Errorf("a phone gets no notices: %v", err)
	}

	// The record in the store is no account with mail, and its app passwords stay with their mailbox.
	operate(b, admin.NewUser{Name: "local@example.net"})
	for _, o := range []admin.Operation[admin.None]{
		admin.SetPassword{User: bridgedUser, Password: "own password"},
		admin.SetQuota{User: bridgedUser},
		admin.SetAliases{User: bridgedUser, Aliases: []string{"other@example.org"}},
	} {
		if _, err := b.admin.Do(t.Context(), o); mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("%T: %v", o, err)
		}
	}
	for from, to := range map[string]string{bridgedUser: "sales@example.org", "local@example.net": "sales@example.org"} {
		_, err := b.admin.Do(t.Context(), admin.RenameUser{User: from, To: to})
		if mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("rename %s: %v", from, err)
		}
	}
	_, err := b.admin.Do(t.Context(), admin.AddAppPassword{User: "*@example.org", Name: "all"})
	if mailbox.KindOf(err) != mailbox.Cannot {
		t.Errorf("a password for a pattern: %v", err)
	}
	_, err = b.admin.Do(t.Context(), admin.RenameDomain{User: "@example.net", To: "@example.org"})
	if mailbox.KindOf(err) != mailbox.Cannot {
		t.Errorf("rename the domain: %v", err)
	}
	if _, err := b.admin.Do(t.Context(), admin.ListMailboxes{User: bridgedUser}); mailbox.KindOf(err) != mailbox.Cannot {
		t.Errorf("mailboxes: %v", err)
	}
	if err := b.admin.Delivery.Deliver(t.Context(), bridgedUser, "", strings.NewReader("Subject: x\r\n\r\n")); err == nil {
		t.Error("mail is delivered to the store")
	}

	operate(b, admin.SetDisabled{User: bridgedUser, Disabled: true})
	b.await(client, "* BYE [CONTACTADMIN]")
	if err := b.sourceAccess(t.Context(), bridgedUser); mailbox.KindOf(err) != mailbox.NoPerm {
		t.Errorf("the phone of a disabled user: %v", err)
	}
	operate(b, admin.RemoveUser{User: bridgedUser})
	if err := b.sourceAccess(t.Context(), bridgedUser); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("the phone of a removed user: %v", err)
	}
}
