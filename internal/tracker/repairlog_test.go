package tracker

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// TestRepairFailuresAreLoggedSeldom: an outage makes all mailboxes fail, each with a text of its own.
func TestRepairFailuresAreLoggedSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		set := &Set{Log: zerolog.New(&log)}
		for i := range 100 {
			(&tracker{set: set}).logRepairFailure(fmt.Errorf("connection %d is broken", i))
		}
		time.Sleep(loglimit.Every)
		(&tracker{set: set}).logRepairFailure(errors.New("still broken"))
		if got := log.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, `"and_before":99`) {
			t.Errorf("got %s, want two lines, and the count of the others", got)
		}
	})
}
