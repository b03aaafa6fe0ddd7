package migration

import (
	"maps"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// giveScripts stores scripts, whether or not they run.
func (s *site) giveScripts(user string, texts map[string]string, active string) {
	s.t.Helper()
	_, err := s.Admin().Do(s.t.Context(), admin.AdoptScripts{User: user, Scripts: admin.NewScriptSet(texts, active)})
	must(s.t, err)
}

func (s *site) wantScripts(user string, texts map[string]string, active string) {
	s.t.Helper()
	got, err := s.Admin().Do(s.t.Context(), admin.GetScripts{User: user})
	if err != nil || got.Active != active || !maps.Equal(got.Strings(), texts) {
		s.t.Errorf("%s has %q, %v; want %q, of which %q is active", user, got, err, texts, active)
	}
}

func wantSieveWarnings(t *testing.T, r Result, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(r.Sieve, text) {
			t.Errorf("the warnings lack %q: %q", text, r.Sieve)
		}
	}
	if len(want) == 0 && r.Sieve != "" {
		t.Errorf("a needless warning: %s", r.Sieve)
	}
}

func newSieveLab(t *testing.T) *lab {
	l := newLab(t)
	l.manageSieve = true
	l.restart()
	return l
}

// TestScriptsAreCopiedAtTheSwitch: neither a dry run nor a failed run leaves scripts that could become outdated.
func TestScriptsAreCopiedAtTheSwitch(t *testing.T) {
	l := newSieveLab(t)
	texts := map[string]string{"Büro": "require \"fileinto\";\r\nfileinto \"inbox\";", "old": "if {"}
	l.places["old"].giveScripts(ada, texts, "Büro")

	dry := l.migrator(placement.LocalName)
	dry.DryRun = true
	wantSieveWarnings(t, dry.Migrate(t.Context(), ada))
	l.wantFailure(l.interrupt(ada, placement.LocalName), "pause")
	l.front.wantScripts(ada, nil, "")

	r := l.mustMigrate(ada, placement.LocalName)
	wantSieveWarnings(t, r)
	l.front.wantScripts(ada, texts, "Büro")
	if !r.CopiesScripts {
		t.Error("the result says that scripts are not copied")
	}

	wantSieveWarnings(t, l.mustMigrate(ada, "new"), `"Büro" is active at the source, but not at the target`)
}

func TestScriptsThatWorkDifferently(t *testing.T) {
	l := newSieveLab(t)
	const forward = `require ["fileinto", "mailbox"]; fileinto "Bills"; fileinto :create "New"; redirect "ada@example.com";`
	l.places["old"].giveScripts(ada, map[string]string{"main": forward}, "main")
	dry := l.migrator(placement.LocalName)
	dry.DryRun = true
	wantSieveWarnings(t, dry.Migrate(t.Context(), ada), "would not work here", "sieve.smtp")
	r := l.mustMigrate(ada, placement.LocalName)
	wantSieveWarnings(t, r, "does not work here", "sieve.smtp", `"Bills"`)
	if strings.Contains(r.Sieve, `"New"`) {
		t.Errorf("a warning about a mailbox that the script creates: %s", r.Sieve)
	}

	l.places["old"].giveScripts(bob, map[string]string{"main": "discard;", "more": "stop;"}, "main")
	l.front.giveScripts(bob, map[string]string{"main": "keep;"}, "")
	wantSieveWarnings(t, l.mustMigrate(bob, placement.LocalName), `others with their names: "main"`, "none is in the store")
	l.front.wantScripts(bob, map[string]string{"main": "keep;", "more": "stop;"}, "")
}

func TestSettingsEndAtABackend(t *testing.T) {
	l := newSieveLab(t)
	l.mustMigrate(ada, placement.LocalName)
	editor := l.front.Admin().ScriptEditor()
	editor.CanSend = true
	u, err := l.front.Admin().Store.User(t.Context(), ada)
	must(t, err)
	for _, c := range []filters.Change{filters.SetVacation{Text: "Away."}, filters.SetForwarding{To: []string{"ada@example.com"}}} {
		_, err = editor.Apply(t.Context(), filters.Owner{Account: u.Account, Name: u.Name}, filters.Author{}, c)
		must(t, err)
	}
	want := []string{"vacation reply ends with the switch", "forwarding to ada@example.com ends"}
	dry := l.migrator("new")
	dry.DryRun = true
	wantSieveWarnings(t, dry.Migrate(t.Context(), ada), want...)
	wantSieveWarnings(t, l.mustMigrate(ada, "new"), want...)
	left, err := l.front.Admin().Do(t.Context(), admin.GetScripts{User: ada})
	if err != nil || !left.Settings.IsZero() {
		t.Errorf("the store has %+v, %v", left.Settings, err)
	}
	_, err = l.front.Admin().Do(t.Context(), admin.StopForwardings{User: ada})
	if err == nil || !strings.Contains(err.Error(), "another server") {
		t.Errorf("stopping the forwardings of a backend's user: %v", err)
	}
}
