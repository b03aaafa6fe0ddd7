package proxy

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// TestOutdated: a reload ends only the passthrough sessions that it concerns.
func TestOutdated(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*config.Upstream)
		ended  string
	}{
		"a setting of IMAP": {func(u *config.Upstream) { u.PreferNotify = true }, ""},
		"the mode":          {func(u *config.Upstream) { u.Mode = config.ModeRelay }, ""},
		"the port of IMAP":  {func(u *config.Upstream) { u.Address = "home:1993" }, ""},
		"PROXY for IMAP":    {func(u *config.Upstream) { u.SendProxy = []string{"imap"} }, ""},
		"PROXY for POP3":    {func(u *config.Upstream) { u.SendProxy = []string{"pop3"} }, "pop3"},
		"the host":          {func(u *config.Upstream) { u.Address = "away" }, "pop3"},
		"another backend":   {func(u *config.Upstream) { u.Name = "other" }, "pop3"},
		"the login names":   {func(u *config.Upstream) { u.StripDomain = true }, "pop3 submission"},
		"a local user":      {func(u *config.Upstream) { u.Users = []string{"bob@example.org"} }, "pop3 submission"},
	} {
		p := start(t, "address = 'home'\npop3 = ':995'\nsubmission = 'smtp:587'", nil)
		old := *p.o.Config()
		old.Upstreams = slices.Clone(old.Upstreams)
		tt.change(&p.o.Config().Upstreams[0])
		var ended []string
		for _, s := range []*passthrough.Session{
			{Service: passthrough.POP3, User: "ada@example.org", Upstream: "mail", Server: "home:995"},
			{Service: passthrough.Submission, User: "ada@example.org", Upstream: "mail", Server: "smtp:587"},
		} {
			if p.Outdated(&old, s) {
				ended = append(ended, string(s.Service))
			}
		}
		if got := strings.Join(ended, " "); got != tt.ended {
			t.Errorf("%s ends %q, want %q", name, got, tt.ended)
		}
	}
}

func TestLocalUserIsNotOutdated(t *testing.T) {
	p := start(t, "address = 'home'", nil)
	old := *p.o.Config()
	p.o.Config().Upstreams = nil
	if p.Outdated(&old, &passthrough.Session{Service: passthrough.POP3, User: "ada@example.org"}) {
		t.Error("the removal of a backend ends the session of a local user")
	}
}

func TestOutdatedInPool(t *testing.T) {
	p := start(t, "servers = ['a', 'b']\nsubmission = ':587'", nil)
	old := *p.o.Config()
	old.Upstreams = slices.Clone(old.Upstreams)
	p.o.Config().Upstreams[0].Servers = []string{"c", "b"}
	for server, want := range map[string]bool{"a:587": true, "b:587": false} {
		s := &passthrough.Session{Service: passthrough.Submission, User: "ada@example.org", Upstream: "mail", Server: server}
		if got := p.Outdated(&old, s); got != want {
			t.Errorf("the session on %s ends: got %t, want %t", server, got, want)
		}
	}
}

// TestLoginNamesPoolServer: the store's default address is that of the first server before any reload.
func TestLoginNamesPoolServer(t *testing.T) {
	p := start(t, "servers = ['a']", nil)
	login := withoutClient("ada@example.org", auth.ProtocolIMAP)
	r, err := p.Route(t.Context(), login)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Release()
	if got := r.storeLogin(login).Place.Address; got != "a:993" {
		t.Errorf("got the address %q, want a:993", got)
	}
}
