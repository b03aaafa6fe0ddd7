package config

import (
	"strings"
	"testing"
)

// TestOAuthFaults: each mistake is reported with its line. No fault contains a secret.
func TestOAuthFaults(t *testing.T) {
	for _, c := range []struct{ doc, want string }{
		{"issuer = 'https://id.example.org'\naudience = ['imap']", ""},
		{"issuer = 'http://localhost:8080/realms/mail'\nclients = ['thunderbird']", ""},
		{"introspection = 'https://id.example.org/introspect'\nclient_id = 'imap'\nclient_secret = 'sesame'\naudience = ['imap']", ""},
		{"issuer = 'https://id.example.org'", `:1: auth.oauth.audience: audience or clients must be set`},
		{"issuer = 'http://id.example.org'\naudience = ['imap']", `:2: auth.oauth.issuer: others could read`},
		{"issuer = 'https://ada:sesame@id.example.org'\naudience = ['imap']", `:2: auth.oauth.issuer: is not a URL with only a host`},
		{"issuer = 'id.example.org'\naudience = ['imap']", `:2: auth.oauth.issuer: is not a URL`},
		{"introspection = 'https://id.example.org/introspect'\naudience = ['imap']", `:1: auth.oauth.client_id: introspection and client_id`},
		{"issuer = 'https://id.example.org'\naudience = ['imap']\nclient_id = 'imap'\nclient_secret = 'sesame'", `:4: auth.oauth.client_id: introspection and client_id`},
		{"issuer = 'https://id.example.org'\naudience = ['imap']\nuser_claim = ''", `:4: auth.oauth.user_claim: must not be empty`},
		{"timeout = '1h'", `:2: auth.oauth.timeout: `},
	} {
		_, err := Parse("c", []byte("[auth.oauth]\n"+c.doc))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "c"+c.want)) {
			t.Errorf("%s\ngives %v\nwant %s", c.doc, err, c.want)
		}
		if err != nil && strings.Contains(err.Error(), "sesame") {
			t.Errorf("a fault shows a secret: %v", err)
		}
	}
}

// TestAuthSourceFaults: each mistake is reported with its line. No fault contains a secret.
func TestAuthSourceFaults(t *testing.T) {
	ldap := "name = 'staff'\nkind = 'ldap'\nurl = 'ldaps://ldap.example.org'\nfilter = '(mail={user})'\n"
	sql := "name = 'staff'\nkind = 'sql'\ndsn = 'postgres://ada:sesame@localhost/users'\n"
	http := "name = 'staff'\nkind = 'http'\n"
	for _, c := range []struct{ doc, want string }{
		{ldap, ""},
		{"kind = 'ldap'", `:1: auth.source[0].name: ""; allowed: 1 to 32`},
		{strings.Replace(ldap, "staff", "store", 1), `:2: auth.source[0].name: "store" is the name of the built-in store`},
		{"name = 'staff'", `:1: auth.source[0].kind: is missing; allowed: ldap, sql`},
		{ldap + "[[auth.source]]\n" + ldap, `:7: auth.source[1].name: "staff" is given twice`},
		{ldap + "query = 'SELECT 1'", `:6: auth.source[0].query: is not a key of the kind ldap, but of: sql`},
		{strings.Replace(ldap, "ldap.", "cn=search:sesame@ldap.", 1), `:4: auth.source[0].url: "...@ldap.example.org"; allowed: ldaps://host`},
		{ldap + "bind_dn = 'cn=search'", `:1: auth.source[0].bind_password: bind_dn and bind_password must be set together`},
		{ldap + "user_dn = 'uid={user}'", `:6: auth.source[0].user_dn: cannot be combined with`},
		{ldap + "starttls = true", `:6: auth.source[0].starttls: is only for ldap://`},
		{strings.Replace(ldap, "ldaps", "ldap", 1), `:4: auth.source[0].url: sends passwords without encryption`},
		{strings.Replace(ldap, "ldaps", "ldap", 1) + "starttls = true", ""},
		{strings.Replace(ldap, "ldaps", "https", 1), `:4: auth.source[0].url: "https://ldap.example.org"; allowed: ldaps://host`},
		{strings.Replace(ldap, "ldaps://ldap.example.org", "ldap://127.0.0.1:3890 ldap://[::1]", 1), ""},
		{strings.Replace(ldap, "{user}", "{local}", 1), `:5: auth.source[0].filter: ignores the domain`},
		{strings.Replace(ldap, "{user}", "{local}", 1) + "name_attribute = 'mail'", ""},
		{strings.Replace(ldap, "{user}", "{local}", 1) + "users = ['*@example.org']", ""},
		{strings.Replace(ldap, "{user}", "{local}", 1) + "users = ['*@example.org', '*@example.com']", `:5: auth.source[0].filter: ignores the domain`},
		{strings.Replace(ldap, "{user}", "{local}", 1) + "users = ['*']", `:5: auth.source[0].filter: ignores the domain`},
		{sql, `:1: auth.source[0].query: must not be empty`},
		{sql + "query = \"SELECT password FROM users WHERE email = '{user}'\"", `:5: auth.source[0].query: has quotes around a placeholder`},
		{sql + "query = \"SELECT password FROM users WHERE email = '%{user}'\"", `:5: auth.source[0].query: has quotes around a placeholder`},
		{sql + "query = 'SELECT password FROM users WHERE email = {user}'", ""},
		{sql + `query = "SELECT password FROM users WHERE email = {user} AND password NOT LIKE '%{MD5-CRYPT}%'"`, ""},
		{sql + `query = "SELECT '{SHA}' || hash AS password FROM users WHERE email = {user}"`, ""},
		{http, `:1: auth.source[0].url: is missing`},
		{http + "url = 'http://shop.example.org/'", `:4: auth.source[0].url: sends passwords without encryption`},
		{http + "url = 'https://ada:sesame@shop.example.org/'", `:4: auth.source[0].url: has a user or password`},
		{http + "url = 'http://localhost:8080/'\nlookup_url = 'http://shop.example.org/'", `:5: auth.source[0].lookup_url: sends passwords without encryption`},
		{http + "url = 'http://localhost:8080/'\nheaders = [{ name = 'Host', value = 'x' }]", `:5: auth.source[0].headers[0].name: "Host"; allowed`},
		{"name = 'guests'\nkind = 'passwd-file'", `:1: auth.source[0].file: must not be empty`},
		{ldap + "[store]\nkind = 'none'\n[[upstream]]\nname = 'a'\naddress = 'localhost'\nusers = ['*']", `:1: auth.source[0]: needs a store`},
	} {
		_, err := Parse("c", []byte("[[auth.source]]\n"+c.doc))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "c"+c.want)) {
			t.Errorf("%s\ngives %v\nwant %s", c.doc, err, c.want)
		}
		if err != nil && strings.Contains(err.Error(), "sesame") {
			t.Errorf("a fault shows a secret: %v", err)
		}
	}
}
