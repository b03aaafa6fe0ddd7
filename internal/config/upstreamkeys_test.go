package config

import (
	"strings"
	"testing"
)

func TestUpstreamsInheritAppendLimit(t *testing.T) {
	for text, want := range map[string]Size{
		"":                            2 << 30,
		"imap.append_limit = '64MiB'": 64 << 20,
		"imap.append_limit = '1MiB'\nproxy.append_limit = '5MiB'": 5 << 20,
	} {
		c, err := Parse("", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if c.Proxy.AppendLimit != want {
			t.Errorf("%q: %d, want %d", text, c.Proxy.AppendLimit, want)
		}
	}
}

func TestUpstreamDecidesSizeOfDeliveries(t *testing.T) {
	const start = "[[upstream]]\nname = 'mail'\naddress = '127.0.0.2'\nusers = ['*']\n"
	for text, want := range map[string]Size{
		"":               64 << 20,
		"lmtp = ':2424'": 2 << 30,
		"lmtp = ':2424'\n[lmtp]\nmax_message = '64MiB'": 64 << 20,
	} {
		c, err := Parse("", []byte(start+text))
		if err != nil {
			t.Fatal(err)
		}
		if c.LMTP.MaxMessage != want {
			t.Errorf("%q: %d, want %d", text, c.LMTP.MaxMessage, want)
		}
	}
}

func TestUpstreamLMTPOnSocket(t *testing.T) {
	const start = "listen = [{ address = 'unix:/run/own', protocol = 'lmtp' }]\n" +
		"[[upstream]]\nname = 'mail'\naddress = '127.0.0.1'\nusers = ['*']\ntls = 'none'\n"
	for line, fault := range map[string]string{
		"lmtp = 'unix:/run/dovecot/lmtp'": "",
		"lmtp = 'unix:24'":                "",
		"lmtp = '/run/lmtp'":              "unix:/run/lmtp",
		"lmtp = 'unix:lmtp'":              "absolute path",
		"lmtp = 'unix:/run//own'":         "a listener of this node",
		"pop3 = 'unix:/run/pop3'":         "host:port",
	} {
		_, err := Parse("", []byte(start+line))
		if (err == nil) != (fault == "") || err != nil && !strings.Contains(err.Error(), fault) {
			t.Errorf("%s: %v, want %q", line, err, fault)
		}
		if err != nil && strings.Contains(err.Error(), StartTLSPrefix) {
			t.Errorf("%s: %v", line, err)
		}
	}
}
