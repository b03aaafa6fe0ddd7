package imapimport_test

import (
	"context"
	"fmt"
	"iter"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// TestExact checks that names, and the UIDs of later runs, stay as they are.
func TestExact(t *testing.T) {
	inbox := newBox("INBOX", "", "a")
	there := &oldServer{
		caps:       "NAMESPACE",
		namespaces: `(("INBOX." ".")) NIL NIL`,
		boxes:      []*oldMailbox{inbox, newBox("INBOX.Gesendet.a/b", `\Sent`, "b"), newBox("INBOX.All", `\All`, "c")},
	}
	bring(t, there, func(n *localAccount) {
		n.o.Exact = true
		n.whole()
		inbox.next += 5
		inbox.add(letterOf("a")) // the same message again
		inbox.next += 5
		n.whole()

		list, err := n.store.List(n.Context())
		if err != nil {
			n.Fatal(err)
		}
		var got []string
		for _, info := range list {
			for row, err := range n.store.Rows(n.Context(), info.ID, 1) {
				if err != nil {
					n.Fatal(err)
				}
				got = append(got, fmt.Sprintf("%s %d of %d %v", info.Name, row.UID, info.Counts.UIDNext, info.SpecialUse))
			}
		}
		describe := func(name string, b *oldMailbox, i int, use string) string {
			return fmt.Sprintf("%s %d of %d [%s]", name, b.messages[i].uid, b.next, use)
		}
		want := []string{
			describe("INBOX", inbox, 0, ""),
			describe("INBOX", inbox, 1, ""),
			describe("INBOX/All", there.boxes[2], 0, ""),
			describe("INBOX/Gesendet/a.b", there.boxes[1], 0, `\Sent`),
		}
		if !slices.Equal(got, want) {
			n.Errorf("got %q, want %q", got, want)
		}
	})
}

func (n *localAccount) inbox() mailstore.Info {
	n.Helper()
	list, err := n.store.List(n.Context())
	if err != nil {
		n.Fatal(err)
	}
	return list[slices.IndexFunc(list, func(info mailstore.Info) bool { return info.Name == mailbox.Inbox })]
}

// hasUIDsOf checks that the local INBOX has the UIDs of a remote folder.
func (n *localAccount) hasUIDsOf(b *oldMailbox) {
	n.Helper()
	var got, want []imap.UID
	for row, err := range n.store.Rows(n.Context(), n.inbox().ID, 1) {
		if err != nil {
			n.Fatal(err)
		}
		got = append(got, row.UID)
	}
	for _, m := range b.messages {
		want = append(want, m.uid)
	}
	if !slices.Equal(got, want) {
		n.Errorf("got the UIDs %v, want %v", got, want)
	}
}

// changeFlags changes the flags of a message in INBOX, as a user might do.
func (n *localAccount) changeFlags(uid imap.UID, add, remove mailbox.Flags) {
	n.Helper()
	if err := n.store.ChangeFlags(n.Context(), n.inbox().ID, imap.UIDSetNum(uid), add, remove); err != nil {
		n.Fatal(err)
	}
}

// TestExactAfterRepair: the import names a message that cannot be read. After its repair or deletion,
// all messages get their UIDs.
func TestExactAfterRepair(t *testing.T) {
	for fault, answer := range map[string]string{
		"hangs up":   hangUp,
		"refuses":    "$ NO [SERVERBUG] Internal error occurred.\r\n",
		"left out":   "",
		"empty text": "* 1 FETCH (UID %d FLAGS () INTERNALDATE \"" + farDate + "\" BODY[] {0}\r\n)\r\n$ OK done\r\n",
	} {
		for broken := imap.UID(1); broken <= 3; broken++ {
			for _, remedy := range []string{"repaired", "deleted"} {
				t.Run(fmt.Sprint(fault, " ", broken, " ", remedy), func(t *testing.T) {
					inbox := newBox("INBOX", "", "a", "b", "c")
					there := &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{inbox, newBox("Work", "")}}
					there.boxes[1].next = 10
					there.boxes[1].add(letterOf("w"))
					there.override = func(command string) string {
						set, items, _ := strings.Cut(strings.TrimPrefix(command, "UID FETCH "), " ")
						if !strings.Contains(items, "BODY") || !within(set, broken) {
							return ""
						}
						if answer == "" {
							others := *inbox
							others.messages = slices.Delete(slices.Clone(inbox.messages), int(broken-1), int(broken))
							return there.uid("FETCH "+set+" "+items, &others)
						}
						return strings.ReplaceAll(answer, "%d", fmt.Sprint(broken))
					}
					bring(t, there, func(n *localAccount) {
						n.o.Exact = true
						for range 2 {
							r, err := n.sync()
							if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("UID %d ", broken)) || r.Report[1].Found != 1 {
								n.Fatalf("%+v %v", r, err)
							}
						}
						there.override = nil
						if remedy == "deleted" {
							inbox.messages = slices.Delete(inbox.messages, int(broken-1), int(broken))
						}
						n.whole()
						n.hasUIDsOf(inbox)
					})
				})
			}
		}
	}
}

// TestExactAfterIncompleteList: a message that the server has not listed keeps its UID too.
func TestExactAfterIncompleteList(t *testing.T) {
	inbox := newBox("INBOX", "", "a", "b")
	there := &oldServer{boxes: []*oldMailbox{inbox}}
	there.override = func(command string) string {
		if strings.HasPrefix(command, "UID FETCH 1:*") {
			return "* 2 FETCH (UID 2 FLAGS ())\r\n$ OK done\r\n"
		}
		return ""
	}
	bring(t, there, func(n *localAccount) {
		n.o.Exact = true
		if _, err := n.sync(); err == nil {
			n.Error("no error for an incomplete list")
		}
		there.override = nil
		n.whole()
		n.hasUIDsOf(inbox)
	})
}

// TestExactWithUsedUID: a message whose UID is no longer free is named, and not stored under another.
func TestExactWithUsedUID(t *testing.T) {
	inbox := newBox("INBOX", "", "a")
	bring(t, &oldServer{boxes: []*oldMailbox{inbox}}, func(n *localAccount) {
		n.o.Exact = true
		n.whole()
		if err := n.store.AdoptUIDs(n.Context(), n.inbox().ID, inbox.validity, 3); err != nil {
			n.Fatal(err)
		}
		inbox.add(letterOf("b"))
		if _, err := n.sync(); err == nil || !strings.Contains(err.Error(), "UID 2:") {
			n.Errorf("got %v, want an error for UID 2", err)
		}
		n.has("INBOX: a")
	})
}

// A fullStore refuses each message.
type fullStore struct{ imapimport.Store }

func (fullStore) Append(context.Context, mailbox.ID, iter.Seq2[transfer.Message, error]) ([]imap.UID, error) {
	return nil, mailbox.NoSpace("append", nil)
}

// TestExactWithFullStore: the source has the only copy, so the remedy must not touch it.
func TestExactWithFullStore(t *testing.T) {
	bring(t, &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a")}}, func(n *localAccount) {
		n.o.Exact = true
		store := n.store
		n.store = fullStore{store}
		_, err := n.sync()
		if err == nil || !strings.Contains(err.Error(), "free space") || strings.Contains(err.Error(), "delete") {
			n.Errorf("got %v, want a remedy for the store", err)
		}
		n.store = store
		n.whole()
		n.has("INBOX: a")
	})
}

// TestExactAfterKill: messages that a run has appended but not recorded are not copied again.
func TestExactAfterKill(t *testing.T) {
	inbox := newBox("INBOX", "", "a")
	bring(t, &oldServer{boxes: []*oldMailbox{inbox}}, func(n *localAccount) {
		n.o.Exact = true
		n.whole()
		before := t.TempDir()
		if err := os.CopyFS(before, os.DirFS(n.folder)); err != nil {
			n.Fatal(err)
		}
		inbox.add(letterOf("b"))
		n.whole()
		n.folder = before
		inbox.add(letterOf("c"))
		n.whole()
		n.hasUIDsOf(inbox)
	})
}

// TestEmptyMessage: a message of 0 bytes is imported, with a warning.
func TestEmptyMessage(t *testing.T) {
	for _, exact := range []bool{false, true} {
		inbox := newBox("INBOX", "", "a")
		inbox.add("").flags = `\Seen`
		inbox.add("").flags = `\Draft`
		inbox.add(letterOf("b"))
		bring(t, &oldServer{boxes: []*oldMailbox{inbox}}, func(n *localAccount) {
			n.o.Exact = exact
			n.whole()
			n.has(`INBOX: a, \Seen, \Draft, b`)
			n.hasUIDsOf(inbox)
			if len(n.warned) != 2 || !strings.Contains(n.warned[0], "UID 2 is empty") {
				n.Errorf("warnings: %q", n.warned)
			}
		})
	}
}

// A rowCounter is a store that counts the rows that are read.
type rowCounter struct {
	imapimport.Store
	rows int
}

func (c *rowCounter) Rows(ctx context.Context, box mailbox.ID, from imap.UID) iter.Seq2[transfer.Row, error] {
	return func(yield func(transfer.Row, error) bool) {
		for row, err := range c.Store.Rows(ctx, box, from) {
			c.rows++
			if !yield(row, err) {
				return
			}
		}
	}
}

// TestExactCost: a repeated import reads no unchanged local message, and still overwrites the flags
// that have changed on either side.
func TestExactCost(t *testing.T) {
	for _, caps := range []string{"", "CONDSTORE"} {
		inbox := newBox("INBOX", "", "a", "b", "c")
		bring(t, &oldServer{caps: caps, boxes: []*oldMailbox{inbox, newBox("Work", "", "w")}}, func(n *localAccount) {
			n.o = imapimport.Options{Exact: true, Overwrite: true}
			n.whole()
			n.whole()
			for _, step := range []struct {
				change func()
				want   string
			}{
				{func() {}, "INBOX: a, b, c"},
				{func() { n.changeFlags(1, mailbox.NewFlags("mine"), mailbox.Flags{}) }, "INBOX: a, b, c"},
				{func() { inbox.flag(1, `\Seen`) }, `INBOX: a, b \Seen, c`},
				{func() { inbox.add(letterOf("d")).flags = `\Draft` }, `INBOX: a, b \Seen, c, d \Draft`},
				{func() { n.changeFlags(4, mailbox.Flags{}, mailbox.NewFlags(imap.FlagDraft)) }, `INBOX: a, b \Seen, c, d \Draft`},
			} {
				step.change()
				store := n.store
				counter := &rowCounter{Store: store}
				n.store = counter
				n.whole()
				n.store = store
				n.has(step.want, "Work: w")
				if counter.rows > 0 {
					n.Errorf("%q: %d rows were read for %s", caps, counter.rows, step.want)
				}
			}
		})
	}
}
