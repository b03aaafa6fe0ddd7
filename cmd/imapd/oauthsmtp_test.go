package main

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/textproto"
	"strings"
	"testing"
)

// startSMTP starts a server that accepts a token only with its owner's name, as Exchange Online does.
// The answers are from https://github.com/jstedfast/MailKit/issues/1770 and
// https://github.com/nextcloud/mail/pull/13668.
func (p *scriptedProvider) startSMTP(t *testing.T, switchedOff bool) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	answer := func(line string) string {
		encoded, isLogin := strings.CutPrefix(line, "AUTH XOAUTH2 ")
		response, _ := base64.StdEncoding.DecodeString(encoded)
		user, rest, _ := strings.Cut(strings.TrimPrefix(string(response), "user="), "\x01")
		switch {
		case !isLogin:
			return "250-mail.example.org\r\n250 AUTH LOGIN XOAUTH2"
		case switchedOff:
			return "535 5.7.139 Authentication unsuccessful, SmtpClientAuthentication is disabled for the Tenant."
		case rest != "auth=Bearer "+p.accessToken(user)+"\x01\x01":
			return "535 5.7.3 Authentication unsuccessful"
		}
		return "235 2.7.0 Authentication successful"
	}
	go func() {
		for {
			nc, err := listener.Accept()
			if err != nil {
				return
			}
			c := textproto.NewConn(nc)
			c.PrintfLine("220 mail.example.org Microsoft ESMTP MAIL Service ready")
			for line, err := c.ReadLine(); err == nil; line, err = c.ReadLine() {
				c.PrintfLine("%s", answer(line))
			}
			c.Close()
		}
	}()
	return listener.Addr().String()
}

// serverConfig writes the configuration of a node with IMAP and submission. scopes is a line of it.
func (p *scriptedProvider) serverConfig(t *testing.T, smtpOff bool, scopes string) (file string) {
	return writeTemp(t, fmt.Sprintf(`
listen = [{ address = "127.0.0.1:1143", protocol = "imap" }, { address = "127.0.0.1:1587", protocol = "submission" }]
[server]
data_dir = "."
[store]
reserve = "1MiB"
[auth]
argon2_memory = "8KiB"
[[upstream]]
name = "m365"
address = %q
submission = %q
tls = "none"
users = ["*@example.org"]
login = "oauth"
[upstream.oauth]
provider = "microsoft"
tenant = %q
issuer = %q
client_id = "id"
%s
`, strings.TrimPrefix(p.IMAP, "imap://"), p.startSMTP(t, smtpOff), scriptedTenant, p.URL, scopes))
}

const (
	onlySMTP  = `scopes = ["https://outlook.office.com/SMTP.Send", "offline_access"]`
	otherName = "u4711@example.org"
)

func TestSignInProvesEachProtocol(t *testing.T) {
	for name, c := range map[string]struct {
		account, scopes  string
		imapOff, smtpOff bool
		code             int
		want, unwanted   string
	}{
		"all work":           {account: oauthUser, want: "Signed in", unwanted: "warning"},
		"only the scope":     {account: oauthUser, scopes: onlySMTP, imapOff: true, want: "Signed in", unwanted: "warning"},
		"IMAP is off":        {account: oauthUser, imapOff: true, want: "warning: IMAP does not work", unwanted: "SMTP"},
		"SMTP is off":        {account: oauthUser, smtpOff: true, want: "SmtpClientAuthenticationDisabled $false", unwanted: "IMAP"},
		"all are off":        {account: oauthUser, scopes: onlySMTP, smtpOff: true, code: exitFailure, want: "5.7.139", unwanted: "IMAP"},
		"other sign-in name": {account: otherName, imapOff: true, want: "signed in as " + otherName, unwanted: "not saved"},
		"other mailbox":      {account: otherName, code: exitFailure, want: "signed in as " + otherName, unwanted: "Signed in"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startScripted(t, false, c.account)
			if c.imapOff {
				p.locked(func() { p.notConnected = 100 })
			}
			file := p.serverConfig(t, c.smtpOff, c.scopes)
			output := runAsPerson(t, c.code, c.want, "oauth", "login", oauthUser, "--no-browser", "-c", file)
			_, outcome, _ := strings.Cut(output, "Waiting...")
			if strings.Contains(outcome, c.unwanted) {
				t.Errorf("%q in %s", c.unwanted, outcome)
			}
		})
	}
}

// TestCheckTriesSMTPIfIMAPRefuses also shows that the name in an ID token is kept for later logins.
func TestCheckTriesSMTPIfIMAPRefuses(t *testing.T) {
	t.Parallel()
	p := startScripted(t, false, otherName)
	p.locked(func() { p.opaque = true })
	file := p.serverConfig(t, false, onlySMTP)
	runAsPerson(t, exitFailure, "add openid and profile", "oauth", "login", oauthUser, "--no-browser", "-c", file)

	file = p.serverConfig(t, false, strings.Replace(onlySMTP, "[", `["openid", "profile", `, 1))
	runAsPerson(t, 0, "signed in as "+otherName, "oauth", "login", oauthUser, "--no-browser", "-c", file)
	runAsPerson(t, exitNoLogin, "accepts the login", "check-upstream", "--user", oauthUser, "-c", file)
}

func TestOtherAccountReplacesNoGrant(t *testing.T) {
	t.Parallel()
	p := startScripted(t, false, otherName)
	args := []string{"oauth", "login", oauthUser, "--no-browser", "-c", p.serverConfig(t, false, onlySMTP)}
	runAsPerson(t, 0, "Signed in", args...)
	p.locked(func() { p.account = "admin@example.org" })
	runAsPerson(t, exitFailure, "the earlier grant stays", args...)
	p.locked(func() { p.account = otherName })
	runAsPerson(t, 0, "Signed in", args...)
}
