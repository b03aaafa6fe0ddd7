package imapclient_test

import (
	"crypto/tls"
	"io"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestKeyExchange: a backend gets ML-KEM if it has it, and otherwise X25519 (see godebug in go.mod). Neither
// takes a further round trip.
func TestKeyExchange(t *testing.T) {
	for _, c := range []struct {
		supported []tls.CurveID
		want      tls.CurveID
	}{
		{nil, tls.X25519MLKEM768},
		{[]tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384}, tls.X25519},
		{[]tls.CurveID{tls.X25519}, tls.X25519},
	} {
		state := handshakeWith(t, c.supported)
		if state.CurveID != c.want || state.HelloRetryRequest {
			t.Errorf("backend with %v: got %v, HelloRetryRequest %v", c.supported, state.CurveID, state.HelloRetryRequest)
		}
	}
}

// handshakeWith dials a server that has these key exchanges, and returns the server's state.
func handshakeWith(t *testing.T, supported []tls.CurveID) tls.ConnectionState {
	certFile, keyFile, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{certificate}, CurvePreferences: supported})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	accepted := make(chan *tls.Conn, 1)
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			return // Dial fails too
		}
		_, _ = io.WriteString(conn, "* OK [CAPABILITY IMAP4rev1] hi\r\n")
		accepted <- conn.(*tls.Conn)
	}()
	d := &imapclient.Dialer{
		Addr:     ln.Addr().String(),
		Security: imapclient.TLS,
		TLS:      &tls.Config{InsecureSkipVerify: true},
		Limits:   imapclient.DefaultLimits(),
		Timeouts: imapclient.DefaultTimeouts(),
	}
	client, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server := <-accepted
	defer server.Close()
	return server.ConnectionState()
}
