//go:build unix

package delivery

import (
	"cmp"
	"fmt"
	"net"
	"net/textproto"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/postfix"
)

// TestUnusualMail sends each mail directly to a backend, and through a pool. A mail that the backend
// delivers must arrive through the pool too, and no mail may disturb the pool.
func TestUnusualMail(t *testing.T) {
	t.Parallel()
	var users []string
	for i := range 10 {
		users = append(users, fmt.Sprint("user", i))
	}
	mails := slices.Concat(unusualSenders(), unusualRecipients(), unusualMessages())
	for name, startBackend := range map[string]func(*testing.T, []string) backend{
		"Dovecot": startDovecot,
		"Cyrus":   startCyrus,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startPool(t, startBackend(t, users), users)
			t.Run("LMTP", func(t *testing.T) {
				p.compare(t, mails, byLMTP(p.backend.lmtp), byLMTP(p.node.LMTP))
			})
			for _, utf8 := range []string{"no", "yes"} {
				t.Run("Postfix with smtputf8_enable="+utf8, func(t *testing.T) {
					e2e.SkipIfShort(t)
					p.compare(t, mails, byPostfix(t, p.backend.lmtp, utf8), byPostfix(t, p.node.LMTP, utf8))
				})
			}
		})
	}
}

type backend struct {
	imap, lmtp  string // host:port
	stripDomain bool   // its users have no domain
}

func startDovecot(t *testing.T, users []string) backend {
	var addresses []string
	for _, user := range users {
		addresses = append(addresses, user+"@example.org")
	}
	server := e2e.StartDovecot(t, dovecot.Config{Services: true, NoSync: true}, addresses...)
	return backend{imap: server.IMAP, lmtp: server.LMTP}
}

func startCyrus(t *testing.T, users []string) backend {
	server, err := cyrus.Start(t.Context(), cyrus.Config{Users: users, Password: e2e.Password, LMTP: true})
	e2e.Started(t, server, err, cyrus.ErrMissing)
	return backend{imap: server.IMAP, lmtp: server.LMTP, stripDomain: true}
}

// A pool is a node in front of two addresses of one backend, with a client for each user.
type pool struct {
	backend backend
	node    *node.Node
	users   []string
	clients []*e2e.Raw
}

func startPool(t *testing.T, b backend, users []string) *pool {
	second, err := netproxy.Listen("127.0.0.1", b.imap, netproxy.Faults{})
	e2e.Must(t, err)
	t.Cleanup(func() { second.Close() })
	_, lmtpPort, err := net.SplitHostPort(b.lmtp)
	e2e.Must(t, err)
	upstream := map[string]any{
		"servers":      []string{b.imap, second.Addr()},
		"tls":          "none",
		"users":        []string{"*"},
		"strip_domain": b.stripDomain,
		"lmtp":         ":" + lmtpPort,
	}
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"auth":     {"default_domain": "example.org"},
		"upstream": {"pool": upstream},
	})
	e2e.Must(t, err)
	e2e.Serve(t, n)
	p := &pool{backend: b, node: n, users: users}
	for _, user := range users {
		p.clients = append(p.clients, e2e.RawSession(t, n.IMAP, user+"@example.org", "SELECT INBOX"))
		e2e.DeliverAt(t, n.LMTP, user+"@example.org", e2e.Mail("ordinary")) // only such users' failures count
	}
	return p
}

// A transport sends a mail to a user.
type transport func(t *testing.T, mail unusualMail, user string) result

// A result is the fate of a mail. With several recipients, it is the best one.
type result struct {
	status string // as in Postfix's log
	reply  string
}

const (
	sent     = "sent"
	deferred = "deferred"
	bounced  = "bounced"
)

func (p *pool) compare(t *testing.T, mails []unusualMail, direct, proxied transport) {
	for _, mail := range mails {
		want := direct(t, mail, p.users[0])
		got := proxied(t, mail, p.users[0])
		t.Logf("%s: directly %.70q, through the pool %.70q", mail.name, want, got)
		isAsGood := got.status == sent || got.status == want.status
		isRefusedOnPurpose := mail.overLimit && got.status == bounced
		if !isAsGood && !isRefusedOnPurpose {
			t.Errorf("%s: got %.200q, want %.200q", mail.name, got, want)
		}
		if got.status == sent && testing.Short() {
			continue
		}
		for _, user := range p.users[1:] {
			proxied(t, mail, user)
		}
		p.checkUndisturbed(t, mail.name)
	}
}

func (p *pool) checkUndisturbed(t *testing.T, after string) {
	list := e2e.Administer(t, p.node, "", "upstream", "list")
	if strings.Contains(list, "failing") {
		t.Fatalf("%s: want no failing server, got\n%s", after, list)
	}
	for i, client := range p.clients {
		if _, err := client.Try("NOOP"); err != nil {
			t.Fatalf("%s: want %s to stay connected, got %v", after, p.users[i], err)
		}
	}
}

func byLMTP(address string) transport {
	return func(t *testing.T, mail unusualMail, user string) result {
		return transact(t, address, "LHLO", mail, user)
	}
}

// byPostfix starts a Postfix that passes all mail to an LMTP server.
func byPostfix(t *testing.T, lmtp, utf8 string) transport {
	mta := e2e.NewPostfix(t)
	settings := []string{
		"virtual_mailbox_domains = example.org",
		"virtual_transport = lmtp:inet:" + lmtp,
		"smtputf8_enable = " + utf8,
		"myorigin = example.org",
		"enable_long_queue_ids = yes", // short ones are reused
		"in_flow_delay = 0",
		"smtpd_error_sleep_time = 0",
	}
	e2e.Must(t, mta.Start(t.Context(), strings.Join(settings, "\n")+"\n", ""))
	return func(t *testing.T, mail unusualMail, user string) result {
		submitted := transact(t, mta.Addr["smtp"], "EHLO", mail, user)
		_, queueID, isQueued := strings.Cut(submitted.reply, "queued as ")
		if !isQueued {
			return submitted
		}
		return awaitResult(t, mta, queueID)
	}
}

// awaitResult reads the result of a mail from Postfix's log.
func awaitResult(t *testing.T, mta *postfix.Server, queueID string) (best result) {
	finished := regexp.MustCompile(queueID + `: (removed|.* status=deferred)`)
	e2e.Within(t, 2*time.Minute, "Postfix tries to deliver "+queueID, func() bool {
		return finished.MatchString(mta.Log())
	})
	attempt := regexp.MustCompile(queueID + `: .* status=(\w+) (.*)`)
	for _, match := range attempt.FindAllStringSubmatch(mta.Log(), -1) {
		if best.status != sent {
			best = result{status: match[1], reply: match[2]}
		}
	}
	return best
}

// transact sends a mail by SMTP or LMTP, on a connection of its own.
func transact(t *testing.T, address, hello string, mail unusualMail, user string) (last result) {
	conn, err := textproto.Dial("tcp", address)
	e2e.Must(t, err)
	defer conn.Close()
	_, _, err = conn.ReadResponse(220)
	e2e.Must(t, err)

	last = exchange(conn, hello+" client.example\r\n")
	if last.status != sent {
		t.Fatalf("%s: got %q, want 250", hello, last.reply)
	}
	last = exchange(conn, "MAIL FROM:"+cmp.Or(mail.from, "<a@example.net>")+"\r\n")
	if last.status != sent {
		return last
	}
	if mail.to == nil {
		mail.to = []string{"<USER@example.org>"}
	}
	hasRecipient := false
	for _, to := range mail.to {
		last = exchange(conn, "RCPT TO:"+strings.ReplaceAll(to, "USER", user)+"\r\n")
		hasRecipient = hasRecipient || last.status == sent
	}
	if !hasRecipient {
		return last
	}
	last = exchange(conn, "DATA\r\n")
	if last.status != sent {
		return last
	}
	return exchange(conn, cmp.Or(mail.data, "Subject: x\r\n\r\ntext\r\n.\r\n"))
}

// exchange sends a text, and reads the reply. The status is sent for any positive one.
func exchange(conn *textproto.Conn, text string) result {
	conn.W.WriteString(text)
	conn.W.Flush() // after a failure, the read fails too
	code, message, err := conn.ReadResponse(0)
	reply := fmt.Sprint(code, " ", message)
	switch {
	case err != nil:
		return result{deferred, err.Error()}
	case code >= 500:
		return result{bounced, reply}
	case code >= 400:
		return result{deferred, reply}
	}
	return result{sent, reply}
}
