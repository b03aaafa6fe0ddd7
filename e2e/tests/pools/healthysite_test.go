//go:build unix

package pools

import (
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
)

// TestHealthySite: every safeguard must pass this test. Nothing at this site is broken or misconfigured, so
// no user may be harmed, and no user can make the status critical. The nodes have their default time limits.
func TestHealthySite(t *testing.T) {
	if os.Getenv("STARLING_HEALTHY_SITE") == "" {
		t.Skip("it takes minutes: run make test-healthy-site")
	}
	t.Parallel()
	for _, mode := range []string{"track", "relay"} {
		t.Run("everyday "+mode, func(t *testing.T) {
			t.Parallel()
			testEverydayBehavior(t, mode)
		})
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, mode)
			stopMail := s.startMail()
			defer stopMail()

			t.Log("a rolling restart")
			for i := range s.nodes {
				s.restart(i)
			}

			t.Log("repeated checks")
			for range 4 {
				_, err := s.nodes[0].Run(t.Context(), e2e.Password+"\n", "check-upstream", "--user", s.users[0], "--password-stdin")
				e2e.Must(t, err)
			}

			t.Log("a slow mailbox")
			s.unlockAfter(45*time.Second, s.lockMaildirs(s.users[:1]))
			stopMail() // so that no mail waits through both delays
			stopMail = s.startMail()
			defer stopMail()

			t.Log("a storage pause")
			s.pauseStorage(time.Minute)

			stopMail()
			for i := range s.nodes {
				s.checkIdleClients(i)
			}
			s.checkMail()
			s.checkFailedLogins()
		})
	}
}

// failedLogin matches the lines of Dovecot's auth_verbose.
var failedLogin = regexp.MustCompile(`passwd-file\(([^,)]+).*: (Password mismatch|unknown user)`)

func (s *site) checkFailedLogins() {
	probes := 0
	for _, file := range s.logs {
		log, err := os.ReadFile(file)
		e2e.Must(s.t, err)
		for _, match := range failedLogin.FindAllStringSubmatch(string(log), -1) {
			probes++
			if slices.Contains(s.users, match[1]) {
				s.t.Errorf("a failed login under a real name: %s", match[0])
			}
		}
	}
	if probes == 0 {
		s.t.Error("the logs show no probe, so they would not show a wrong password either")
	}
}
