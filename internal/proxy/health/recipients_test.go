package health

import (
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitingRecipients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(Monitor).Pin("pool", "a:143")
		s.NoteDeferred("ungreeted", os.ErrDeadlineExceeded)
		s.SentMail("answered")(false)
		s.SentMail("late")
		time.Sleep(LateAfter)
		s.SentMail("recent")
		if got := s.Symptoms().Recipients; !slices.Equal(got, []string{"late", "ungreeted"}) {
			t.Errorf("got %q", got)
		}
	})
}

// TestForgetLeft: the work of a user who has left ends only once the server answers others again.
func TestForgetLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(Monitor).Pin("pool", "a:143")
		s.SentMail("moved")(true)
		time.Sleep(hangsAfter)
		s.ForgetLeft("moved")
		if !s.HasAbandoned("moved") {
			t.Error("the work of a silent server is forgotten")
		}
		s.Served(LMTP, "other", Result{Outcome: OK})
		s.ForgetLeft("moved")
		if s.HasAbandoned("moved") {
			t.Error("the work stays although the server answers")
		}
	})
}
