package lmtp

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"net/textproto"
	"strings"
	"testing"
	"time"
)

const (
	testHello    = "LHLO client.example.org\r\n"
	testEnvelope = "MAIL FROM:<carol@example.com>\r\nRCPT TO:<alice@example.org>\r\n"
)

// offerTLS gives a server a certificate.
func offerTLS(o *Options) {
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	o.TLS = &tls.Config{Certificates: web.TLS.Certificates}
}

func newTCPServer(t *testing.T, change func(*Options)) *testServer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveOn(t, ln, change)
}

// A tlsSender is an MTA that can begin TLS.
type tlsSender struct {
	t    *testing.T
	conn net.Conn
	text *textproto.Conn
}

func newTLSSender(t *testing.T, s *testServer) *tlsSender {
	t.Helper()
	conn := s.dial(t)
	m := &tlsSender{t, conn, textproto.NewConn(conn)}
	m.say("", 220)
	return m
}

// say sends input, expects replies with these codes, and returns the text of the last one.
func (m *tlsSender) say(input string, codes ...int) (text string) {
	m.t.Helper()
	_, err := io.WriteString(m.conn, input)
	for _, code := range codes {
		if err == nil {
			_, text, err = m.text.ReadResponse(code)
		}
	}
	if err != nil {
		m.t.Fatalf("%q: %v", input, err)
	}
	return text
}

func (m *tlsSender) handshake() error {
	secure := tls.Client(m.conn, &tls.Config{InsecureSkipVerify: true})
	m.conn = secure
	m.text = textproto.NewConn(secure)
	return secure.Handshake()
}

func (m *tlsSender) startTLS() {
	m.t.Helper()
	m.say("starttls\r\n", 220)
	if err := m.handshake(); err != nil {
		m.t.Fatal(err)
	}
}

// TestOfferOfTLS: it needs TCP and a certificate, and mail is accepted without it.
func TestOfferOfTLS(t *testing.T) {
	for name, test := range map[string]struct {
		server *testServer
		offers bool
	}{
		"TCP":            {newTCPServer(t, offerTLS), true},
		"no certificate": {newTCPServer(t, nil), false},
		"Unix socket":    {newTestServer(t, offerTLS), false},
	} {
		m := newTLSSender(t, test.server)
		if got := m.say(testHello, 250); strings.Contains(got, "STARTTLS") != test.offers {
			t.Errorf("%s: got the extensions %q", name, got)
		}
		if !test.offers {
			m.say("STARTTLS\r\n", 502)
		}
		m.say(testEnvelope+"DATA\r\n", 250, 250, 354)
		m.say("Subject: plain\r\n\r\n.\r\n", 250)
	}
}

// TestDeliveryWithTLS: the conn still adapts addresses, and finds the end of DATA.
func TestDeliveryWithTLS(t *testing.T) {
	s := newTCPServer(t, offerTLS)
	m := newTLSSender(t, s)
	m.say(testHello, 250)
	m.startTLS()
	if got := m.say(testHello, 250); strings.Contains(got, "STARTTLS") {
		t.Errorf("TLS is offered again: %q", got)
	}
	m.say("STARTTLS\r\n", 502)
	m.say("RSET\r\n", 250)
	text := "Subject: long\r\n\r\n" + strings.Repeat("x", 2*maxCommandLine) + "\r\n"
	m.say("MAIL FROM:<carol>\r\nRCPT TO:<alice>\r\nDATA\r\n", 250, 250, 354)
	m.say(text+".\r\nQUIT\r\n", 250, 221)
	if got := s.store.delivered("alice", "INBOX"); len(got) != 1 || !strings.HasSuffix(got[0], text) {
		t.Errorf("got %d messages, or another text", len(got))
	}
}

// RFC 3207 §4.2: the server discards all that it has learnt before the handshake.
func TestTLSResetsSession(t *testing.T) {
	m := newTLSSender(t, newTCPServer(t, offerTLS))
	m.say(testHello+testEnvelope, 250, 250, 250)
	m.startTLS()
	m.say("DATA\r\n", 502)
	m.say("MAIL FROM:<carol@example.com>\r\n", 502)
	m.say(testHello, 250)
	m.say("RCPT TO:<alice@example.org>\r\n", 502)
}

func TestInputBeforeHandshakeNeverRuns(t *testing.T) {
	mail := testHello + testEnvelope + "DATA\r\nSubject: inserted\r\n\r\n.\r\n"
	for name, test := range map[string]struct{ withCommand, afterConsent string }{
		"a pipelined mail":  {withCommand: mail},
		"a part of a line":  {withCommand: "N"},
		"after the consent": {afterConsent: mail},
	} {
		s := newTCPServer(t, offerTLS)
		m := newTLSSender(t, s)
		m.say(testHello, 250)
		m.say("STARTTLS\r\n"+test.withCommand, 220)
		m.say(test.afterConsent)
		if m.handshake() == nil {
			t.Errorf("%s: the handshake succeeds", name)
		}
		s.stopped(t)
		if got := s.store.delivered("alice", "INBOX"); len(got) > 0 {
			t.Errorf("%s: delivered %q", name, got)
		}
	}
}

func TestStartTLSWithinMessageIsText(t *testing.T) {
	const text = "STARTTLS\r\n"
	s := newTCPServer(t, offerTLS)
	m := newTLSSender(t, s)
	m.say(testHello+testEnvelope+"DATA\r\n", 250, 250, 250, 354)
	m.say(text+".\r\n", 250)
	m.say(testEnvelope+fmt.Sprintf("BDAT %d LAST\r\n", len(text))+text, 250, 250, 250)
	if got := s.store.delivered("alice", "INBOX"); len(got) != 2 {
		t.Errorf("delivered %q", got)
	}
}

func TestHandshakeHasTimeLimit(t *testing.T) {
	s := newTCPServer(t, func(o *Options) {
		offerTLS(o)
		o.Timeout = time.Second
	})
	m := newTLSSender(t, s)
	m.say("STARTTLS\r\n", 220)
	if rest, err := io.ReadAll(m.conn); len(rest) > 0 || err != nil {
		t.Errorf("got %q and %v, want the end of the connection", rest, err)
	}
}

func TestStopSaysGoodbyeInTLS(t *testing.T) {
	s := newTCPServer(t, offerTLS)
	m := newTLSSender(t, s)
	m.startTLS()
	m.say(testHello+testEnvelope+"RSET\r\n", 250, 250, 250, 250)
	s.stop()
	m.say("", 421)
}
