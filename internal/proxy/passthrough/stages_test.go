package passthrough

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

func (rt *passthroughTest) attempts(at clientstage.Stage, outcome clientstage.Outcome) uint64 {
	for _, c := range rt.frontend.Stages().Counts() {
		if c.Stage == at {
			return c.Attempts[outcome]
		}
	}
	return 0
}

func TestCommandsAreRecorded(t *testing.T) {
	for service, test := range map[Service]struct{ command, ok, refused, failed string }{
		POP3:        {"RETR", "+OK", "-ERR no such message", "-ERR [SYS/TEMP] no storage"},
		ManageSieve: {"SETACTIVE", "OK", `NO "no such script"`, `NO (TRYLATER) "no storage"`},
		Submission:  {"RCPT", "250 OK", "554 5.7.1 Relay access denied", "451 4.3.0 lookup failure"},
	} {
		answers := map[clientstage.Outcome]string{clientstage.OK: test.ok, clientstage.Refused: test.refused, clientstage.Failed: test.failed}
		f := servers(t)[service]
		f.mu.Lock()
		for outcome, answer := range answers {
			f.replies[test.command+" "+outcome.String()] = answer + "\n"
		}
		f.mu.Unlock()
		rt, dial := start(t, service, f)
		d := dial().greeted(service).logIn(service)
		for outcome, answer := range answers {
			d.say(test.command+" "+outcome.String(), answer)
			testwait.Until(t, answer, func() bool { return rt.attempts(clientstage.Command, outcome) == 1 })
		}
	}
}

// TestUnansweredCommandFails: a server whose process crashes sends no refusal.
func TestUnansweredCommandFails(t *testing.T) {
	for service, command := range map[Service]string{POP3: "RETR", ManageSieve: "SETACTIVE", Submission: "RCPT"} {
		rt, dial := start(t, service, servers(t)[service])
		d := dial().greeted(service).logIn(service)
		d.say(command+" crash", "")
		d.ends("")
		testwait.Until(t, command, func() bool { return rt.attempts(clientstage.Command, clientstage.Failed) == 1 })
	}
}

func TestLoginsAreRecorded(t *testing.T) {
	rt, dial := start(t, POP3, servers(t)[POP3])
	d := dial().greeted(POP3)
	for _, test := range []struct {
		password, answer string
		want             clientstage.Outcome
	}{{"wrong", "-ERR", clientstage.Refused}, {"later", "-ERR", clientstage.Failed}, {"secret", "+OK in", clientstage.OK}} {
		d.say("USER ada\nPASS "+test.password, "")
		d.upTo(test.answer)
		if n := rt.attempts(clientstage.Login, test.want); n != 1 {
			t.Errorf("%s: %d attempts are %v", test.password, n, test.want)
		}
	}
}

// TestMissingTrustIsNamed: by Check, and in the error of a temporary refusal.
func TestMissingTrustIsNamed(t *testing.T) {
	for extension, trusted := range map[string]bool{"XCLIENT ADDR": true, "XCLIENT NAME": false, "DSN": false} {
		f := newFake(t, "220 x\n", map[string]string{
			"EHLO":    "250-x\n250-AUTH PLAIN\n250 " + extension + "\n",
			"XCLIENT": "550 no\n",
			"AUTH":    "454 4.7.0 Temporary authentication failure\n",
		})
		target := &Target{Address: f.address, Mechanism: "PLAIN", Initial: []byte("\x00ada\x00secret")}
		learnsAddress, err := Check(t.Context(), Submission, target, "mail.example.org", time.Minute)
		if learnsAddress != trusted || err == nil || !strings.Contains(err.Error(), "454") || errors.Is(err, errDistrusted) == trusted {
			t.Errorf("%s: %v, %v", extension, learnsAddress, err)
		}
	}
}
