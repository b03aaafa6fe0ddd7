package proxy

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/passwordprobe"
)

// TestPasswordProbes: the server checks only bob's password.
func TestPasswordProbes(t *testing.T) {
	for _, mode := range []string{"track", "relay"} {
		var mu sync.Mutex
		var forwarded string
		var probes []string
		server := scriptedIMAPWith(t, "IMAP4rev1 ID", func(command string) string {
			mu.Lock()
			defer mu.Unlock()
			if strings.Contains(command, "x-originating-ip") {
				forwarded = command
			}
			if !strings.HasPrefix(command, "LOGIN") || strings.Contains(command, "secret") {
				return ""
			}
			if !strings.Contains(forwarded, "192.0.2.") {
				t.Errorf("a probe follows %s", forwarded)
			}
			probes = append(probes, command)
			if !strings.Contains(command, "bob@") {
				return ""
			}
			return "NO [AUTHENTICATIONFAILED] no"
		})
		keys := "address = '" + server + "'\ntls = 'none'\nforward_address = true\nkeep_separator = true\nmode = '" + mode + "'"
		p := start(t, keys, passwdFile(t, "ada:{PLAIN}secret | proxy=y\nbob: | nopassword\nguest: | nopassword\ncarl: | nopassword\n"))
		for _, step := range []struct {
			user   string
			want   error
			probes int
		}{
			{"ada", nil, 0},
			{"guest", passwordprobe.ErrUnchecked, 2},
			{"bob", nil, 4},
			{"carl", nil, 4},
		} {
			u, err := p.logIn(netip.MustParseAddr("203.0.113.7"), step.user, "secret")
			if err == nil {
				p.endLogin(u)
			}
			mu.Lock()
			if !errors.Is(err, step.want) || len(probes) != step.probes {
				t.Errorf("%s mode, %+v: %v after %q", mode, step, err, probes)
			}
			mu.Unlock()
		}
		if got := p.probed.byAddress.Get(server).prober.RefusalLife; got != time.Hour {
			t.Errorf("%s mode: a refusal counts for %v", mode, got)
		}
		if got := p.ProbeReports()["mail/"+server].Unchecked; !slices.Equal(got, []string{"guest@example.org"}) {
			t.Errorf("%s mode: reported %q", mode, got)
		}
	}
}

func TestLoginsAtTrustingServer(t *testing.T) {
	server := scriptedIMAPWith(t, "IMAP4rev1 SASL-IR AUTH=PLAIN AUTH=XOAUTH2", func(string) string { return "" })
	keys := "address = '" + server + "'\ntls = 'none'\nidentities = true\ntokens = ['xoauth2']"
	p := start(t, keys, passwdFile(t, "admin:{PLAIN}secret | proxy=y\nbob: | nopassword\n"))
	for name, c := range map[string]struct {
		login auth.Credentials
		want  error
	}{
		"token":          {auth.Credentials{User: "bob", Mechanism: auth.XOAuth2, Token: "token"}, nil},
		"verified agent": {auth.Credentials{Identity: "bob", User: "admin", Password: "secret"}, nil},
		"unknown agent":  {auth.Credentials{Identity: "bob", User: "eve", Password: "any"}, passwordprobe.ErrUnchecked},
		"unknown master": {auth.Credentials{User: "bob@example.org*eve", Password: "any"}, passwordprobe.ErrUnchecked},
	} {
		_, err := p.auth.Authenticate(t.Context(), client, c.login)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

// TestProbeOfUnlistedUser: the server accepts any password, but only for its real user ada.
func TestProbeOfUnlistedUser(t *testing.T) {
	server := scriptedIMAPWith(t, "IMAP4rev1", func(command string) string {
		if strings.HasPrefix(command, "LOGIN") && !strings.Contains(command, "ada@") {
			return "NO [AUTHENTICATIONFAILED] no"
		}
		return ""
	})
	for _, c := range []struct {
		lookup, user string
		want         error
	}{
		{"bob:{PLAIN}secret | proxy=y\n", "ada", passwordprobe.ErrUnchecked},
		{"bob: | proxy=y\n", "ada", nil},                                // the lookup has never checked a password
		{"bob:{PLAIN}secret | proxy=y\n", "ada@example.org*admin", nil}, // a probe could lock the master user
	} {
		p := start(t, "address = '"+server+"'\ntls = 'none'", passwdFile(t, c.lookup))
		u, err := p.logIn(client, c.user, "any")
		if err == nil {
			p.endLogin(u)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
