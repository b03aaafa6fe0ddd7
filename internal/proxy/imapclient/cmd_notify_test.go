package imapclient_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

const notifySet = "NOTIFY SET (SELECTED (MessageNew MessageExpunge FlagChange)) (PERSONAL (MessageNew MessageExpunge FlagChange MailboxName))"

// notifications starts NOTIFY, and records the updates about other mailboxes.
func notifications(t *testing.T, c *imapclient.Conn) *[]string {
	var seen []string
	c.Updates = func(u imapclient.Update) {
		switch u.Kind {
		case imapclient.Counted:
			seen = append(seen, fmt.Sprint(u.Mailbox, " ", u.Status.UIDNext))
		case imapclient.Listed:
			seen = append(seen, "LIST")
		}
	}
	do(t, c, &imapclient.Notify{})
	return &seen
}

// TestNotificationsDuringCommands: a notification is neither lost nor taken for the answer to
// STATUS or LIST-STATUS.
func TestNotificationsDuringCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "NOTIFY", step{notifySet, "$ OK\n"},
			step{`STATUS "a" (UIDNEXT)`, "* STATUS b (UIDNEXT 2)\n* LIST () \"/\" {1}\nc\n$ NO gone\n"},
			step{`LIST "" * RETURN (STATUS (UIDNEXT))`, "* STATUS d (UIDNEXT 3)\n* LIST () \"/\" d\n* STATUS d (UIDNEXT 4)\n* STATUS d (UIDNEXT 5)\n$ OK\n"})
		seen := notifications(t, c)
		status := imapclient.Status{Mailbox: "a", Items: imapclient.StatusUIDNext}
		if err := c.Do(t.Context(), &status); err == nil || status.Data.Has != 0 {
			t.Errorf("STATUS: %+v, %v", status.Data, err)
		}
		list := imapclient.List{Status: imapclient.StatusUIDNext}
		do(t, c, &list)
		same(t, "listed UIDNEXT", fmt.Sprint(list.Entries[0].Status.UIDNext), "4")
		same(t, "notifications", *seen, []string{"b 2", "LIST", "d 3", "d 5"})
	})
}

// TestNotifiedNames: names arrive in modified UTF-7, or as Dovecot sends them.
func TestNotifiedNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "NOTIFY", step{notifySet, "$ OK\n"},
			step{"NOOP", "* STATUS &AOQ- (UIDNEXT 1)\n* STATUS {2}\nä (UIDNEXT 2)\n* STATUS R&D (UIDNEXT 3)\n* STATUS \"\" (UIDNEXT 4)\n$ OK\n"})
		seen := notifications(t, c)
		do(t, c, &imapclient.Noop{})
		for _, want := range []string{"ä 1", "ä 2", "R&D 3"} {
			if !slices.Contains(*seen, want) || slices.Contains(*seen, " 4") {
				t.Errorf("notifications %q, want %q among them, and none without a name", *seen, want)
			}
		}
	})
}
