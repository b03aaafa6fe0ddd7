package auth

import (
	"strings"
	"testing"
)

// TestFail2banPrefixes checks that the documented filter accepts the prefixes that rsyslog and the
// journal add to a line. fail2ban itself removes the first timestamp of a line.
func TestFail2banPrefixes(t *testing.T) {
	for format, log := range failedLogins(t, "alice", "x remote=198.51.100.1") {
		for line := range strings.Lines(log) {
			line = strings.TrimSpace(line)
			for _, prefix := range []string{" mx imapd[123]: ", "mx imapd[123]: ", " imapd: "} {
				if got := matchHost(t, prefix+line); got != "2001:db8::7" {
					t.Errorf("%s: host %q in %s", format, got, prefix+line)
				}
			}
		}
	}
}
