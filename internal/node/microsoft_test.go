package node

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/upstreamtest"
)

// A cloud is a provider with mail servers that give the answers of Microsoft 365, as documented. Its
// IMAP server is a front for a Starling that has the mail.
type cloud struct {
	issuer, imap, pop3, smtp string
	ntfy                     string // a server for phones, whose requests go to phones
	phones                   chan string
	mail                     string // the IMAP server behind the front; the password is "secret"

	mu        sync.Mutex
	life      int                  // of access tokens, in seconds
	expiry    map[string]time.Time // by access token
	refusal   string               // of the provider; empty: none
	overrides map[string]string    // the answer to all logins, by protocol
	logins    int                  // attempts
	sessions  map[net.Conn]bool    // of IMAP
}

func startCloud(t *testing.T, users ...string) *cloud {
	c := &cloud{mail: upstreamtest.StarlingFor(t, users...), life: 3600,
		expiry: map[string]time.Time{}, overrides: map[string]string{}, sessions: map[net.Conn]bool{}}
	provider := httptest.NewServer(http.HandlerFunc(c.issue))
	t.Cleanup(provider.Close)
	c.issuer = provider.URL
	c.phones = make(chan string, 100)
	ntfy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		c.phones <- r.URL.Path + string(body)
	}))
	t.Cleanup(ntfy.Close)
	c.ntfy = ntfy.URL
	c.imap, c.pop3, c.smtp = listenFor(t, c.serveIMAP), listenFor(t, c.servePOP3), listenFor(t, c.serveSMTP)
	return c
}

// A dialogue is one side of a connection with lines.
type dialogue struct {
	net.Conn
	r *bufio.Reader
}

func (d dialogue) say(lines ...string) { io.WriteString(d, strings.Join(lines, "\r\n")+"\r\n") }

// hear returns "" at the end of the connection.
func (d dialogue) hear() string {
	line, _ := d.r.ReadString('\n')
	return strings.TrimSpace(line)
}

func listenFor(t *testing.T, serve func(dialogue)) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			nc, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer nc.Close()
				serve(dialogue{nc, bufio.NewReader(nc)})
			}()
		}
	}()
	return ln.Addr().String()
}

func (c *cloud) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *cloud) issue(w http.ResponseWriter, _ *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if c.refusal != "" {
		w.WriteHeader(http.StatusBadRequest)
		io.WriteString(w, c.refusal)
		return
	}
	token := fmt.Sprint(strings.Repeat("eyJ0", 400), len(c.expiry)) // too long for one SMTP command
	c.expiry[token] = time.Now().Add(time.Duration(c.life) * time.Second)
	fmt.Fprintf(w, `{"token_type":"Bearer","expires_in":%d,"access_token":%q,"refresh_token":"0.AR8A"}`, c.life, token)
}

// expire ends all access tokens early, and their IMAP connections.
func (c *cloud) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for token := range c.expiry {
		c.expiry[token] = time.Time{}
	}
	for nc := range c.sessions {
		endSession(nc)
	}
}

func endSession(nc net.Conn) {
	io.WriteString(nc, "* BYE Session invalidated - AccessTokenExpired\r\n")
	nc.Close()
}

// check judges a message of XOAUTH2. answer is empty if it is accepted.
func (c *cloud) check(protocol, message, refusal string) (user string, expiry time.Time, answer string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logins++
	plain, _ := base64.StdEncoding.DecodeString(message)
	user, token, _ := strings.Cut(strings.Trim(strings.TrimPrefix(string(plain), "user="), "\x01"), "\x01auth=Bearer ")
	if c.overrides[protocol] != "" {
		return "", expiry, c.overrides[protocol]
	}
	if !time.Now().Before(c.expiry[token]) {
		return "", expiry, refusal
	}
	return user, c.expiry[token], ""
}

// googleChallenge is the JSON in base64 with which Google begins to refuse a token.
var googleChallenge = base64.StdEncoding.EncodeToString([]byte(`{"status":"400","schemes":"Bearer","scope":"https://mail.google.com/"}`))

func (c *cloud) serveIMAP(d dialogue) {
	d.say("* OK The Microsoft Exchange IMAP4 service is ready.")
	for line := d.hear(); line != ""; line = d.hear() {
		tag, command, _ := strings.Cut(line, " ")
		message, isToken := strings.CutPrefix(command, "AUTHENTICATE XOAUTH2 ")
		switch {
		case command == "CAPABILITY":
			d.say("* CAPABILITY IMAP4 IMAP4rev1 AUTH=PLAIN AUTH=XOAUTH2 SASL-IR UIDPLUS ID IDLE NAMESPACE LITERAL+", tag+" OK CAPABILITY completed.")
		case !isToken:
			d.say(tag + " NO " + strings.Fields(command)[0] + " failed.")
		default:
			user, expiry, answer := c.check("imap", message, "NO AUTHENTICATE failed.")
			if answer == "" {
				c.passOn(d, tag, user, expiry)
				return
			}
			if strings.HasPrefix(answer, "OK") {
				d.say(tag + " " + answer)
				refuseCommands(d)
				return
			}
			if strings.Contains(answer, "(Failure)") { // Google
				d.say("+ " + googleChallenge)
				d.hear()
			}
			d.say(tag + " " + answer)
		}
	}
}

// refuseCommands is Exchange after a login with another account's token.
func refuseCommands(d dialogue) {
	for line := d.hear(); line != ""; line = d.hear() {
		tag, command, _ := strings.Cut(line, " ")
		if command == "CAPABILITY" {
			d.say("* CAPABILITY IMAP4rev1 NAMESPACE", tag+" OK CAPABILITY completed.")
		} else {
			d.say(tag + " BAD User is authenticated but not connected.")
		}
	}
}

// passOn connects a client with the mail until its token expires.
func (c *cloud) passOn(d dialogue, tag, user string, expiry time.Time) {
	nc, err := net.Dial("tcp", c.mail)
	if err != nil {
		return
	}
	defer nc.Close()
	back := dialogue{nc, bufio.NewReader(nc)}
	back.hear()
	back.say("a LOGIN " + user + " secret")
	back.hear()
	c.set(func() { c.sessions[d.Conn] = true })
	defer c.set(func() { delete(c.sessions, d.Conn) })
	d.say(tag + " OK AUTHENTICATE completed.")
	defer time.AfterFunc(time.Until(expiry), func() { endSession(d.Conn) }).Stop()
	go io.Copy(d.Conn, back.r)
	io.Copy(nc, d.r)
}

func (c *cloud) servePOP3(d dialogue) {
	d.say("+OK The Microsoft Exchange POP3 service is ready.")
	for line := d.hear(); line != ""; line = d.hear() {
		switch line {
		case "CAPA":
			d.say("+OK", "TOP", "UIDL", "SASL PLAIN XOAUTH2", "USER", ".")
		case "AUTH XOAUTH2": // the token must be on its own line
			d.say("+ ")
			_, _, answer := c.check("pop3", d.hear(), "-ERR Authentication failure: unknown user name or bad password.")
			if answer == "" {
				answer = "+OK User successfully authenticated."
			}
			d.say(answer)
		case "STAT":
			d.say("+OK 0 0")
		default:
			d.say("-ERR Protocol error. Connection is closed. 10")
		}
	}
}

func (c *cloud) serveSMTP(d dialogue) {
	d.say("220 outlook.example Microsoft ESMTP MAIL Service ready")
	for line := d.hear(); line != ""; line = d.hear() {
		switch {
		case strings.HasPrefix(line, "EHLO"):
			d.say("250-outlook.example", "250-AUTH LOGIN XOAUTH2", "250 8BITMIME")
		case line == "AUTH XOAUTH2":
			d.say("334 ")
			_, _, answer := c.check("smtp", d.hear(), "535 5.7.3 Authentication unsuccessful")
			if strings.Contains(answer, "BadCredentials") { // Google
				d.say("334 " + googleChallenge)
				d.hear()
			}
			if answer == "" {
				answer = "235 2.7.0 Authentication successful"
			}
			d.say(answer)
		default:
			d.say("250 2.1.0 OK")
		}
	}
}
