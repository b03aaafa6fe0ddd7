package migration

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// TestUnreachableManageSieve: each user is reported as unchecked, and is migrated nevertheless.
func TestUnreachableManageSieve(t *testing.T) {
	s := newScriptedRun(t)
	s.Config.Upstreams[0].ManageSieve = "127.0.0.1:1"
	s.DryRun = true
	for range maxSieveFailures {
		if r := s.migrate(); r.Outcome != Planned || !strings.Contains(r.Sieve, "cannot be checked") || strings.Contains(r.Sieve, "earlier") {
			t.Errorf("dry run: %+v", r)
		}
	}
	s.DryRun = false
	s.at("claim copy", s.target, inboxWith(7, ""))
	if r := s.migrate(); r.Outcome != Migrated || !strings.Contains(r.Sieve, "has failed for earlier users") {
		t.Errorf("%+v", r)
	}
}

// TestScriptWithUncheckedTarget: the result names the script, whose filters may end with the switch.
func TestScriptWithUncheckedTarget(t *testing.T) {
	r := newBareRun(t)
	r.Config = &config.Config{Upstreams: []config.Upstream{{Name: "new", Address: "127.0.0.1:1", TLS: "none", ManageSieve: "127.0.0.1:1"}}}
	r.plan.Target = placement.Side{Upstream: "new", Address: "127.0.0.1:1"}
	r.script = "vacation"
	r.checkScript(t.Context())
	for _, want := range []string{`"vacation"`, "the target cannot be checked"} {
		if !strings.Contains(r.result.Sieve, want) {
			t.Errorf("got %q, want %q in it", r.result.Sieve, want)
		}
	}
}

func TestSharedFoldersInPool(t *testing.T) {
	for keep, warns := range map[string]bool{"user": true, config.KeepDomain: false} {
		s := newScriptedRun(t)
		s.DryRun = true
		s.source.caps += " ACL"
		s.source.change(map[string]string{"GETACL": "* ACL INBOX bob lr\n$ OK done"})
		s.Config.Upstreams[1].Servers = []string{s.plan.Target.Address}
		s.Config.Upstreams[1].KeepTogether = keep
		r := s.migrate()
		if len(r.Shared) != 1 || r.Sieve != "" || strings.Contains(s.said.String(), "keep_together") != warns {
			t.Errorf("%s: %+v\n%s", keep, r, &s.said)
		}
	}
}

func TestPatternsOfNamespaces(t *testing.T) {
	got := patternsOf([]imapclient.Prefix{{Name: "Other Users.", Delimiter: "."}, {Delimiter: "."}, {Name: "~"}})
	if want := []string{"Other Users", "Other Users/*", "~", "~*"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNoAdviceWithoutSharedFolders(t *testing.T) {
	s := newScriptedRun(t)
	s.DryRun = true
	s.Config.Upstreams[1].Servers = []string{s.plan.Target.Address}
	s.migrate()
	if strings.Contains(s.said.String(), "keep_together") {
		t.Errorf("got\n%s", &s.said)
	}
}
