package config

import (
	"strings"
	"testing"
)

// TestRemovedKeys: a value that had an effect names the upgrade step, and a former default is no fault.
func TestRemovedKeys(t *testing.T) {
	for doc, isFault := range map[string]bool{
		"proxy.pop3 = '127.0.0.1:110'":          true,
		"proxy.managesieve = '127.0.0.1:4190'":  true,
		"proxy.send_proxy = ['pop3']":           true,
		"proxy.send_proxy = ['managesieve']":    true,
		"imap.filter_admins = ['filter']":       true,
		"imap.filter_admins = ['sieve']":        false,
		"imap.filter_admins = []":               false,
		"proxy = {pop3 = '', managesieve = ''}": false,
		"proxy.send_proxy = ['submission']":     false,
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
