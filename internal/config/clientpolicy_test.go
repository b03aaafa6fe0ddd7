package config

import (
	"reflect"
	"strings"
	"testing"
)

func TestClientPolicyFaults(t *testing.T) {
	for _, c := range []struct{ doc, want string }{
		{`server.greeting = "Example's mail (node 1), ready."`, ""},
		{`server.greeting = "` + strings.Repeat("x", 200) + `"`, ""},
		{`server.greeting = "` + strings.Repeat("x", 201) + `"`, "at most 200"},
		{`server.greeting = "one\r\ntwo"`, "printable ASCII"},
		{`server.greeting = "Grüezi"`, "printable ASCII"},
		{`server.greeting = "[ALERT] hello"`, "except"},
		{`imap.hide_capabilities = ["LITERAL+", "auth=SCRAM-SHA-256", "X-GM-EXT-1", "LANGUAGE"]`, ""},
		{`imap.hide_capabilities = ["starttls"]`, "without TLS"},
		{`imap.hide_capabilities = ["LOGINDISABLED"]`, "without TLS"},
		{`imap.hide_capabilities = ["IMAP4rev1"]`, "cannot be hidden"},
		{`imap.hide_capabilities = ["-IDLE"]`, "is not a capability"},
		{`imap.hide_capabilities = ["IDLE MOVE"]`, "imap.hide_capabilities"},
		{"imap.hide_capabilities = ['LANGUAGE']\nserver.greeting = 'ready'", "proxy loops"},
		{`imap.originating_ip_from = ["webmail"]`, "imap.originating_ip_from"},
		{`tls.min_version = "1.3"`, ""},
		{`tls.min_version = "1.1"`, "1.2"},
	} {
		_, err := Parse("config.toml", []byte(c.doc))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: error %v, want %q", c.doc, err, c.want)
		}
	}
}

func TestReloadOfCertificateKeys(t *testing.T) {
	const (
		other = "tls.certificates = [{ cert = 'b.crt', key = 'b.key' }]\n"
		none  = "tls.certificates = []\n"
		acme  = "acme.domains = ['a.example.org']\n"
	)
	load := func(doc string) *Config {
		c, err := Parse("config.toml", []byte(doc+`listen = [{ address = "127.0.0.1:0", protocol = "imap" }]
			acme.directory = "https://127.0.0.1:1"
			acme.accept_terms = true`))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	for _, c := range []struct{ before, after, reload, restart string }{
		{after: other, reload: "tls.certificates"},
		{after: none, restart: "tls.certificates"},
		{before: none, restart: "tls.certificates"},
		{after: other + "server.data_dir = '/srv'\n", restart: "tls.certificates server.data_dir"},
		{after: acme, restart: "acme.domains tls.certificates"},
		{before: acme, restart: "acme.domains tls.certificates"},
		{before: acme, after: "acme.domains = ['b.example.org']\n", reload: "acme.domains"},
	} {
		merged, reload, restart := Reload(load(c.before), load(c.after))
		if strings.Join(reload, " ") != c.reload || strings.Join(restart, " ") != c.restart {
			t.Errorf("%+v: reloads %v, and needs a restart for %v", c, reload, restart)
		}
		if c.reload == "" && !reflect.DeepEqual(&merged, load(c.before)) {
			t.Errorf("%+v: the running configuration has changed", c)
		}
	}
}
