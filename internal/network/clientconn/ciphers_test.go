package clientconn

import (
	"crypto/tls"
	"testing"
)

// With TLS 1.2, clients get authenticated encryption with forward secrecy, and other suites only
// after AllowSuites.
func TestCipherSuites(t *testing.T) {
	const old = tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA
	client := func(suites ...uint16) *tls.Config {
		return &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: suites, InsecureSkipVerify: true}
	}
	certs := certificates(t, "mail.example")
	if got := shown(t, certs.Config(), client(old, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384)).CipherSuite; got == old {
		t.Error("the old suite was chosen")
	}
	near, far := loopback(t)
	go tls.Server(far, certs.Config()).Handshake()
	if err := tls.Client(near, client(old)).Handshake(); err == nil {
		t.Error("a client that knows only old suites was let in")
	}
	if err := certs.AllowSuites("tls_ecdhe_ecdsa_with_aes_128_cbc_sha"); err != nil {
		t.Fatal(err)
	}
	if got := shown(t, certs.Config(), client(old)).CipherSuite; got != old {
		t.Errorf("%s was chosen", tls.CipherSuiteName(got))
	}
	for _, name := range []string{"", "AES", "TLS_AES_128_GCM_SHA256"} {
		if err := certs.AllowSuites(name); err == nil {
			t.Errorf("%q is accepted as a suite of TLS 1.2", name)
		}
	}
}
