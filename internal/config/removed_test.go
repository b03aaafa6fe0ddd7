package config

import (
	"strings"
	"testing"
)

// TestRemovedKeys: the fault names the upgrade step, whatever the value.
func TestRemovedKeys(t *testing.T) {
	for doc, isFault := range map[string]bool{
		"proxy.pop3 = '127.0.0.1:110'":         true,
		"proxy.managesieve = '127.0.0.1:4190'": true,
		"proxy.send_proxy = ['pop3']":          true,
		"proxy.send_proxy = ['managesieve']":   true,
		"imap.filter_admins = ['filter']":      true,
		"imap.filter_admins = ['sieve']":       true,
		"imap.filter_admins = []":              true,
		"proxy.pop3 = ''":                      true,
		"proxy.managesieve = ''":               true,
		"proxy.send_proxy = ['submission']":    false,
	} {
		_, err := Parse("f.toml", []byte(doc))
		if (err != nil) != isFault {
			t.Errorf("%s: got %v", doc, err)
		}
		if err != nil && (!strings.Contains(err.Error(), DovecotUpgrade) || strings.Contains(err.Error(), "\n")) {
			t.Errorf("%s: want one fault with the step, got %v", doc, err)
		}
	}
}
