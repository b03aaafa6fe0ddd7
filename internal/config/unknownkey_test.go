package config

import (
	"strings"
	"testing"
)

func TestMisspeltKey(t *testing.T) {
	for key, suggests := range map[string]bool{"strip_domian": true, "strip-domain": true, "Strip_Domain": true, "colour": false} {
		_, err := Parse("", []byte("[[upstream]]\n"+key+" = true\n"))
		if err == nil || strings.Contains(err.Error(), "did you mean strip_domain?") != suggests {
			t.Fatalf("%s: got %v, want a suggestion: %t", key, err, suggests)
		}
		if strings.Contains(err.Error(), "allowed here") == suggests {
			t.Errorf("%s: got %v, want either a suggestion or the list of keys", key, err)
		}
	}
}

func TestShortUnknownKeys(t *testing.T) {
	for name, want := range map[string]string{
		"port": "", "smtp": "", "auth": "", "host": "", "node": "",
		"user": "users", "tsl": "tls", "pop": "pop3", "MODE": "mode",
	} {
		_, err := Parse("f.toml", []byte("[[upstream]]\n"+name+" = 1\n"))
		_, suggestion, _ := strings.Cut(err.Error(), "did you mean ")
		if got, _, _ := strings.Cut(suggestion, "?"); got != want {
			t.Errorf("%s: got the suggestion %q, want %q", name, got, want)
		}
	}
}

func TestRepeatedTable(t *testing.T) {
	const repeated = ": this table is repeated: it begins in line "
	for doc, want := range map[string]string{
		"[imap]\ncompress = true\n[store]\n[imap]\n":         "f.toml:4: imap" + repeated + "1",
		"\r\n[imap]\r\n  [ imap ] # again\r\n":               "f.toml:3: imap" + repeated + "2",
		"[[upstream]]\n[upstream]":                           "f.toml:2: upstream" + repeated + "1",
		"[upstream]\n[[upstream]]\n":                         "f.toml:2: upstream" + repeated + "1",
		"[[upstream]]\n[upstream.oauth]\n[upstream.oauth]\n": "f.toml:3: upstream[0].oauth" + repeated + "2",
		"[imap]\ncompress = true\ncompress = true\n":         "f.toml:3: imap.compress: Key",
		"[imap]\n[store\n":                                   "expected",
	} {
		if _, err := Parse("f.toml", []byte(doc)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", doc, err, want)
		}
	}
}
