package migration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/migration/identity"
)

var errRefusedStep = errors.New("the step is refused")

const (
	copied   = "claim copy"
	paused   = "claim copy pause"
	lastCopy = "claim copy pause copy"
	switched = "claim copy pause copy switch"
)

// newCopyingRun returns a scriptedRun whose target has the source's message after the first copy.
func newCopyingRun(t *testing.T) *scriptedRun {
	s := newScriptedRun(t)
	s.at(copied, s.target, inboxWith(7, ""))
	return s
}

// TestStepsOfMigration: whatever goes wrong, no copy runs over unchecked mail, and the switch comes only if
// both sides agree after the last copy.
func TestStepsOfMigration(t *testing.T) {
	t.Parallel()
	unreadable := map[string]string{"EXAMINE": "$ NO [NOPERM] no"}
	for name, c := range map[string]struct {
		arrange       func(*scriptedRun)
		history, want string
	}{
		"no trouble": {func(*scriptedRun) {}, switched, ""},
		"mail arrives before the pause": {func(s *scriptedRun) {
			s.at(copied, s.source, inboxWith(7, "", ""))
			s.at(lastCopy, s.target, inboxWith(7, "", ""))
		}, switched, ""},
		"an unknown source":           {func(s *scriptedRun) { s.plan.Source.Upstream = "other" }, "", "no [[upstream]] other"},
		"an unknown target":           {func(s *scriptedRun) { s.plan.Target.Upstream = "other" }, "refuse", "no [[upstream]] other"},
		"the server refuses the user": {func(s *scriptedRun) { s.plan.Refusal = "never" }, "refuse", "never"},
		"an earlier copier runs": {func(s *scriptedRun) {
			lock, err := (&run{Migrator: s.Migrator, plan: s.plan}).lockUser()
			must(t, err)
			s.t.Cleanup(func() { lock.Close() })
		}, "", "still running"},
		"the claim is refused": {func(s *scriptedRun) { s.refused = migrationplan.Claim }, "", errRefusedStep.Error()},
		"the copy has new UIDs": {func(s *scriptedRun) {
			s.at(copied, s.target, inboxWith(8, ""))
		}, copied, "--allow-new-uids"},
		"the copy cannot be read": {func(s *scriptedRun) { s.at(copied, s.target, unreadable) }, copied, "cannot be read"},
		"the pause is refused":    {func(s *scriptedRun) { s.refused = migrationplan.Pause }, copied, "cannot be paused"},
		"mail reaches the target before the last copy": {func(s *scriptedRun) {
			s.at(paused, s.target, inboxWith(7, "", ""))
		}, paused, "a copy would delete it"},
		"the source fails after the last copy": {func(s *scriptedRun) {
			s.at(lastCopy, s.source, unreadable)
		}, lastCopy, "cannot be read"},
		"the last copy changes a flag, but no mod-sequence": {func(s *scriptedRun) {
			s.at(lastCopy, s.target, inboxWith(7, `\Seen`))
		}, lastCopy + " copy", "differs"},
		"the record cannot be written": {func(s *scriptedRun) {
			must(t, os.Mkdir(s.path(migrationplan.SwitchExtension), 0o700))
		}, lastCopy, migrationplan.SwitchExtension},
		"the answer to the switch is lost": {func(s *scriptedRun) { s.refused = migrationplan.Switch }, lastCopy, "outcome of the switch is unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newCopyingRun(t)
			c.arrange(s)
			r := s.migrate()
			if s.history() != c.history || !strings.Contains(r.Error, c.want) || (r.Outcome == Migrated) != (c.want == "") {
				t.Errorf("got %q and %+v, want %q and %q", s.history(), r, c.history, c.want)
			}
			if r.User != ada || r.From != "old" || r.To != "new" {
				t.Errorf("got %+v, want the server's names", r)
			}
			if strings.HasPrefix(c.history, lastCopy) && r.PausedSeconds == 0 {
				t.Error("the pause is not reported")
			}
			hasCopied := strings.HasPrefix(c.history, copied)
			if strings.Contains(s.said.String(), "copying from old to new") != hasCopied {
				t.Errorf("got the messages %q", &s.said)
			}
			if needed := hasCopied && r.Outcome == Failed; s.has(".seen") != needed {
				t.Errorf("a later run needs the sightings: %t, but the file exists: %t", needed, !needed)
			}
			if strings.Contains(r.Error, "cannot be read") && r.Differences != nil {
				t.Errorf("got the differences %q of an account that was not read", r.Differences)
			}
		})
	}
}

// TestUnchangedMailboxIsListedOnce: the pause must not grow with the size of the source.
func TestUnchangedMailboxIsListedOnce(t *testing.T) {
	s := newCopyingRun(t)
	if r := s.migrate(); r.Outcome != Migrated || s.source.count(" FETCH ") != 1 {
		t.Errorf("got %+v after the commands %q", r, s.source.heard)
	}
}

// TestEmptyKeptMailboxIsRemoved: the user must not see the copier's mailbox.
func TestEmptyKeptMailboxIsRemoved(t *testing.T) {
	s := newScriptedRun(t)
	s.source.change(inboxWith(7))
	s.at(copied, s.target, map[string]string{"LIST": "* LIST () \"/\" INBOX\n* LIST () \"/\" " + keptName + "\n$ OK done"})
	if r := s.migrate(); r.Outcome != Migrated || s.target.count(` DELETE "`+keptName) != 1 {
		t.Errorf("got %+v after the commands %q", r, s.target.heard)
	}
}

// TestRunAfterSwitch: it reports late mail, and a target that has been replaced.
func TestRunAfterSwitch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		source, target map[string]string
		late           int
		want           string
	}{
		"the user has deleted the copy": {target: inboxWith(7)},
		"late mail":                     {source: inboxWith(7, "", ""), late: 1},
		"a replaced target":             {target: inboxWith(8), want: "may have been replaced"},
		"a doubtful master login":       {source: map[string]string{"CREATE": refusedForNow}, want: "cannot prove"},
	} {
		s := newCopyingRun(t)
		if r := s.migrate(); r.Outcome != Migrated {
			t.Fatalf("got %+v", r)
		}
		s.plan.Arrived = true
		s.identities = identity.Checker{}
		proofs, err := filepath.Glob(filepath.Join(s.Records, "*.identity"))
		must(t, err)
		for _, path := range proofs {
			must(t, os.Remove(path))
		}
		s.source.change(c.source)
		s.target.change(c.target)
		r := s.migrate()
		if !strings.Contains(r.Error, c.want) || (r.Outcome == Unchanged) != (c.want == "") || len(r.Late) != c.late || r.To != "new" {
			t.Errorf("%s: got %+v", name, r)
		}
	}
}

// TestDryRunChangesNothing: mail that waits for the switch must wait on.
func TestDryRunChangesNothing(t *testing.T) {
	s := newScriptedRun(t)
	s.DryRun = true
	s.source.caps += " ACL"
	s.source.change(map[string]string{"GETACL": "* ACL INBOX ada lrs bob lr\n$ OK done"})
	must(t, os.Mkdir(s.path(unprovenExtension), 0o700))
	r := s.migrate()
	if r.Outcome != Planned || s.history() != "" || !s.has(unprovenExtension) {
		t.Errorf("got %+v after %q", r, s.history())
	}
	if len(r.Shared) != 1 || !strings.Contains(r.Shared[0], "shared with bob,") {
		t.Errorf("got %q", r.Shared)
	}
	s.source.change(map[string]string{"GETACL": "* ACL INBOX ada lrs\n$ OK done"})
	if r := s.migrate(); r.Shared != nil {
		t.Errorf("with only the user's own rights: got %q", r.Shared)
	}
}

// TestCopyOfEarlierReleaseIsUnproven: the file of an older attempt does not have what 0.7.0 has copied since.
func TestCopyOfEarlierReleaseIsUnproven(t *testing.T) {
	s := newCopyingRun(t)
	s.refused = migrationplan.Pause
	s.plan.Claimed = true
	must(t, os.WriteFile(s.path(".seen"), nil, 0o600))
	for _, inherited := range []bool{false, true} {
		s.plan.Inherited = inherited
		wantError(t, inherited, errors.New(s.migrate().Error), "cannot be paused")
		text, err := os.ReadFile(s.path(".seen"))
		if err != nil || strings.Contains(string(text), "incomplete") != inherited {
			t.Errorf("inherited %t: got %s and %v", inherited, text, err)
		}
	}
}

// TestRefusedMasterIsTriedOnce: servers ban clients that repeat a wrong password.
func TestRefusedMasterIsTriedOnce(t *testing.T) {
	s := newScriptedRun(t)
	s.source.change(map[string]string{"AUTHENTICATE": "$ NO [AUTHENTICATIONFAILED] no"})
	for range maxRefusedLogins + 2 {
		s.migrate()
	}
	if got := s.source.count(" AUTHENTICATE "); got != maxRefusedLogins || s.history() != "" {
		t.Errorf("got %d logins and the steps %q, want %d and none", got, s.history(), maxRefusedLogins)
	}
}
