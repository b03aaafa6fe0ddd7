package upstream

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A second EXPUNGE follows only if the first one has met changes of other clients.
func TestIsOnlyChange(t *testing.T) {
	const before = 10
	three := imap.UIDSet{{Start: 4, Stop: 6}}
	for _, test := range []struct {
		steps          mailbox.ModSeq
		gone           imap.UIDSet
		dovecot, cyrus bool
	}{
		{0, nil, true, true},
		{1, nil, false, false},
		{0, three, false, false},
		{1, three, true, true},
		{2, three, false, false},
		{3, three, false, true},
		{4, three, false, false},
	} {
		for isCyrus, want := range map[bool]bool{false: test.dovecot, true: test.cyrus} {
			if got := isOnlyChange(before, before+test.steps, test.gone, isCyrus); got != want {
				t.Errorf("%d steps for %v, Cyrus %t: got %t", test.steps, test.gone, isCyrus, got)
			}
		}
	}
}
