package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/mailbox"
)

func TestWarningOfMove(t *testing.T) {
	t.Parallel()
	a, b := startFakeBackend(t, "127.0.0.1", "0").imap, startFakeBackend(t, "127.0.0.1", "0").imap
	s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s', '%s']\n", a, b), "", cluster.Key{})
	expect := func(warning, want string) {
		t.Helper()
		if !strings.Contains(warning, want) || (warning == "") != (want == "") {
			t.Errorf("got the warning %q, want %q", warning, want)
		}
	}
	move := func(target string) string {
		decided, err := s.Admin().Director.Move(t.Context(), "ada@example.org", target)
		s.must(err)
		return decided.Warning
	}
	expect(s.setServerState(a, director.Draining).Warning, "")
	expect(move(a), `only after "imapd upstream up mail/`+a)
	expect(move(b), "")
	expect(move(""), "")
}

// TestWaitingDrain: it says how long it waits, and changes nothing if it is interrupted.
func TestWaitingDrain(t *testing.T) {
	t.Parallel()
	a, b := startFakeBackend(t, "127.0.0.1", "0").imap, startFakeBackend(t, "127.0.0.1", "0").imap
	s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s', '%s']\n", a, b), "", cluster.Key{})
	s.setServerState(b, director.Draining)
	hold, err := s.director.Hold(t.Context(), "mail", "ada@example.org")
	s.must(err)
	s.setServerState(b, serverUp)
	s.setServerState(a, director.Draining)
	hold.Served()
	hold.Release()
	s.setServerState(a, serverUp)

	wait, err := s.Admin().Do(t.Context(), admin.GetDrainWait{Server: b})
	if err != nil || wait.Seconds < 100 || wait.Vacated != "mail/"+a {
		t.Errorf("got %+v, %v", wait, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err = s.newServers().Change(ctx, admin.ChangeServer{Server: b, State: new(director.Draining)})
	if err == nil || mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("got %v, want a temporary error", err)
	}
	if !s.director.InUse("mail/" + b) {
		t.Error("the server is drained")
	}
}

func TestNodesCompareDetailSeparators(t *testing.T) {
	t.Parallel()
	backend := startFakeBackend(t, "127.0.0.1", "0").imap
	s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s']\n", backend), "", cluster.Key{})
	c := *s.config.Load()
	c.Auth.DetailSeparators = "-+"
	if got := s.directorSettings(&c).Shared["auth.detail_separators"]; got != "+-" {
		t.Errorf("got %q", got)
	}
}

// TestWithdrawalWarnsOfLostLMTP: no mail has shown it yet. The change itself is not refused.
func TestWithdrawalWarnsOfLostLMTP(t *testing.T) {
	t.Parallel()
	a, b := startFakeBackend(t, "127.0.0.1", "0").imap, startFakeBackend(t, "127.0.0.1", "0").imap
	s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s', '%s']\nlmtp = ':1'\n", a, b), "", cluster.Key{})
	withdrawal, err := s.Admin().Do(t.Context(), admin.GetWithdrawal{Server: a})
	if err != nil || !strings.Contains(withdrawal.Warning, b+" takes no mail") {
		t.Errorf("got %+v, %v", withdrawal, err)
	}
	_, err = s.newServers().Change(t.Context(), admin.ChangeServer{Server: a, State: new(director.Down), UnlessLast: true})
	s.must(err)
}
