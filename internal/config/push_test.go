package config

import (
	"strings"
	"testing"
)

func TestPush(t *testing.T) {
	for text, want := range map[string]string{
		"[push]\nntfy = ['https://ntfy.example.org', 'http://ntfy.example.org']": "push.ntfy[1]: sends mail data without encryption",
		"[push]\ngotify = ['gotify.example.org']":                                "push.gotify[0]: is no URL",
		"[push]\napple_url = ''":                                                 "push.apple_url: is missing",
		"[store]\nkind = 'none'\n[push]\napple_certificate = 'apple.pem'":        "cannot store the devices",
		"[push]\ngotify = ['http://gotify.example.org']\ninsecure = true":        "",
	} {
		if _, err := Parse("f.toml", []byte(text)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
