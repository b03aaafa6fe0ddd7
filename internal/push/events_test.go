package push

import (
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/webhook"
)

func TestDevicesFollowTheirUser(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		w.ntfy("t", "") // by an administrator
		w.must(w.Reseal(w.Context(), "ada", "hash", "dearer"))
		w.must(w.o.Store.RenewPassword(w.Context(), "ada", "hash", "dearer"))
		w.user.Password = "dearer"
		w.change(mailbox.UserChange{Name: new("lovelace")})
		for _, c := range []struct{ off, on mailbox.UserChange }{
			{mailbox.UserChange{Disabled: new(true)}, mailbox.UserChange{Disabled: new(false)}},
			{mailbox.UserChange{Password: new("!dearer")}, mailbox.UserChange{Password: new("dearer")}},
		} {
			w.change(c.off)
			w.arrive("not told")
			w.after(time.Minute, "t")
			w.change(c.on)
		}
		w.arrive("one")
		w.after(time.Second, deviceToken, "1")

		w.arrive("two") // the password changes while the notice waits, and the event is late
		w.must(w.o.Store.UpdateUser(w.Context(), "lovelace", mailbox.UserChange{Password: new("new")}))
		w.after(time.Second, deviceToken, "1")
		w.change(mailbox.UserChange{Password: new("new")})
		w.change(mailbox.UserChange{Password: new("dearer")})
		w.hasDevices(1)

		late := []mailbox.Event{mailbox.UserChanged(&w.user, true)}
		w.must(w.o.Store.UpdateUser(w.Context(), "lovelace", mailbox.UserChange{Name: new("king")}))
		w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, late))
		w.hasDevices(1)
		w.must(w.o.Store.RemoveUser(w.Context(), "king"))
		w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, late))
		w.hasDevices(0)
	})
}

// TestJunkAndOtherChanges: a folder that has become the junk folder, and changes without new mail,
// concern only Apple Mail.
func TestJunkAndOtherChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.register(deviceToken)
		inbox, err := w.o.Store.Lookup(w.Context(), w.user.Account, "INBOX")
		w.must(err)
		handle := func(e mailbox.Event) {
			w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, []mailbox.Event{e}))
			w.pass(time.Minute)
		}
		arrival := func(folder string, use ...imap.MailboxAttr) mailbox.Event {
			return webhook.MessageEvent(webhook.Event{Mailbox: folder, SpecialUse: use}, "", webhook.Message{UID: 1, Arrived: true}, mailbox.Flags{}).Report(w.user.Account, inbox.ID)
		}
		handle(arrival("Work"))
		w.after(0, deviceToken)
		handle(arrival("INBOX", junk))
		handle(mailbox.ChangeEvent(&mailbox.Change{Account: w.user.Account, Mailbox: inbox.ID}))
		w.after(0, deviceToken, "1", "1")
		w.after(0, "t")
		handle(arrival("INBOX"))
		w.after(0, "t", "New mail")
	})
}

// TestDevicesFollowFolders: a device follows a renamed folder, but stays with INBOX.
func TestDevicesFollowFolders(t *testing.T) {
	inWorld(t, func(w *world) {
		_, err := w.o.Store.Create(w.Context(), w.user.Account, "Work", nil)
		w.must(err)
		_, err = w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "t", Folders: []string{"INBOX", "Work"}})
		w.must(err)
		for _, name := range []string{"INBOX", "Work"} {
			e := mailbox.Event{Kind: mailbox.EventRenamed, Account: w.user.Account, OldName: name, Name: "Old " + name}
			w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, []mailbox.Event{e}))
		}
		list, err := w.List(w.Context(), w.user)
		if err != nil || len(list) != 1 || !slices.Equal(list[0].Folders, []string{"INBOX", "Old Work"}) {
			w.Errorf("%+v, %v", list, err)
		}
	})
}
