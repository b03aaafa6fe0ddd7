package config

import (
	"strings"
	"testing"
)

func TestUpstreamOAuth(t *testing.T) {
	const (
		upstream  = "[[upstream]]\nname = 'm'\naddress = 'imap.example.org'\nusers = ['*']\n"
		bridge    = upstream + "login = 'oauth'\n"
		microsoft = "[upstream.oauth]\nprovider = 'microsoft'\nclient_id = 'id'\n"
		google    = "[upstream.oauth]\nprovider = 'google'\n"
		openID    = "[upstream.oauth]\nprovider = 'openid'\nclient_id = 'id'\n"
	)
	for doc, want := range map[string]string{
		bridge + microsoft: "",
		bridge + microsoft + "application = true\ntenant = 'example.org'\nclient_secret = 's'": "",
		bridge + google + "application = true\nservice_account_file = 'key.json'":              "",
		bridge + openID + "issuer = 'http://127.0.0.1:1'":                                      "",

		bridge:               "oauth.provider: is missing",
		upstream + microsoft: "allowed: oauth, because [upstream.oauth] is set",
		"store.kind = 'none'\n" + bridge + microsoft:    "needs a store",
		bridge + "identities = true\n" + microsoft:      "identities: cannot be combined",
		bridge + "lookup = 'ldap'\n" + microsoft:        "lookup: cannot be combined",
		bridge + "master_user = 'root'\n" + microsoft:   "allowed: master",
		bridge + "[upstream.oauth]\nprovider = 'yahoo'": `"yahoo"; allowed`,
		bridge + google: "client_id: is missing",
		bridge + google + "client_id = 'id'\ntenant = 't'":                "tenant: is only for",
		bridge + google + "client_id = ' id'":                             "begins or ends with a space",
		bridge + google + "application = true":                            "service_account_file: is missing",
		bridge + google + "service_account_file = 'key.json'":             "service_account_file: is only for",
		bridge + microsoft + "tenant = '../x'":                            "the tenant's ID",
		bridge + microsoft + "application = true\ntenant = 'example.org'": "client_secret: must not be empty",
		bridge + microsoft + "application = true\nclient_secret = 's'":    "tenant: must not be empty",
		bridge + openID: "issuer: is missing",
		bridge + openID + "issuer = 'http://id.example.org'": "without encryption",
		bridge + openID + "issuer = 'id.example.org'":        "allowed: https://",
	} {
		_, err := Parse("", []byte(doc))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n: %v, want %q", doc, err, want)
		}
	}
}
