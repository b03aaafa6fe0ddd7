package migration

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/status"
)

func (l *lab) records() (list []migrationplan.Record) {
	l.t.Helper()
	must(l.t, l.front.Admin().Each(l.t.Context(), admin.ListMigrations{}, func(r migrationplan.Record) { list = append(list, r) }))
	return list
}

// wantRecords compares the records, each as "user place state".
func (l *lab) wantRecords(want ...string) {
	l.t.Helper()
	var got []string
	for _, r := range l.records() {
		got = append(got, r.User+" "+r.Place+" "+r.State)
	}
	count, err := l.front.Admin().Do(l.t.Context(), admin.CountMigrations{})
	if err != nil || !slices.Equal(got, want) || count.Total != len(want) {
		l.t.Fatalf("got the records %q, the count %+v and %v, want %q", got, count, err, want)
	}
}

func TestRefusalIsRemembered(t *testing.T) {
	t.Parallel()
	const carol = "carol@example.org" // exists only at the source
	l := newLab(t)
	l.places["old"].addUser(carol)
	l.routes[carol] = "old"
	l.routes["nobody@example.org"] = "old"
	l.restart()
	subject := l.deliver(ada)
	l.inject("new", ada)

	dry := l.migrator("new")
	dry.DryRun = true
	l.wantFailure(dry.Migrate(t.Context(), ada), "in use")
	l.wantFailure(l.migrate("nobody@example.org", "new"), "the source cannot be read")
	l.wantFailure(l.migrate("nobody@example.org", placement.LocalName), "could not log in")
	l.wantFailure(l.migrate(bob, "mistyped"), "there is no [[upstream]]")
	l.wantRecords()

	l.wantFailure(l.migrate(ada, "new"), "in use")                           // by the command
	l.wantFailure(l.migrate(carol, placement.LocalName), "could not log in") // by the server
	l.wantRecords(ada+" old refused", carol+" old refused")
	l.routes[ada] = "new"
	l.routes[carol] = placement.LocalName
	l.restart()
	l.wantSubjects(ada, subject)
	l.wantProblems(ada, status.MigrationUnfinished)
	l.wantFailure(l.migrate(ada, "new"), "in use") // the refusal is no claim on the target
	l.wantFailure(l.migrate(carol, placement.LocalName), "could not log in")

	l.places["new"].replaceUser(ada)
	l.mustMigrate(ada, "new")
	l.wantFailure(l.migrate(ada, "old"), "in use")
	l.wantRecords(ada+" new done", carol+" old refused")
	l.wantSubjects(ada, subject)
}

// TestRefusalLeavesTargetToItsOwner: the account at the target is another user's.
func TestRefusalLeavesTargetToItsOwner(t *testing.T) {
	t.Parallel()
	const namesake = "ada@example.com" // is ada at the backend
	l := newLab(t)
	l.routes[namesake] = "new"
	l.restart()
	subject := l.deliver(namesake)
	l.wantFailure(l.migrate(ada, "new"), "in use")
	l.wantSubjects(namesake, subject)
}

// TestUntriedUserIsRemembered: refused logins at the target end the attempts, but not the records.
func TestUntriedUserIsRemembered(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	m := l.migrator("new")
	m.logins.refused.Store(maxRefusedLogins)
	l.wantFailure(m.Migrate(t.Context(), ada), "not tried")
	l.wantRecords(ada + " old refused")
}

func TestAnyAttemptCanBeGivenUp(t *testing.T) {
	forEachTarget(t, func(l *lab, target string) {
		subject := l.deliver(ada)
		giveUp := func(confirmed bool, want ...string) {
			l.t.Helper()
			l.wantProblems(ada, status.MigrationUnfinished)
			must(l.t, l.move(ada, "", confirmed))
			l.wantRecords(want...)
			l.wantProblems(ada)
			l.wantSubjects(ada, subject)
		}
		l.wantFailure(l.interrupt(ada, target), "--max-pause")
		giveUp(false)

		l.wantFailure(l.migrate(ada, target), "in use")
		l.routes[ada] = target
		l.restart()
		giveUp(true, ada+" old abandoned")

		l.routes[ada] = "old"
		l.restart()
		l.places[target].replaceUser(ada)
		l.mustMigrate(ada, target)
		third := map[string]string{"new": placement.LocalName, placement.LocalName: "new"}[target]
		l.wantFailure(l.interrupt(ada, third), "--max-pause")
		giveUp(false, ada+" "+target+" abandoned")
		l.wantFailure(l.migrate(ada, third), "in use")
		if r := l.migrate(ada, target); r.Outcome != Unchanged || r.From != "old" {
			l.t.Errorf("got %+v, want that the first migration holds", r)
		}
	})
}

// wantConflict checks that the status has a conflict of a user whose text has these places.
func (l *lab) wantConflict(user string, places ...string) {
	l.t.Helper()
	l.wantProblems(user, status.MigrationConflict)
	summary, err := l.front.Admin().Do(l.t.Context(), admin.GetStatus{})
	must(l.t, err)
	text, err := json.Marshal(summary.Problems)
	must(l.t, err)
	for _, place := range places {
		if !strings.Contains(string(text), " "+place) {
			l.t.Errorf("got %s, want the place %s", text, place)
		}
	}
}

func TestThirdPlaceIsReported(t *testing.T) {
	forEachTarget(t, func(l *lab, target string) {
		third := map[string]string{"new": placement.LocalName, placement.LocalName: "new"}[target]
		subject := l.deliver(ada)
		l.mustMigrate(ada, target)
		l.wantProblems(ada)
		l.routes[ada] = third
		l.restart()
		l.wantConflict(ada, target, third)
		l.wantSubjects(ada, subject)
		l.routes[ada] = "old"
		l.restart()
		l.mustMigrate(ada, third) // the configuration still has the first source
		l.wantProblems(ada)
	})
}

func TestRestoreWithoutRecords(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	old := l.deliver(ada)
	l.mustMigrate(ada, "new")
	l.mustMigrate(bob, "new")
	l.deliver(ada)
	must(t, l.move(bob, "", true))
	l.restart()
	l.wantProblems(bob) // the file has outlived the record

	l.front.stop()
	for _, name := range []string{"migrations.jsonl", "servers.json"} {
		must(t, os.RemoveAll(filepath.Join(l.front.data(), name)))
	}
	l.routes[bob] = "new"
	l.restart()
	l.wantSubjects(ada, old)
	l.wantConflict(ada, "old", "new")
	l.wantProblems(bob)
	l.wantFailure(l.migrate(ada, "new"), "has been switched there before")
	l.wantConflict(ada, "old", "new")

	path := filepath.Join(l.front.data(), migrationplan.Folder, migrationplan.FileName(ada, migrationplan.SwitchExtension))
	const released = `{"source":{"name":"old","upstream":"old","login_name":"ada"},"target":"new"}`
	must(t, os.WriteFile(path, []byte(released), 0o600))
	l.restart()
	l.wantConflict(ada, "old", "new")
	must(t, l.move(ada, "", false))
	l.wantProblems(ada)
}
