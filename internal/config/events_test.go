package config

import (
	"strings"
	"testing"
)

const goodSecret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="

// hookTable returns a valid [[webhook]] table. more has further keys, which may
// replace the default ones.
func hookTable(name, more string) string {
	return "[[webhook]]\nname = \"" + name + "\"\nurl = \"https://hooks.example.org/sesame\"\nsecret = \"" + goodSecret + "\"\n" + more
}

func TestWebhook(t *testing.T) {
	c, err := Parse("", []byte(hookTable("a", "users = ['*@example.org', 'bob']\nkinds = ['messages', 'mailbox.created']\n")+hookTable("b", "")))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"ada@example.org": true, "bob": true, "bob@example.com": false, "": false} {
		if got := c.Webhooks[0].Wants(name); got != want {
			t.Errorf("%q: %v", name, got)
		}
		if !c.Webhooks[1].Wants(name) {
			t.Errorf("%q is not wanted by a webhook without patterns", name)
		}
	}
	if keys, err := c.Webhooks[1].Keys(); err != nil || len(keys) != 1 || len(keys[0]) != 32 {
		t.Errorf("%x, %v", keys, err)
	}
}

// TestWebhookFaults: each mistake is reported with its line and how to correct it. No fault
// contains a secret.
func TestWebhookFaults(t *testing.T) {
	for _, c := range []struct{ doc, want string }{
		{"[[webhook]]\nurl = 'https://a'\nsecret = '" + goodSecret + "'", `:1: webhook[0].name: ""; allowed: 1 to 32 lower-case`},
		{hookTable("a", "") + hookTable("a", ""), `:6: webhook[1].name: "a" is given twice`},
		{"[[webhook]]\nname = 'a'\nsecret = '" + goodSecret + "'", ":1: webhook[0].url: is missing"},
		{"[[webhook]]\nname = 'a'\nurl = 'sesame'\nsecret = '" + goodSecret + "'", ":3: webhook[0].url: is no URL; allowed: https://host/path"},
		{"[[webhook]]\nname = 'a'\nurl = 'http://b.example/sesame'\nsecret = '" + goodSecret + "'", ":3: webhook[0].url: sends mail data without encryption; allowed: https"},
		{"[[webhook]]\nname = 'a'\nurl = 'https://u:sesame@b.example/'\nsecret = '" + goodSecret + "'", ":3: webhook[0].url: has a user or password"},
		{"[[webhook]]\nname = 'a'\nurl = 'https://a'\n", ":1: webhook[0].secret: allowed: whsec_ and 24 to 64 random bytes"},
		{"[[webhook]]\nname = 'a'\nurl = 'https://a'\nsecret = 'sesame'\n", ":4: webhook[0].secret: allowed: whsec_"},
		{hookTable("a", "kinds = ['mail', 'messages']"), `:5: webhook[0].kinds[0]: "mail"; allowed: account.credentials, `},
		{hookTable("a", "users = ['*@*']"), `:5: webhook[0].users[0]: "*@*"; allowed: a user's name`},
		{hookTable("a", "headers = [{ name = 'Host', value = 'b' }]"), `:5: webhook[0].headers[0].name: "Host"; allowed: the name of a header that Starling does not set itself`},
		{hookTable("a", `headers = [{ name = "X-Key", value = "sesame\n" }]`), ":5: webhook[0].headers[0].value: has control characters"},
		{hookTable("a", "timeout = '1h'"), `:5: webhook[0].timeout: "1h"; allowed:`},
		{"[events]\nretry_base = '2m'\n", `:1: events.retry_max: "1m"; allowed: not less than retry_base`},
	} {
		_, err := Parse("c", []byte(c.doc))
		if err == nil || !strings.HasPrefix(err.Error(), "c"+c.want) {
			t.Errorf("%s\ngives %v\nwant %s", c.doc, err, c.want)
		}
		if err != nil && strings.Contains(err.Error(), "sesame") {
			t.Errorf("a fault shows a secret: %v", err)
		}
	}
	for _, url := range []string{"http://127.0.0.1:8080/", "http://localhost/x", "http://[::1]:80", "https://hooks.example.org"} {
		if _, err := Parse("c", []byte("[[webhook]]\nname = 'a'\nurl = '"+url+"'\nsecret = '"+goodSecret+"'")); err != nil {
			t.Error(err)
		}
	}
	if _, err := Parse("c", []byte("[[webhook]]\nname = 'a'\ninsecure = true\nurl = 'http://b.example/'\nsecret = '"+goodSecret+"'")); err != nil {
		t.Error(err)
	}
}
