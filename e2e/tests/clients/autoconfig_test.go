//go:build unix

package clients

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestThunderbirdSettings: a real Thunderbird understands the settings that the server offers to
// mail clients.
func TestThunderbirdSettings(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel() // Thunderbird takes seconds to start
	addr, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	e2e.StartNode(t, node.Settings{"autoconfig": {"listen": addr, "tls": false,
		"imap": "imap.example.org:993", "submission": "smtp.example.org:587", "submission_tls": "starttls"}})
	out := e2e.Run(t, "python3", "thunderbird/settings.py", "http://"+addr+"/mail/config-v1.1.xml?emailaddress=ada%40", "example.org")
	for _, want := range []string{"imap imap.example.org 993 3 %EMAILADDRESS%", "smtp smtp.example.org 587 2 %EMAILADDRESS%"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in Thunderbird's settings:\n%s", want, out)
		}
	}
}
