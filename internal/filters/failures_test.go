package filters

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/memory"
)

func TestFailureIsShownUntilItIsOutdated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		writes := 0
		r := NewRunner(f.world.Open(memory.Node{Hook: func(_ context.Context, step memory.Step, op string) error {
			if op == "ChangeEntry" && step == memory.Before {
				writes++
			}
			return nil
		}}))
		deliver := func() {
			plan, err := f.tryRun(r, f.recipient())
			f.must(err)
			f.must(r.RecordFault(t.Context(), f.recipient(), plan.Faults[0]))
		}
		wantShown := func(when string, want bool) {
			t.Helper()
			failure, err := f.scripts().LastFailure(t.Context(), f.store, f.owner.Account)
			f.must(err)
			accounts, err := r.FailingAccounts(t.Context(), 10)
			f.must(err)
			if (failure != nil) != want || (len(accounts) > 0) != want || want && !strings.Contains(failure.Text, "line 1") {
				t.Errorf("%s: %+v, %v", when, failure, accounts)
			}
		}

		f.activate(failing)
		wantShown("before a mail", false)
		deliver()
		deliver()
		wantShown("after two mails", true)
		if ofUsers, ofSite := r.FaultCounts(); writes != 1 || ofUsers != 2 || ofSite != 0 {
			t.Errorf("%d writes, and the counts %d and %d", writes, ofUsers, ofSite)
		}
		f.activate(failing + " ")
		wantShown("after a change", false)
		deliver()
		f.must(r.PruneFailures(t.Context()))
		wantShown("after the next mail", true)

		time.Sleep(failureLife)
		wantShown("a week later", false)
		f.must(r.PruneFailures(t.Context()))
		if value, err := f.store.EntryValue(t.Context(), failureKind, f.owner.Account, failureKey); value != nil || err != nil {
			t.Errorf("the entry is %q, %v", value, err)
		}
	})
}

func TestFailureOfTheSiteEndsWithItsRules(t *testing.T) {
	f := newFixture(t)
	r := NewRunner(f.store)
	r.SetSite(Site{After: f.siteRules(required+failing, true)})
	plan, err := f.tryRun(r, f.recipient())
	f.must(err)
	f.must(r.RecordFault(t.Context(), f.recipient(), plan.Faults[0]))
	if failure := r.SiteFailure(); failure == nil || !strings.Contains(failure.Text, "sieve.after") {
		t.Errorf("got %+v", failure)
	}
	r.SetSite(Site{})
	if failure := r.SiteFailure(); failure != nil {
		t.Errorf("after a reload: %+v", failure)
	}
}
