package config

import (
	"reflect"
	"strings"
	"testing"
)

func TestACMEFaults(t *testing.T) {
	const authority = "accept_terms = true\ndirectory = 'https://ca.example.org/directory'\n"
	for _, c := range []struct{ doc, want string }{
		{"", ""},
		{authority + "domains = ['mail.example.org', 'xn--mnchen-3ya.example']\nemail = 'postmaster@example.org'", ""},
		{authority + "domains = ['mail']", ":4: acme.domains: \"mail\"; "},
		{authority + "domains = ['*.example.org']", ":4: acme.domains: "},
		{authority + "domains = ['mail.example.org']\nemail = 'postmaster'", ":5: acme.email: "},
		{authority + "domains = ['mail.example.org']\nlisten = '80'", ":5: acme.listen: "},
		{"accept_terms = true\ndomains = ['mail.example.org']", ":1: acme.directory: "},
		{"directory = 'https://ca.example.org/'\ndomains = ['mail.example.org']", ":1: acme.accept_terms: "},
	} {
		_, err := Parse("c", []byte("[acme]\n"+c.doc))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "c"+c.want)) {
			t.Errorf("%s\ngives %v\nwant %s", c.doc, err, c.want)
		}
	}
}

// TestACMECertificate: the certificate from the authority replaces the default ones, but not those
// that are configured.
func TestACMECertificate(t *testing.T) {
	const acme = "[acme]\ndomains = ['mail.example.org']\naccept_terms = true\ndirectory = 'https://ca.example.org/'\n"
	own := Certificate{Cert: ACMEFile, Key: ACMEFile}
	for doc, want := range map[string][]Certificate{
		acme: {own},
		acme + "[tls]\ncertificates = [{cert = 'a', key = 'b'}]\n": {{Cert: "a", Key: "b"}, own},
	} {
		c, err := Parse("c", []byte(doc))
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(c.TLS.Certificates, want) {
			t.Errorf("%s\ngives %v, want %v", doc, c.TLS.Certificates, want)
		}
	}
}

func TestAutoconfigFaults(t *testing.T) {
	const servers = "imap = 'mail.example.org:993'\nsubmission = 'mail.example.org:465'\n"
	for _, c := range []struct{ doc, want string }{
		{"", ""},
		{servers + "listen = ':443'", ""},
		{servers + "listen = '443'", ":4: autoconfig.listen: "},
		{servers + "listen = ':443'\nlogin = 'name'", ":5: autoconfig.login: "},
		{"listen = ':443'\nimap = ':993'\nsubmission = 'mail.example.org:465'", ":3: autoconfig.imap: "},
		{"listen = ':443'\nimap = 'mail.example.org:993'\nsubmission = 'mail.example.org'", ":4: autoconfig.submission: "},
	} {
		_, err := Parse("c", []byte("[autoconfig]\n"+c.doc))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "c"+c.want)) {
			t.Errorf("%s\ngives %v\nwant %s", c.doc, err, c.want)
		}
	}
}

func TestConsoleFaults(t *testing.T) {
	const tls = "[tls]\ncertificates = [{ cert = 'a', key = 'b' }]\n"
	for _, c := range []struct{ doc, want string }{
		{"[console]\n", ""},
		{"[console]\nlisten = '127.0.0.1:8080'\ntls = false", ""},
		{"[console]\nlisten = 'localhost:8080'\ntls = false", ""},
		{"[console]\nlisten = '[::1]:8080'\ntls = false", ""},
		{"[console]\nlisten = ':8080'\ntls = false", ":3: console.tls: "},
		{"[console]\nlisten = '192.0.2.1:8080'\ntls = false", ":3: console.tls: "},
		{"[console]\nlisten = '8443'", ":2: console.listen: "},
		{"[console]\nadmins_from = ['here']", ":2: console.admins_from[0]: "},
		{tls + "[console]\nlisten = ':8443'", ""},
	} {
		_, err := Parse("c", []byte(c.doc))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "c"+c.want)) {
			t.Errorf("%s\ngives %v\nwant %s", c.doc, err, c.want)
		}
	}
	c := Default()
	c.TLS.Certificates, c.Console.Listen = nil, ":8443"
	d := decoder{}
	if d.checkConsole(c); len(d.faults) != 1 || d.faults[0].Key != "console.tls" {
		t.Errorf("HTTPS without a certificate: %v", d.faults)
	}
}
