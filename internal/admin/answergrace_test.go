package admin

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestInterruptedCommandGetsItsPassword: the server adds the password anyway, and never shows it again.
func TestInterruptedCommandGetsItsPassword(t *testing.T) {
	s := newAccountSite(t)
	command := dial(t, NewHandler(s.Service))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s.stepped.before = func(int) error {
		interrupt()
		return nil
	}
	if _, err := command.Do(ctx, AddAppPassword{User: subject, Name: "tablet"}); err != nil {
		t.Error(err)
	}
}

func TestHangingServerDelaysInterruptionOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		ctx, stop := withAnswerGrace(parent)
		defer stop()
		<-ctx.Done()
		waited := time.Since(began)
		if waited != time.Hour+answerGrace || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			t.Errorf("after %v: %v", waited, context.Cause(ctx))
		}
	})
}
