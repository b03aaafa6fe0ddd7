package suspects

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

func TestSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inbox, other := mailbox.ID{1}, mailbox.ID{2}
		old := Message{Key: Key{inbox, 1}, Damaged: true}
		inOutage := Message{Key: Key{inbox, 2}}
		recent := Message{Key: Key{other, 1}, Damaged: true}
		var s Set
		s.Add(old)
		since := time.Now()
		time.Sleep(time.Minute)
		s.Add(inOutage)
		s.Add(recent)
		if got := s.DamagedSince(since); !slices.Equal(got, []Message{recent}) {
			t.Errorf("damaged: %+v", got)
		}
		s.Remove(inOutage.Key)
		if got := s.In(inbox); !slices.Equal(got, []Message{old}) || s.Has(inOutage.Key) || !s.Has(old.Key) {
			t.Errorf("INBOX has the suspects %v", got)
		}
	})
}

func TestSetIsBounded(t *testing.T) {
	var s Set
	for uid := range imap.UID(maxMessages + 1) {
		s.Add(Message{UID: uid})
	}
	if n := len(s.In(mailbox.ID{})); n != maxMessages || s.Has(Key{UID: 0}) {
		t.Errorf("%d suspects; the oldest is one: %v", n, s.Has(Key{UID: 0}))
	}
}
