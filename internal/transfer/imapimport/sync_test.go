package imapimport_test

import (
	"context"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// remove deletes the first message of a local mailbox, as a user might do.
func (n *localAccount) remove(name string) {
	n.Helper()
	list, err := n.store.List(n.Context())
	if err != nil {
		n.Fatal(err)
	}
	for _, info := range list {
		if info.Name != name {
			continue
		}
		for row := range n.store.Rows(n.Context(), info.ID, 1) {
			if err := n.store.Remove(n.Context(), info.ID, imap.UIDSetNum(row.UID)); err != nil {
				n.Fatal(err)
			}
			return
		}
	}
	n.Fatalf("no message in %s", name)
}

// TestRecognise checks that no message is imported twice, even if its remote UID is unknown.
func TestRecognise(t *testing.T) {
	for name, c := range map[string]struct {
		change func(n *localAccount)
		// If the field returns is set, the record of a message is lost after the user has deleted
		// the message locally. So the message is imported again.
		returns bool
	}{
		"new UIDVALIDITY": {change: func(n *localAccount) {
			b := n.oldServer.boxes[0]
			b.validity++
			for i := range b.messages {
				b.messages[i].uid += 10
			}
			b.next += 10
		}},
		"state lost": {returns: true, change: func(n *localAccount) {
			files, _ := filepath.Glob(filepath.Join(n.folder, "*"))
			for _, f := range files {
				if err := os.Remove(f); err != nil {
					n.Fatal(err)
				}
			}
		}},
		"another server with the same UIDVALIDITY": {change: func(n *localAccount) {
			b := n.oldServer.boxes[0]
			slices.Reverse(b.messages)
			for i := range b.messages {
				b.messages[i].uid = imap.UID(i + 1)
			}
			n.addr = "new.example.org:143"
		}},
		"the same server by another name": {change: func(n *localAccount) { n.addr = "new.example.org:143" }},
	} {
		t.Run(name, func(t *testing.T) {
			server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c")}}
			server.boxes[0].add("Subject: draft\r\n\r\n").flags = `\Draft`
			server.boxes[0].add("Subject: draft\r\n\r\n").flags = `\Draft` // identical messages: both must be kept
			bring(t, server, func(n *localAccount) {
				n.whole()
				n.has("INBOX: a, b, c, draft \\Draft, draft \\Draft")
				n.remove("INBOX")
				c.change(n)
				server.boxes[0].add(letterOf("new"))
				r := n.whole()
				want := "INBOX: b, c, draft \\Draft, draft \\Draft, new"
				imported := 1
				if c.returns {
					want, imported = "INBOX: b, c, draft \\Draft, draft \\Draft, a, new", 2
				}
				n.has(want)
				if c := r.Report[0]; c.Imported != imported || c.Known != 6-imported || r.Flagged != 0 {
					t.Errorf("%+v", r)
				}
				if r = n.whole(); r.Report[0].Imported != 0 {
					t.Errorf("next run: %+v", r)
				}
			})
		})
	}
}

// TestKilled: a run was killed after it had appended messages, and before it had recorded them in
// the State. The next run must not import them again.
func TestKilled(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a")}}
	bring(t, server, func(n *localAccount) {
		n.whole()
		files, _ := filepath.Glob(filepath.Join(n.folder, "*"))
		before, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		server.boxes[0].add(letterOf("b"))
		server.boxes[0].add(letterOf("c"))
		n.whole()
		if err := os.WriteFile(files[0], append(before, `{"folder":"INB`...), 0o600); err != nil {
			t.Fatal(err)
		}
		server.boxes[0].add(letterOf("d"))
		n.whole()
		n.has("INBOX: a, b, c, d")
	})
}

// TestFlags checks that changes of flags on both sides are merged.
func TestFlags(t *testing.T) {
	for _, caps := range []string{"", "CONDSTORE"} {
		server := &oldServer{caps: caps, boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c")}}
		server.boxes[0].flag(0, `\Seen old`)
		bring(t, server, func(n *localAccount) {
			n.whole()
			n.has(`INBOX: a \Seen old, b, c`)
			list, _ := n.store.List(n.Context())
			if err := n.store.ChangeFlags(n.Context(), list[0].ID, imap.UIDSetNum(1, 2), mailbox.NewFlags("mine"), mailbox.NewFlags(imap.FlagSeen)); err != nil {
				t.Fatal(err)
			}
			server.boxes[0].flag(0, `\Seen \Flagged new`)
			if r := n.whole(); r.Flagged != 1 {
				t.Errorf("%+v", r)
			}
			n.has(`INBOX: a \Flagged mine new, b mine, c`)
			n.o.Overwrite = true
			n.whole()
			n.has(`INBOX: a \Flagged \Seen new, b, c`)
		})
	}
}

// TestExpunge checks that Expunge deletes only imported messages. If the remote account is empty,
// it deletes nothing.
func TestExpunge(t *testing.T) {
	server := &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c")}}
	b := server.boxes[0]
	bring(t, server, func(n *localAccount) {
		n.whole()
		b.messages = b.messages[1:]
		b.modseq++
		n.whole()
		n.has("INBOX: a, b, c")
		n.o.Expunge = true
		if r := n.whole(); r.Removed != 1 {
			t.Errorf("%+v", r)
		}
		n.has("INBOX: b, c")
		b.messages = nil
		b.modseq++
		if r, err := n.sync(); err != nil || r.Complete() {
			t.Errorf("%+v %v", r, err)
		}
		n.has("INBOX: b, c")
	})
}

// TestQuick checks that the import of an unchanged account needs only a few commands.
func TestQuick(t *testing.T) {
	for caps, quick := range map[string]bool{"CONDSTORE": false, "": true} {
		server := &oldServer{caps: caps, boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Work", "", "b")}}
		bring(t, server, func(n *localAccount) {
			n.o.Quick = quick
			n.whole()
			server.newCommands()
			if r := n.whole(); r.Report[0].Known != 1 {
				t.Errorf("%+v", r)
			}
			for _, command := range server.newCommands() {
				if verb, _, _ := strings.Cut(command, " "); verb == "EXAMINE" || verb == "UID" {
					t.Errorf("the import sent the unnecessary command %s", command)
				}
			}
		})
	}
}

// TestNames checks the local names of folders that have a special use, are in a namespace, or have
// a name that is invalid here.
func TestNames(t *testing.T) {
	server := &oldServer{caps: "NAMESPACE", namespaces: `(("INBOX." ".")) (("user." ".")) NIL`, boxes: []*oldMailbox{
		newBox("INBOX", "", "inbox"),
		newBox("INBOX.Sent", "", "sent"),
		newBox("INBOX.Gesendet", `\Sent`, "gesendet"),
		newBox("INBOX.Deleted Items", "", "deleted"),
		newBox("INBOX.a/b.c", "", "slash"),
		newBox("INBOX.a_b.c", "", "underscore"),
		newBox("user.bob", "", "bob's"),
		newBox("INBOX.All", `\All`, "inbox"),
		newBox("INBOX.Parent", `\Noselect`),
	}}
	bring(t, server, func(n *localAccount) {
		if _, err := n.store.CreateFor(n.Context(), "Trash", []imap.MailboxAttr{imap.MailboxAttrTrash}); err != nil {
			t.Fatal(err)
		}
		n.whole()
		want := []string{"INBOX: inbox", "Gesendet: gesendet", "Sent: sent", "Trash: deleted", "a_b/c: slash", "a_b/c (2): underscore"}
		n.has(want...)
		server.boxes[0].add(letterOf("more"))
		n.whole()
		want[0] += ", more"
		n.has(want...)
	})
}

// TestGmail checks that a message is imported once for each label. From All Mail, only messages
// without a label are imported.
func TestGmail(t *testing.T) {
	inbox, all := newBox("INBOX", "", "a"), newBox("[Gmail].All Mail", `\All`, "a", "work", "archived", "hidden")
	for i, labels := range []string{`"\\Inbox"`, `"\\Important" Work "M&APw-ll"`, `"\\Starred"`, `Hidden`} {
		all.messages[i].labels = labels
	}
	server := &oldServer{caps: "X-GM-EXT-1 CONDSTORE", boxes: []*oldMailbox{inbox, all, newBox("Work", "", "work"), newBox("[Gmail].Starred", `\Flagged`, "archived")}}
	bring(t, server, func(n *localAccount) {
		if _, err := n.store.CreateFor(n.Context(), "Archive", []imap.MailboxAttr{imap.MailboxAttrArchive}); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			n.whole()
			n.has("INBOX: a", "Work: work", "Archive: archived, hidden")
			if len(n.warned) == 0 {
				t.Error("no warning about labels")
			}
			all.modseq++
		}
	})
}

// TestFolderGone checks that Expunge deletes the messages of a folder that was deleted on the
// remote server. If the folder is only missing from LIST, its messages must stay.
func TestFolderGone(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Old", "", "b"), newBox("Busy", "", "c")}}
	bring(t, server, func(n *localAccount) {
		n.whole()
		server.boxes = slices.DeleteFunc(server.boxes, func(b *oldMailbox) bool { return b.name == "Old" })
		busy := server.boxes[1]
		server.override = func(command string) string {
			if command == `STATUS "Busy" (MESSAGES)` {
				return "$ NO Server Unavailable. 15\r\n"
			}
			return ""
		}
		server.boxes = server.boxes[:1]
		n.o.Expunge = true
		if r := n.whole(); r.Removed != 1 {
			t.Errorf("%+v", r)
		}
		n.has("INBOX: a", "Busy: c")
		server.boxes = append(server.boxes, busy)
		n.whole()
		n.has("INBOX: a", "Busy: c")
	})
}

// A meddler is a store in which other mail arrives just before an append.
type meddler struct {
	imapimport.Store
	often int
}

func (m *meddler) Append(ctx context.Context, box mailbox.ID, messages iter.Seq2[transfer.Message, error]) ([]imap.UID, error) {
	if m.often--; m.often >= 0 {
		_, err := m.Store.Append(ctx, box, func(yield func(transfer.Message, error) bool) {
			yield(transfer.Message{Received: time.Unix(1, 0), Body: strings.NewReader("Subject: other\r\n\r\n")}, nil)
		})
		if err != nil {
			return nil, err
		}
	}
	return m.Store.Append(ctx, box, messages)
}

// TestOtherMail: during the import, other mail arrives and gets the UIDs of remote messages. The
// import must still add each remote message once.
func TestOtherMail(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c", "d")}}
	bring(t, server, func(n *localAccount) {
		n.store = &meddler{n.store, 2}
		n.whole()
		n.has("INBOX: other, other, a, b, c, d")
		n.whole()
		n.has("INBOX: other, other, a, b, c, d")
	})
}

// TestUIDs: a client knows messages by their UIDs on the remote server. With these UIDs, it must
// find the same messages here, and never others.
func TestUIDs(t *testing.T) {
	inbox := newBox("INBOX", "", "a", "b", "c", "d")
	inbox.messages = slices.Delete(inbox.messages, 1, 3)
	server := &oldServer{boxes: []*oldMailbox{inbox, newBox("Empty", "")}}
	bring(t, server, func(n *localAccount) {
		n.whole()
		list, err := n.store.List(n.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, info := range list {
			if info.UIDValidity != 7 {
				t.Errorf("%s has UIDVALIDITY %d", info.Name, info.UIDValidity)
			}
			// Local mail arrives while clients still see new UIDs on the remote server.
			uids, err := n.store.Append(n.Context(), info.ID, func(yield func(transfer.Message, error) bool) {
				yield(transfer.Message{Received: time.Unix(1, 0), Body: strings.NewReader("Subject: here\r\n\r\n")}, nil)
			})
			if err != nil || uids[0] < 50_000 {
				t.Errorf("UIDs %v in %s, %v", uids, info.Name, err)
			}
		}
		inbox.add(letterOf("e"))
		n.whole()
		n.has("INBOX: a, d, here, e", "Empty: here")
		i := slices.IndexFunc(list, func(info mailstore.Info) bool { return info.Name == "INBOX" })
		var uids []imap.UID
		for row := range n.store.Rows(n.Context(), list[i].ID, 1) {
			uids = append(uids, row.UID)
		}
		if uids[0] != 1 || uids[1] != 4 {
			t.Errorf("UIDs %v", uids)
		}
	})
}

// TestExclude checks that an excluded folder and all folders below it are left out.
func TestExclude(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Big", "", "b"), newBox("Big.Old", "", "c"), newBox("Bigger", "", "d")}}
	bring(t, server, func(n *localAccount) {
		n.o.Exclude = func(name string) bool { return name == "Big" }
		n.whole()
		n.has("INBOX: a", "Bigger: d")
	})
}

// TestDryRun checks that a dry run counts all changes and makes none.
func TestDryRun(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b")}}
	bring(t, server, func(n *localAccount) {
		n.o.DryRun, n.o.Expunge = true, true
		if r := n.whole(); len(r.Report[0].Skipped) != 1 || r.Report[0].Skipped[0].Messages != 2 {
			t.Errorf("%+v", r)
		}
		n.has()
		n.o.DryRun = false
		n.whole()
		inbox := server.boxes[0]
		inbox.messages = inbox.messages[1:]
		inbox.flag(0, `\Seen`)
		inbox.add(letterOf("c"))
		n.o.DryRun = true
		if r := n.whole(); r.Flagged != 1 || r.Removed != 1 || r.Report[0].Skipped[0].Messages != 1 {
			t.Errorf("%+v", r)
		}
		n.has("INBOX: a, b")
	})
}

// TestKilledWhileRecognising: the local mailbox has messages without a record, and the run that
// recognises them is killed. The next run must not import them again.
func TestKilledWhileRecognising(t *testing.T) {
	inbox := newBox("INBOX", "", "new")
	want := "INBOX: "
	for i := range 600 {
		inbox.add(letterOf(fmt.Sprint(i)))
		want += fmt.Sprint(i, ", ")
	}
	server := &oldServer{boxes: []*oldMailbox{inbox}}
	bring(t, server, func(n *localAccount) {
		first := inbox.messages[0]
		inbox.messages = inbox.messages[1:]
		n.whole()
		inbox.messages = append([]oldMessage{first}, inbox.messages...)
		for _, lose := range []func(){
			func() { os.RemoveAll(n.folder) }, // deletes the State
			func() { inbox.validity++ },
		} {
			lose()
			server.override = func(command string) string {
				if strings.HasPrefix(command, "UID FETCH 501") { // the second FETCH of bodies
					return "$ NO [NOPERM] the end\r\n"
				}
				return ""
			}
			n.sync()
			server.override = nil
			n.whole()
			n.has(want + "new")
		}
	})
}

// TestAligned checks that a message with the same UID on both sides is recognised without
// downloading it, even if there is no State.
func TestAligned(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c", "other")}}
	bring(t, server, func(n *localAccount) {
		n.whole()
		os.RemoveAll(n.folder)
		inbox := server.boxes[0]
		inbox.messages[3].text = letterOf("another") // the server has used the same UID for another message
		inbox.flag(0, `\Seen`)
		inbox.add(letterOf("d"))
		server.newCommands()
		if r := n.whole(); r.Report[0].Known != 3 || r.Report[0].Imported != 2 {
			t.Errorf("%+v", r)
		}
		n.has(`INBOX: a \Seen, b, c, other, another, d`)
		for _, command := range server.newCommands() {
			if strings.Contains(command, "BODY") && !strings.HasPrefix(command, "UID FETCH 4:5 ") {
				t.Errorf("the import sent the unnecessary command %s", command)
			}
		}
	})
}
