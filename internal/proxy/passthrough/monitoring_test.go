package passthrough

import (
	"crypto/tls"
	"testing"
)

// TestHelloSuitsProbes: the blackbox exporter's smtp_starttls expects a text after ESMTP, and the lines
// "250-STARTTLS" and "250-AUTH", whatever the server offers.
func TestHelloSuitsProbes(t *testing.T) {
	withTLS := func(o *Options) { o.TLS = new(tls.Config) }
	for server, last := range map[string]string{"250 x\n": "250 OK\n", "250-x\n250 8BITMIME\n": "250 8BITMIME\n"} {
		_, dial := start(t, Submission, newFake(t, "220 x\n", map[string]string{"EHLO": server}), withTLS)
		dial().say("EHLO prober", "220 mail.example.org ESMTP ready\n250-mail.example.org\n250-STARTTLS\n250-AUTH PLAIN LOGIN XOAUTH2\n"+last)
	}
}
