package lmtp

import (
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// TestWaitingForTheMTAIsNoSlowDelivery: the other recipients of the mail wait too. A hang afterwards still counts.
func TestWaitingForTheMTAIsNoSlowDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFilterSite(t).node()
		stages := node.frontend.Stages()
		m := &mail{stop: t.Context()}
		for _, user := range []string{"ann", "bob", "cat"} {
			m.pending = append(m.pending, stages.Begin(clientstage.Attempt{Protocol: "lmtp", Stage: clientstage.Delivery, User: user}))
		}
		_, stopWaiting := (&delivery{srv: node, mail: m}).mtaContext(t.Context())
		defer m.releaseMTAStop()
		synctest.Sleep(clientstage.HangAfter)
		waiting := stages.Symptoms()
		stopWaiting()
		if afterwards := stages.Symptoms(); len(waiting)+len(afterwards) > 0 {
			t.Errorf("got %+v, and then %+v", waiting, afterwards)
		}
		synctest.Sleep(clientstage.HangAfter)
		if got := stages.Symptoms(); len(got) != 1 || got[0].Extent != clientstage.Most {
			t.Errorf("while the store hangs: got %+v", got)
		}
	})
}
