package push

import (
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

func TestDevicesFollowTheirUser(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		w.ntfy("t", "") // by an administrator
		w.must(w.RenewPassword(w.Context(), "ada", "hash", "dearer"))
		w.must(w.store.RenewPassword(w.Context(), "ada", "hash", "dearer"))
		w.user.Password = "dearer"
		w.change(mailbox.UserChange{Name: new("lovelace")})
		for _, c := range []struct{ off, on mailbox.UserChange }{
			{mailbox.UserChange{Disabled: new(true)}, mailbox.UserChange{Disabled: new(false)}},
			{mailbox.UserChange{Locked: new(true)}, mailbox.UserChange{Locked: new(false)}},
		} {
			w.change(c.off)
			w.arrive("not told")
			w.after(time.Minute, "t")
			w.change(c.on)
		}
		w.arrive("one")
		w.after(time.Second, deviceToken, "1")

		w.arrive("two") // the password changes while the notice waits, and the event is late
		w.must(w.store.UpdateUser(w.Context(), named.Account(w.Context(), w.store, "lovelace"), mailbox.UserChange{Password: new("new")}))
		w.after(time.Second, deviceToken, "1")
		w.change(mailbox.UserChange{Password: new("new")})
		w.change(mailbox.UserChange{Password: new("dearer")})
		w.hasDevices(1)

		late := []mailbox.Event{mailbox.UserChanged(&w.user, true)}
		w.must(w.store.UpdateUser(w.Context(), named.Account(w.Context(), w.store, "lovelace"), mailbox.UserChange{Name: new("king")}))
		w.must(w.Handle(w.Context(), w.reader(), w.user.Account, late))
		w.hasDevices(1)
		w.must(w.store.RemoveUser(w.Context(), named.Account(w.Context(), w.store, "king"), nil))
		w.must(w.Handle(w.Context(), w.reader(), w.user.Account, late))
		w.hasDevices(0)
	})
}

// TestJunkAndOtherChanges: a folder that has become the junk folder, and changes without new mail,
// concern only Apple Mail.
func TestJunkAndOtherChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.register(deviceToken)
		inbox, err := w.store.Lookup(w.Context(), w.user.Account, "INBOX")
		w.must(err)
		handle := func(e mailbox.Event) {
			w.must(w.Handle(w.Context(), w.reader(), w.user.Account, []mailbox.Event{e}))
			w.pass(time.Minute)
		}
		arrival := func(folder string, use ...imap.MailboxAttr) mailbox.Event {
			m := w.mail(folder, "")
			m.Mailbox.SpecialUse = use
			return newmail.Report{Mail: &m}.Encode()
		}
		handle(arrival("Work"))
		w.after(0, deviceToken)
		handle(arrival("INBOX", imap.MailboxAttrJunk))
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
		_, err := w.store.Create(w.Context(), w.user.Account, "Work", nil)
		w.must(err)
		_, err = w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "t", Folders: []string{"INBOX", "Work"}})
		w.must(err)
		for _, name := range []string{"INBOX", "Work"} {
			e := mailbox.Event{Kind: mailbox.EventRenamed, Account: w.user.Account, OldName: name, Name: "Old " + name}
			w.must(w.Handle(w.Context(), w.reader(), w.user.Account, []mailbox.Event{e}))
		}
		list, err := w.List(w.Context(), w.user)
		if err != nil || len(list) != 1 || !slices.Equal(list[0].Folders, []string{"INBOX", "Old Work"}) {
			w.Errorf("%+v, %v", list, err)
		}
	})
}

func TestReadMailMakesNoNotice(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.register(deviceToken)
		m := w.mail("INBOX", "read")
		m.Flags.System = mailbox.Seen
		w.report(m)
		w.after(changeWait, deviceToken, "1")
		w.after(0, "t")
	})
}

// TestFiledCopy: each folder's devices hear of a mail that a filter has filed twice, and each once.
func TestFiledCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.follow("inbox", "INBOX")
		w.follow("pager", "Urgent")
		w.follow("both", "INBOX", "Urgent")
		file := func(messageID string, folders ...string) {
			for _, folder := range folders {
				m := w.mail(folder, "alarm")
				m.Message.MessageID = messageID
				w.report(m)
			}
			w.pass(time.Minute)
		}
		file("1@example.org", "INBOX", "Urgent")
		for _, topic := range []string{"inbox", "pager", "both"} {
			w.after(0, topic, "New mail")
		}
		file("same@example.org", "INBOX", "INBOX") // some devices give all mails one ID
		file("", "INBOX", "Urgent")
		w.after(0, "both", "New mail", "2 new mails", "2 new mails")
	})
}

// TestApplePushNamesFolders: a push names the folders that have changed since the last one.
func TestApplePushNamesFolders(t *testing.T) {
	const inbox, work = "7e33429f656f1e6e9d79b29c3f82c57e", "0f9263536b9fc61ada745644735bfd8f" // by md5sum
	inWorld(t, func(w *world) {
		w.register(deviceToken, "Work")
		w.report(w.mail("INBOX", ""))
		w.pass(time.Minute)
		w.report(w.mail("Work", ""))
		w.report(w.mail("INBOX", ""))
		w.pass(time.Minute)
		w.report(w.mail("Work", ""))
		got := w.after(time.Minute, deviceToken, "1", "1", "1")
		for i, want := range []string{accountID, accountID + " " + inbox + " " + work, accountID + " " + work} {
			if got[i].Text != want {
				w.Errorf("push %d has %q, want %q", i, got[i].Text, want)
			}
		}
	})
}

func TestFoldersThatChangeDuringAPush(t *testing.T) {
	var n notice
	n.add(change{folder: "sent"}, time.Now())
	n.add(change{folder: "again"}, time.Now())
	sent := notice{Changes: n.Changes}
	n.add(change{folder: "again"}, time.Now())
	n.remove(&sent, time.Now())
	if len(n.Folders) != 1 || n.Folders["again"] != 1 {
		t.Error(n.Folders)
	}
}
