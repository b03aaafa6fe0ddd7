package frontend

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

func TestFirstProbe(t *testing.T) {
	for keepAlive, want := range map[time.Duration]time.Duration{
		0:                150 * time.Second,
		20 * time.Second: 150 * time.Second,
		2 * time.Minute:  150 * time.Second,
		9 * time.Minute:  570 * time.Second,
		24 * time.Hour:   630 * time.Second,
	} {
		probes := probesAfter(keepAlive)
		if !probes.Enable || probes.Idle != want || probes.Interval*time.Duration(probes.Count) != patience {
			t.Errorf("keep-alives every %v: got %+v, want the first probe after %v", keepAlive, probes, want)
		}
	}
}

// TestFullUserIsCheckedSeldom: a client that keeps trying does not keep the user's phones awake.
func TestFullUserIsCheckedSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := New(nil, Options{}).Set()
		checked := make(map[mailbox.AccountID]time.Time)
		want := func(user mailbox.AccountID, due bool) {
			t.Helper()
			set.noteFullUser(user)
			if got := set.takeFullUsers(checked)[user]; got != due {
				t.Errorf("a check of %v is due: %t, want %t", user, got, due)
			}
		}
		want(mailbox.AccountID{1}, true)
		time.Sleep(fullUserPause - time.Second)
		want(mailbox.AccountID{1}, false)
		want(mailbox.AccountID{2}, true)
		time.Sleep(time.Second)
		want(mailbox.AccountID{1}, true)
	})
}
