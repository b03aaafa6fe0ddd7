package mailstore

import (
	"strings"
	"testing"
)

func TestDamageIsLimited(t *testing.T) {
	var d Damage
	for range maxDamageNames + 3 {
		d.Add("a message")
	}
	if len(d.Messages) != maxDamageNames || d.Count() != maxDamageNames+3 || !strings.HasSuffix(d.Error(), "a message\nand 3 more") {
		t.Errorf("%d names of %d messages:\n%v", len(d.Messages), d.Count(), &d)
	}
}
