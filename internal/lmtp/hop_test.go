package lmtp

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/mailbox"
)

// A scripted server answers each line with the reply for its beginning, and other commands with 250. The key
// "greeting" is for the greeting, and "." for the end of the message. The reply "hang" is never sent.
type scripted struct {
	address string
	hangs   chan struct{}

	mu   sync.Mutex
	came strings.Builder
}

func script(t *testing.T, config *tls.Config, replies map[string]string) *scripted {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &scripted{address: ln.Addr().String(), hangs: make(chan struct{}, 1)}
	var serving sync.WaitGroup
	t.Cleanup(func() { ln.Close(); serving.Wait() })
	serve := func(c net.Conn) {
		defer c.Close()
		r, inData := bufio.NewReader(c), false
		for line := "greeting"; ; {
			if !inData || line == ".\r\n" {
				reply := map[string]string{"greeting": "220 x", "DATA\r\n": "354 go"}[line]
				for begin, own := range replies {
					if strings.HasPrefix(line, begin) {
						reply = own
					}
				}
				if inData = strings.HasPrefix(reply, "354"); reply == "hang" {
					s.hangs <- struct{}{}
					io.Copy(io.Discard, r)
					return
				}
				io.WriteString(c, strings.ReplaceAll(cmp.Or(reply, "250 OK")+"\n", "\n", "\r\n"))
			}
			if line == "STARTTLS\r\n" && config != nil {
				c = tls.Server(c, config)
				r.Reset(c)
			}
			var err error
			if line, err = r.ReadString('\n'); err != nil {
				return
			}
			s.mu.Lock()
			s.came.WriteString(line)
			s.mu.Unlock()
		}
	}
	serving.Go(func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			serving.Go(func() { serve(c) })
		}
	})
	return s
}

func (s *scripted) received() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.came.String()
}

// forwardingTo returns a server that passes the mail of all users but bob on by the route.
func forwardingTo(t *testing.T, route Route) *testServer {
	return newTestServer(t, func(o *Options) {
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(context.Context, string) (*Route, error) { return &route, nil }
	})
}

// TestOnlyRefusalsOfTheMailArePermanent: if a server refuses the node, or answers nonsense, the sender keeps
// the mail.
func TestOnlyRefusalsOfTheMailArePermanent(t *testing.T) {
	for _, test := range []struct{ to, reply, want string }{
		{"greeting", "554 5.7.1 Access denied", "451 4.3.0"},
		{"greeting", "421 busy", "451 4.3.0"},
		{"RCPT", "550-Mailbox unknown.\n550 5.1.1 User unknown", "550 5.1.1"}, // Cyrus
		{"greeting", "* OK IMAP", "451 4.3.0"},
		{"LHLO", "550 5.7.1 Bad name", "451 4.3.0"},
		{"LHLO", "500 This is SMTP", "451 4.3.0"},
		{"MAIL", "530 5.7.0 Must issue a STARTTLS command first", "451 4.3.0"},
		{"MAIL", "553 5.1.7 Bad sender", "553 5.1.7"},
		{"MAIL", "500 5.5.2 Invalid command syntax", "500 5.5.2"},
		{"RCPT", "500 5.5.2 Invalid command syntax", "500 5.5.2"},
		{"DATA", "500 5.5.1 Unknown command", "451 4.3.0"},
		{".", "500 5.5.1 Unknown command", "451 4.3.0"},
		{"RCPT", "530 5.7.0 Authentication required", "451 4.3.0"},
		{"RCPT", "421 4.3.2 Shutting down", "451 4.3.0"},
		{"RCPT", "550-5.1.1 No such\n550 5.1.1 user", "550 5.1.1"},
		{"RCPT", "550 No such user", "550 5.0.0"},
		{"RCPT", "251 Will forward", "250 2.0.0"},
		{"DATA", "250 OK", "451 4.3.0"},
		{"DATA", "503 No recipients", "451 4.3.0"},
		{".", "354 What?", "451 4.3.0"},
		{".", "552 5.2.2 Full", "552 5.2.2"},
	} {
		s := forwardingTo(t, Route{Address: script(t, nil, map[string]string{test.to: test.reply}).address})
		got := "250 2.0.0"
		if reply, ok := errors.AsType[*smtp.SMTPError](s.status(s.Deliver(t.Context(), "alice", "", strings.NewReader(testMail)))); ok {
			e := reply.EnhancedCode
			got = fmt.Sprintf("%d %d.%d.%d", reply.Code, reply.Code/100, e[1], e[2])
		}
		if got != test.want {
			t.Errorf("%q for %s: %s, want %s", test.reply, test.to, got, test.want)
		}
	}
}

// TestForwardedUnchanged: the server gets the message as it came, and SMTPUTF8 only if it has it.
func TestForwardedUnchanged(t *testing.T) {
	const text = "Subject: x\r\r\n\r\r\n..\r\r\n..a\r\r\n.\r\n"
	for extension, mail := range map[string]string{"8bitmime": "MAIL FROM:<> BODY=8BITMIME\r\n", "SMTPUTF8": "MAIL FROM:<> SMTPUTF8\r\n"} {
		far := script(t, nil, map[string]string{"LHLO": "250-x\n250 " + extension})
		d := forwardingTo(t, Route{Address: far.address, User: "alice"}).talk(t)
		d.send("LHLO x\r\nMAIL FROM:<> SMTPUTF8\r\nRCPT TO:<alice+Work@example.org>\r\nDATA\r\n%s", text)
		for _, reply := range []string{"250 ", "250 ", "250 ", "354 ", "250 "} {
			d.expect(reply)
		}
		if got := far.received(); !strings.Contains(got, mail+"RCPT TO:<alice+Work>\r\n") || !strings.Contains(got, "\r\n"+text) {
			t.Errorf("%s: %q", extension, got)
		}
	}
}

// TestForwardWithTLS: a reply that came before the handshake counts for nothing.
func TestForwardWithTLS(t *testing.T) {
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	roots := x509.NewCertPool()
	roots.AddCert(web.Certificate())
	far := script(t, &tls.Config{Certificates: web.TLS.Certificates}, map[string]string{"LHLO": "250-x\n250 STARTTLS", "STARTTLS": "220 Go\n550 Inserted"})
	for config, ok := range map[*tls.Config]bool{{RootCAs: roots}: true, {RootCAs: roots, ServerName: "other.example"}: false} {
		err := forwardingTo(t, Route{Address: far.address, TLS: config}).Deliver(t.Context(), "alice", "", strings.NewReader(testMail))
		if ok && err != nil || !ok && mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("name %q: %v", config.ServerName, err)
		}
	}
	if n := strings.Count(far.received(), "MAIL FROM"); n != 1 {
		t.Errorf("%d transactions", n)
	}
}

// TestLostRouteEndsDelivery: a route is released when it is lost, whether the server or the sender is silent.
func TestLostRouteEndsDelivery(t *testing.T) {
	for _, silent := range []string{"dial", "greeting", "RCPT", "sender", "DATA", "."} {
		t.Run(silent, func(t *testing.T) {
			far := script(t, nil, map[string]string{silent: "hang"})
			lost, done := make(chan struct{}), make(chan struct{})
			route := Route{Address: far.address, Lost: lost, Done: func() { close(done) }, Failed: func() { t.Error("the server counts as failed") }}
			if silent == "dial" {
				route.Dial = func(ctx context.Context) (net.Conn, string, error) {
					far.hangs <- struct{}{}
					<-ctx.Done()
					return nil, "", ctx.Err()
				}
			}
			d := forwardingTo(t, route).talk(t)
			d.send("LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<alice@example.org>\r\n")
			d.expect("250 ")
			d.expect("250 ")
			if silent == "sender" || silent == "DATA" || silent == "." {
				d.expect("250 ")
				d.send("DATA\r\n")
				d.expect("354 ")
				if silent == "sender" {
					far.hangs <- struct{}{}
				} else {
					d.send("x\r\n.\r\n")
				}
			}
			<-far.hangs
			close(lost)
			<-done
			if silent == "sender" {
				d.send("x\r\n.\r\n")
			}
			d.expect("451 ")
		})
	}
}

// TestNoWriteWithoutHold: a node that has lost its hold unnoticed writes nothing more.
func TestNoWriteWithoutHold(t *testing.T) {
	far := script(t, nil, nil)
	var expired atomic.Bool
	d := forwardingTo(t, Route{Address: far.address, Held: func() error {
		if expired.Load() {
			return errors.New("expired")
		}
		return nil
	}}).talk(t)
	d.begin("alice@example.org")
	expired.Store(true)
	d.send("DATA\r\nx\r\n.\r\n")
	d.expect("354 ")
	d.expect("451 ")
	if got := far.received(); strings.Contains(got, "DATA") {
		t.Errorf("%q", got)
	}
}

// TestRoutingLoop: mail that comes back, also through other nodes, takes one connection on each of them.
func TestRoutingLoop(t *testing.T) {
	for nodes := 1; nodes <= 3; nodes++ {
		listeners := make([]net.Listener, nodes)
		for i := range listeners {
			var err error
			if listeners[i], err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
				t.Fatal(err)
			}
		}
		var routes atomic.Int64
		var last *testServer
		for i, ln := range listeners {
			last = serveOn(t, ln, func(o *Options) {
				o.Store = onlyBob{o.Store.(*fakeStore)}
				o.Route = func(context.Context, string) (*Route, error) {
					routes.Add(1)
					return &Route{Address: listeners[(i+1)%nodes].Addr().String()}, nil
				}
			})
		}
		d := last.talk(t)
		d.send("LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<alice@example.org>\r\n")
		d.expect("250 ")
		d.expect("250 ")
		d.expect("451 4.4.6 routing loop")
		if int(routes.Load()) != nodes+1 {
			t.Errorf("%d routes on %d nodes", routes.Load(), nodes)
		}
	}
}

// TestLineBreakInRecipient: the server gets nothing of such a command, and the mail is deferred.
func TestLineBreakInRecipient(t *testing.T) {
	for _, name := range []string{"alice\r\nRSET", "alice\n", "alice\r"} {
		far := script(t, nil, nil)
		d := forwardingTo(t, Route{Address: far.address, User: name}).talk(t)
		d.send("LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<alice@example.org>\r\n")
		for _, reply := range []string{"250 ", "250 ", "451 "} {
			d.expect(reply)
		}
		if got := far.received(); strings.Contains(got, "alice") {
			t.Errorf("%q: the server has got %q", name, got)
		}
	}
}
