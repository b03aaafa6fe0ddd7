package frontend

import (
	"io"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/network/clientconn"
)

// TestUnlistedProxyIsLogged: once for an address, and with the setting only where there is one.
func TestUnlistedProxyIsLogged(t *testing.T) {
	for public, want := range map[bool]string{true: `"keys":"listen.proxy_from"`, false: "a listener that takes none"} {
		var log strings.Builder
		f := New(nil, Options{Public: public, Log: zerolog.New(&log)})
		ln := listen(t)
		for range 2 {
			if _, err := dial(t, ln).Write([]byte("PROXY UNKNOWN\r\n")); err != nil {
				t.Fatal(err)
			}
			nc, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			c, err := clientconn.Accept(nc, f.streamOptions(&Listener{Protocol: "pop3"}, new(Limits)))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Read(make([]byte, 100)); err != nil {
				t.Fatal(err)
			}
		}
		got := log.String()
		if strings.Count(got, want) != 1 || !strings.Contains(got, `"protocol":"pop3","remote":"127.0.0.1","listener":"`+ln.Addr().String()) {
			t.Error(got)
		}
	}
}

// TestUnlistedProxyDefersMail: an MTA gets a temporary error in place of the server's reply to the
// header. Clients of other protocols get that reply.
func TestUnlistedProxyDefersMail(t *testing.T) {
	const (
		deferral = "421 4.7.1 PROXY header from an address that is not listed\r\n"
		reply    = "unknown command\r\n"
	)
	for protocol, want := range map[string]string{"lmtp": deferral, "submission": deferral, "pop3": reply} {
		f := New(nil, Options{})
		ln := listen(t)
		client := dial(t, ln)
		if _, err := io.WriteString(client, "PROXY UNKNOWN\r\n"); err != nil {
			t.Fatal(err)
		}
		nc, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c, err := clientconn.Accept(nc, f.streamOptions(&Listener{Protocol: protocol}, new(Limits)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
		io.WriteString(c, reply)
		c.Close()
		got, err := io.ReadAll(client)
		if err != nil || string(got) != want {
			t.Errorf("%s: got %q and the error %v, want %q", protocol, got, err, want)
		}
	}
}
