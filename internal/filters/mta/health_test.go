package mta

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/testsupport/smtpsink"
)

// TestHangIsAFailure: it shows before the mail's time is up.
func TestHangIsAFailure(t *testing.T) {
	for _, step := range []string{smtpsink.Greeting, smtpsink.Dot} {
		synctest.Test(t, func(t *testing.T) {
			c, sink := newClient(t)
			sink.Reply(step, smtpsink.Hang)
			var sending sync.WaitGroup
			defer sending.Wait()
			sending.Go(func() { send(t.Context(), c, new(Budget), Envelope{To: []string{ann}, User: "bob"}, text) })
			synctest.Sleep(hangsAfter - 1)
			if failure, isFailing := c.Failure(); isFailing {
				t.Errorf("%s, too early: %+v", step, failure)
			}
			synctest.Sleep(1)
			if failure, _ := c.Failure(); failure.Fault != Unreachable || !slices.Equal(failure.Users, []string{"bob"}) {
				t.Errorf("%s: %+v", step, failure)
			}
		})
	}
}
