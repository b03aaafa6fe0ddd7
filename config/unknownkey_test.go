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
