package migration

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// TestSignsOfLife: a long run names its present step, until it ends.
func TestSignsOfLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBareRun(t)
		stop := r.sayWhileRunning()
		time.Sleep(signOfLife + time.Second)
		r.copying.Store(true)
		time.Sleep(signOfLife)
		stop()
		time.Sleep(signOfLife)
		if want := []string{"still reading both accounts after 30s", "still copying after 1m0s"}; !slices.Equal(r.said, want) {
			t.Errorf("got %q, want %q", r.said, want)
		}
	})
}

// TestWorkingPasswordIsNeverGivenUp: after one success, refusals only mean mistyped names in the list.
func TestWorkingPasswordIsNeverGivenUp(t *testing.T) {
	var g loginGuard
	g.count(nil)
	g.refused.Store(maxRefusedLogins)
	if g.exhausted() {
		t.Error("no further user would be tried")
	}
}

// TestMailThatWasPutAsideIsNotLost: the copier may move the target's own mail, but not delete it.
func TestMailThatWasPutAsideIsNotLost(t *testing.T) {
	box := imapimport.Mailbox{Messages: []imapimport.Message{{UID: 1, Size: 10}}}
	wantError(t, "put aside", checkSurvival(refsOf(box), inventory{kept: &box}), "")
	wantError(t, "deleted", checkSurvival(refsOf(box), inventory{}), "the copier has deleted mail")
}

// TestCopyIsNamedWhileItRuns looks at the step during a message of the copy, and after it.
func TestCopyIsNamedWhileItRuns(t *testing.T) {
	r := newBareRun(t)
	r.useCopier(t, 0)
	r.target = accountWith("text")
	r.unproven = []messageRef{{mailbox: "INBOX", uidValidity: 7, uid: 1}}
	during := false
	r.Say = func(string, string) { during = r.copying.Load() }
	must(t, r.copy(t.Context(), inventory{}, inventory{}))
	if !during || r.copying.Load() {
		t.Errorf("copying: %t during the copy, and %t after it", during, r.copying.Load())
	}
}
