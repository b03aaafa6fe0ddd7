package node

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/internal/status"
)

func TestDamagedMail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n storeStage
		n.suspects.Add(suspects.Message{UID: 99, User: "bob", Mailbox: "INBOX"})
		if got := n.damagedMail(); got != nil {
			t.Errorf("after an outage: %+v", got)
		}
		for uid := range imap.UID(maxNamedDamage + 1) {
			n.suspects.Add(suspects.Message{UID: uid + 1, User: "ann", Mailbox: "INBOX", Damaged: true})
		}
		got := n.damagedMail()[0].Problem()
		const text = `Clients have asked for 6 damaged or missing messages: UID 1 in "INBOX" of ann, UID 2 `
		isNamed := strings.HasPrefix(got.Text, text) && strings.HasSuffix(got.Text, `UID 5 in "INBOX" of ann, and others.`)
		if got.Kind != status.StoreFault || !isNamed || !slices.Equal(got.Users, []string{"ann"}) {
			t.Errorf("got %+v", got)
		}
		time.Sleep(damageWindow)
		if got := n.damagedMail(); got != nil {
			t.Errorf("later: %+v", got)
		}
	})
}
