package upstream

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// A clientWithoutOffers has all capabilities hidden.
type clientWithoutOffers struct{ mailbox.CredentialHolder }

func (clientWithoutOffers) Offers(mailstore.Ability, imap.CapSet) []imap.Cap { return nil }

func TestAdaptToHiddenCapabilities(t *testing.T) {
	const limit = "APPENDLIMIT=100"
	for lost, adapts := range map[imap.Cap]bool{
		imap.CapReplace:  true,
		limit:            true,
		imap.CapQResync:  false,
		imap.CapObjectID: false,
	} {
		sess := &session{qresync: true, caps: imap.CapSet{}}
		next := &connpool.Profile{QResync: lost != imap.CapQResync, Caps: imap.CapSet{}}
		for _, name := range []imap.Cap{imap.CapReplace, imap.CapUIDPlus, imap.CapQResync, imap.CapObjectID, limit} {
			sess.caps[name] = struct{}{}
			next.Caps[name] = struct{}{}
		}
		delete(next.Caps, lost)
		if got := sess.adaptTo(next, []mailbox.CredentialHolder{clientWithoutOffers{}}); got != adapts {
			t.Errorf("without %s: adapts %t, want %t", lost, got, adapts)
		}
		if adapts && sess.can(lost) {
			t.Errorf("the session still uses %s", lost)
		}
	}
}

func TestAdaptToOtherAppendLimit(t *testing.T) {
	sess := &session{caps: imap.CapSet{"APPENDLIMIT=100": {}}}
	adapts := sess.adaptTo(&connpool.Profile{Caps: imap.CapSet{"APPENDLIMIT=50": {}}}, nil)
	if !adapts || sess.appendLimit() != 50 {
		t.Errorf("adapts %t with the limit %d, want true and 50", adapts, sess.appendLimit())
	}
}
