package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestUpstreamOfUser(t *testing.T) {
	c, err := Parse("", []byte(`
proxy.local = ["root", "*@here.example"]
[[upstream]]
name = "a"
address = "a"
users = ["bob", "al*@Example.org"]
[[upstream]]
name = "b"
address = "b"
users = ["*@example.org", "*@here.example"]
`))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{
		"root": -1, "ann@here.example": -1, "nobody": -1, "": -1,
		"bob": 0, "al@example.org": 0, "alice@example.org": 0, "bobby": -1,
		"bob@example.org": 1, "@example.org": 1, "example.org": -1,
	} {
		if got := c.Upstream(name); got != want {
			t.Errorf("%q: upstream %d, want %d", name, got, want)
		}
	}
	// The text before the * and the text after it must match different parts of the name.
	if serves([]string{"aba*aba"}, "ababa") {
		t.Error("one part of a name matches twice")
	}
}

func TestUpstreamAddress(t *testing.T) {
	for _, c := range []struct {
		address, tls, want string
		loopback           bool
	}{
		{"imap.example.org", UpstreamImplicit, "imap.example.org:993", false},
		{"imap.example.org", UpstreamStartTLS, "imap.example.org:143", false},
		{"imap.example.org:1993", UpstreamImplicit, "imap.example.org:1993", false},
		{"localhost", UpstreamNone, "localhost:143", true},
		{"127.0.0.2:10143", UpstreamNone, "127.0.0.2:10143", true},
		{"::1", UpstreamImplicit, "[::1]:993", true},
		{"[::1]", UpstreamNone, "[::1]:143", true},
		{"localhost.example.org", UpstreamNone, "localhost.example.org:143", false},
		{"localhost  ::1 127.0.0.1:10143", UpstreamNone, "localhost:143 [::1]:143 127.0.0.1:10143", true},
		{"localhost imap.example.org", UpstreamNone, "localhost:143 imap.example.org:143", false},
		{"srv:example.org backup", UpstreamImplicit, "srv:example.org backup:993", false},
		{"", UpstreamImplicit, "", true},
	} {
		u := Upstream{Address: c.address, TLS: c.tls}
		if got := u.HostPort(); got != c.want || u.loopback() != c.loopback {
			t.Errorf("%s: %s, of this machine: %v", c.address, got, u.loopback())
		}
	}
}

// TestUpstreamFromFile checks a configuration with two backends:
//
//   - relative paths begin in data_dir;
//   - a password can come from a file, and Exposed reports it if all users can read the file;
//   - missing keys have their default values in each table;
//   - without local users there is no LMTP listener.
func TestUpstreamFromFile(t *testing.T) {
	folder := t.TempDir()
	secret, path := filepath.Join(folder, "secret"), filepath.Join(folder, "config.toml")
	for name, text := range map[string]string{secret: "s3cret\n", path: `
server.data_dir = "data"
store.kind = "none"
[[upstream]]
name = "a"
address = "a"
users = ["bob"]
ca_file = "ca.pem"
login = "master"
master_user = "root"
master_password = "file:` + secret + `"
[[upstream]]
name = "b"
address = "b"
users = ["*"]
trust = "0s"
`} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Load(path)
	if err != nil {
		t.Fatal(err)
	}
	a, b := c.Upstreams[0], c.Upstreams[1]
	if a.CAFile != filepath.Join(folder, "data", "ca.pem") || a.MasterPassword != "s3cret" || a.Trust != time.Minute || a.MaxDepth != 256 {
		t.Errorf("%+v", a)
	}
	if b.Trust != 0 || b.Connections != 5 || b.CAFile != "" {
		t.Errorf("%+v", b)
	}
	if slices.ContainsFunc(c.Listen, func(l Listen) bool { return l.Protocol == ProtocolLMTP }) || len(c.Listen) != 2 {
		t.Errorf("listens on %v", c.Listen)
	}
	if w := Exposed(path); len(w) != 1 || w[0].Key != "upstream[0].master_password" || w[0].Line != 11 {
		t.Error(w)
	}
	// Backends are added and changed by a reload.
	changed := *c
	changed.Upstreams = slices.Clone(c.Upstreams)
	changed.Upstreams[0].MasterPassword = "other"
	if reload, restart := Diff(c, &changed); len(restart) != 0 || !slices.Equal(reload, []string{"upstream"}) {
		t.Error(reload, restart)
	}
}

// TestServices: the addresses of other services than IMAP are checked, and so are the listeners for them.
func TestServices(t *testing.T) {
	const upstream = "[store]\nkind = \"none\"\n[[upstream]]\nname = \"a\"\naddress = \"h\"\nusers = [\"*\"]\n"
	const listener = "[[listen]]\naddress = \":110\"\nprotocol = \"pop3\"\n"
	for text, want := range map[string]string{
		upstream + "pop3 = \":995\"\n" + listener: "",
		upstream + listener:                       `f.toml:9: listen[0].protocol: pop3 needs the key pop3 in an [[upstream]] or in [proxy]: the servers to which its clients are passed`,
		upstream + "lmtp = \"24\"\n":              `f.toml:7: upstream[0].lmtp: "24"; allowed: host:port, or a port of the user's server such as ":995"`,
		"[proxy]\nsubmission = \":587\"\n":        `f.toml:2: proxy.submission: ":587"; allowed: host:port`,
	} {
		_, err := Parse("f.toml", []byte(text))
		if got := fmt.Sprint(err); err == nil && want != "" || err != nil && got != want {
			t.Errorf("%s\n%s\nwant %s", text, got, want)
		}
	}
}

// TestLookup: a backend can ask a source for the servers of its users, even without a local store.
func TestLookup(t *testing.T) {
	const plain = "address = \"127.0.0.1\"\ntls = \"none\"\n"
	const source = "[[auth.source]]\nname = \"places\"\n"
	const file = source + "kind = \"passwd-file\"\nfile = \"/users\"\n"
	const nginx = source + "kind = \"nginx\"\nurl = \"http://localhost:9000/auth\"\n"
	const upstream = "[store]\nkind = \"none\"\n[[upstream]]\nname = \"a\"\nusers = [\"*\"]\n"
	const lookup = "lookup = \"places\"\n"
	for text, want := range map[string]string{
		file + upstream + lookup:                                                      "",
		nginx + upstream + lookup:                                                     "",
		file + upstream + lookup + "tls = \"none\"\n":                                 "",
		file + upstream + lookup + "plaintext = true\n":                               "",
		file + upstream + lookup + "address = \"srv:example.org b:1993\"\n":           "",
		file + upstream + lookup + "address = \"a:0\"\n":                              `upstream[0].address: "a:0"; allowed: host`,
		file + upstream + lookup + "address = \"a srv:\"\n":                           `upstream[0].address: "srv:"; allowed: "srv:" and a domain`,
		file + upstream + lookup + "address = \"srv:example.org\"\npop3 = \":995\"\n": `upstream[0].address: begins with SRV records`,
		file + upstream:            `auth.source[0]: needs a store for the mail of its users, or an [[upstream]] with lookup = "places"`,
		upstream + lookup:          `upstream[0].lookup: no [[auth.source]] has the name "places"`,
		upstream + "tokens = []\n": `upstream[0].address: ""; allowed: host`,
		upstream + "servers = [\"192.0.2.1-192.0.2.9\"]\n":                                               `upstream[0].servers[0]: "192.0.2.1-192.0.2.9" is a range; allowed: each server on its own`,
		file + upstream + lookup + "servers = [\"a\"]\n[auth]\ndefault_domain = \"example.org\"\n":       "",
		upstream + "address = \"a\"\nkeep_together = \"domain\"\n":                                       `upstream[0].keep_together: "domain" needs servers`,
		upstream + plain + "submission = \"smtp.example.org:587\"\n":                                     `upstream[0].submission: with tls = "none", passwords would be sent to smtp.example.org in clear text`,
		upstream + plain + "managesieve = \"192.0.2.1:4190\"\n":                                          `upstream[0].managesieve: with tls = "none"`,
		upstream + plain + "pop3 = \"192.0.2.1:110\"\nplaintext = true\n":                                "",
		upstream + plain + "submission = \"starttls://smtp.example.org:587\"\nca_file = \"/ca\"\n":       "",
		upstream + plain + "submission = \"smtp.example.org:465\"\npop3 = \":110\"\n":                    "",
		nginx + upstream + lookup + "tokens = [\"xoauth2\"]\n":                                           `upstream[0].lookup: the source places of the kind nginx finds`,
		source + "kind = \"http\"\nurl = \"https://a\"\n" + upstream + lookup:                            `upstream[0].lookup: the source places of the kind http names no servers`,
		source + "kind = \"ldap\"\nurl = \"ldaps://a\"\nfilter = \"(uid={user})\"\n" + upstream + lookup: `upstream[0].lookup: the source places needs host_attribute`,
	} {
		_, err := Parse("f.toml", []byte(text))
		if got := fmt.Sprint(err); err == nil && want != "" || err != nil && (want == "" || !strings.Contains(got, want)) {
			t.Errorf("%s\n%s\nwant %s", text, got, want)
		}
	}
}

func TestAppPasswords(t *testing.T) {
	const upstream = "[[upstream]]\nname = 'a'\nusers = ['*']\naddress = 'a'\n"
	const master = "login = 'master'\nmaster_user = 'm'\nmaster_password = 'secret'\n"
	const allow = "app_passwords = 'allow'\n"
	const source = "[[auth.source]]\nname = 'places'\nkind = 'passwd-file'\nfile = '/users'\n"
	for text, want := range map[string]string{
		upstream + "app_passwords = 'off'":                       "",
		upstream + master + allow:                                "",
		upstream + master + "app_passwords = 'require'":          "",
		upstream + master + "app_passwords = 'yes'":              "allowed",
		upstream + allow:                                         `app_passwords: needs login = "master"`,
		"store.kind = 'none'\n" + upstream + master + allow:      "app_passwords: needs a store",
		source + upstream + master + allow + "lookup = 'places'": "app_passwords: cannot be combined with lookup",
	} {
		_, err := Parse("f.toml", []byte(text))
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\n%v\nwant %s", text, err, want)
		}
	}
}
