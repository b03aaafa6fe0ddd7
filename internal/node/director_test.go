package node

import (
	"fmt"
	"testing"
)

// TestRoutingSettings: nodes compare them also without a pool.
func TestRoutingSettings(t *testing.T) {
	settings := func(keys string) string {
		return fmt.Sprint(routingSettings(load(t, "[[upstream]]\nname = 'mail'\n"+keys)))
	}
	usual := settings("address = 'a.example.org'\nusers = ['*@x', '*@y']\n")
	for keys, same := range map[string]bool{
		"address = 'a.example.org:993'\nusers = ['*@y', '*@x']\nsubmission = ':587'\n": true,
		"address = 'b.example.org'\nusers = ['*@x', '*@y']\n":                          false,
		"address = 'a.example.org'\nusers = ['*@x']\n":                                 false,
		"address = 'a.example.org'\nusers = ['*@x', '*@y']\nstrip_domain = true\n":     false,
		"address = 'a.example.org'\nusers = ['*@x', '*@y']\nkeep_separator = true\n":   true,
		"address = 'a.example.org'\nusers = ['*@x', '*@y']\nkeep_separator = false\n":  false,
		"address = 'a.example.org'\nusers = ['*@x', '*@y']\nemulate_utf8 = true\n":     false,
	} {
		if got := settings(keys); (got == usual) != same {
			t.Errorf("%q: %s", keys, got)
		}
	}
}
