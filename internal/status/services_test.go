package status

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/health"
)

func TestFullBackendThatKeepsMostUsersOut(t *testing.T) {
	for _, c := range []struct {
		inside, outside int
		isPool          bool
		want            Severity
	}{
		{3, 10, false, Critical},
		{3, 9, false, Warning},
		{10, 10, false, Warning},
		{3, 10, true, Warning},
	} {
		names := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
		b := &BackendFacts{Upstream: "mail", Address: "a:143", Pool: c.isPool, Users: names[:c.inside]}
		full := health.Status{Service: health.IMAP, State: health.Full, Outcome: health.Busy, Accounts: names[c.inside:][:c.outside]}
		b.Symptoms.Sessions = c.inside
		if got := serviceProblem(b, full); got.Kind != BackendFull || got.Severity != c.want {
			t.Errorf("%+v: got %s, %s", c, got.Kind, got.Severity)
		}
	}
}
