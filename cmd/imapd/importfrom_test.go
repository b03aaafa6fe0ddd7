package main

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestImportFromURL checks that connections use TLS, except to this machine or on request.
func TestImportFromURL(t *testing.T) {
	for _, c := range []struct {
		url       string
		plaintext bool
		addr      string
		security  imapclient.Security
		fault     string
	}{
		{url: "imaps://old.example.org", addr: "old.example.org:993", security: imapclient.TLS},
		{url: "old.example.org:1993", addr: "old.example.org:1993", security: imapclient.TLS},
		{url: "imaps://[::1]/", addr: "[::1]:993", security: imapclient.TLS},
		{url: "imap://old.example.org", addr: "old.example.org:143", security: imapclient.StartTLS},
		{url: "imap://old.example.org", plaintext: true, addr: "old.example.org:143", security: imapclient.Plain},
		{url: "imap://127.0.0.2:1143", addr: "127.0.0.2:1143", security: imapclient.Plain},
		{url: "imap://localhost", addr: "localhost:143", security: imapclient.Plain},
		{url: "imaps://old.example.org", plaintext: true, fault: "--upstream-plaintext needs a URL with imap://"},
		{url: "https://old.example.org", fault: "must begin with imaps:// or imap://"},
		{url: "imaps://", fault: "must be imaps://host"},
		{url: "imaps://ada:secret@old.example.org", fault: "must be imaps://host"},
		{url: "imaps://old.example.org/INBOX", fault: "must be imaps://host"},
		{url: "imaps://old example", fault: "--from"},
	} {
		d, err := (&importTLS{plaintext: c.plaintext}).dialer("--from", c.url)
		if err != nil {
			if c.fault == "" || !strings.Contains(err.Error(), c.fault) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v, want %q", c.url, err, c.fault)
			}
			continue
		}
		if c.fault != "" || d.Addr != c.addr || d.Security != c.security {
			t.Errorf("%s: %s %v", c.url, d.Addr, d.Security)
		}
	}
}
