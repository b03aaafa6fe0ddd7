package node

import (
	"bufio"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// passthroughNode starts a node with the local user ada. The function logs in by POP3; its
// result sends a command and returns the answer.
func passthroughNode(t *testing.T) (*Server, func(password string) func(command string) string) {
	s, err := Start(t.Context(), load(t, `
[[listen]]
address = "127.0.0.1:0"
protocol = "pop3"
[imap]
plaintext_auth = "loopback"
`), Options{})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.Run(t.Context(), nil) }()
	t.Cleanup(func() {
		if err := errors.Join(<-ended, s.Close()); err != nil {
			t.Error(err)
		}
	})
	if _, err := s.admin.Accounts.Add(t.Context(), auth.NewUser{Name: "ada", Password: "own password"}); err != nil {
		t.Fatal(err)
	}
	return s, func(password string) func(string) string {
		c, err := net.Dial("tcp", s.Addresses()["pop3"])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(testTimeout))
		r := bufio.NewReader(c)
		ask := func(command string) string {
			if command != "" {
				io.WriteString(c, command+"\r\n")
			}
			line, _ := r.ReadString('\n')
			return strings.TrimSpace(line)
		}
		if got := ask("") + ask("USER ada") + ask("PASS "+password); strings.Count(got, "+OK") != 3 {
			t.Fatal(got)
		}
		return ask
	}
}

// TestPassthroughSessionsEndWithTheirPassword: only the sessions with a revoked or changed password end.
func TestPassthroughSessionsEndWithTheirPassword(t *testing.T) {
	s, logIn := passthroughNode(t)
	accounts := s.admin.Accounts
	sessions := map[string]func(string) string{"own": logIn("own password")}
	for _, name := range []string{"phone", "tablet"} {
		password, err := accounts.AddAppPassword(t.Context(), "ada", mailbox.AppPassword{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		sessions[name] = logIn(password)
	}
	ends := func(name string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if got := sessions[name](""); !strings.HasSuffix(got, string(frontend.Changed)) {
			t.Errorf("%s: %q", name, got)
		}
		delete(sessions, name)
		s.passthroughLogins.endOutdated(func(*passthrough.Session) bool { return true }) // as after lost events
		for other, ask := range sessions {
			if got := ask("STAT"); got != "+OK 0 0" {
				t.Errorf("%s after the end of %s: %q", other, name, got)
			}
		}
	}
	ends("phone", accounts.RevokeAppPassword(t.Context(), "ada", "phone"))
	ends("own", accounts.SetPassword(t.Context(), "ada", "another password"))
	ends("tablet", accounts.Disable(t.Context(), "ada"))
}

// TestDrainedNodePassesNobodyThrough: "drained" is true for the passthrough too, until clients are admitted again.
func TestDrainedNodePassesNobodyThrough(t *testing.T) {
	t.Parallel()
	s, logIn := passthroughNode(t)
	ask := logIn("own password")
	var steps []admin.DrainStep
	if err := s.drainer.Drain(t.Context(), admin.Drain{Group: 1, Every: time.Millisecond}, func(step admin.DrainStep) { steps = append(steps, step) }); err != nil {
		t.Fatal(err)
	}
	if got := ask("STAT"); !strings.HasSuffix(got, string(frontend.Drained)) || steps[0].Left != 1 {
		t.Errorf("%q after %+v", got, steps)
	}
	if c, err := net.Dial("tcp", s.Addresses()["pop3"]); err == nil {
		c.Close()
		t.Error("the listener is open")
	}
	if err := s.drainer.Admit(t.Context()); err != nil {
		t.Fatal(err)
	}
	logIn("own password")
}
