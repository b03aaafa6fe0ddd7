package imapserver_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A lossyLink carries events to another node. It loses some of them, and then reports the loss.
type lossyLink struct {
	to  *eventbus.Bus
	rnd *rand.Rand
}

func (l lossyLink) Send(events []mailbox.Event) {
	if l.rnd.IntN(5) == 0 {
		l.to.Lost()
	} else {
		l.to.Receive(events)
	}
}

// serveNode starts a server for a store in memory.
func serveNode(t *testing.T, store mailstore.Store, bus *eventbus.Bus, settings imapserver.Settings) *imaptest.Listener {
	trackers := tracker.New(tracker.Options{Store: store, Bus: bus, Log: zerolog.Nop()})
	server, err := imapserver.New(imapserver.Options{Store: store, Trackers: trackers, Auth: fakeAuth{store: store}, Settings: settings, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	ln, served := imaptest.NewListener(), make(chan error, 1)
	go func() {
		served <- server.Serve(context.Background(), ln, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways})
	}()
	t.Cleanup(func() {
		if err := server.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
		trackers.Close()
		if err := bus.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return ln
}

// TestNotifyTellsAll makes random changes on one node. A client of another node, which gets only
// notifications, always has the state of the store afterwards, although events are lost.
func TestNotifyTellsAll(t *testing.T) {
	for seed := range historySeeds() {
		synctest.Test(t, func(t *testing.T) { notifyOfRandomChanges(t, seed) })
	}
}

// lossyNodes returns the stores of two nodes with the user alice, and the bus of the second one. The
// second node gets the events of the first one, but some are lost.
func lossyNodes(t *testing.T, rnd *rand.Rand) (near, far *memory.Store, bus *eventbus.Bus, alice mailbox.User) {
	t.Helper()
	world := memory.New(memory.Options{})
	first := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	bus = eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	first.Connect(lossyLink{bus, rnd})
	near = world.Open(memory.Node{Publish: first.Publish})
	far = world.Open(memory.Node{Publish: bus.Publish})
	alice, err := far.AddUser(t.Context(), mailbox.User{Name: "alice"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return near, far, bus, alice
}

func notifyOfRandomChanges(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	changer, store, far, alice := lossyNodes(t, rnd)
	c := newFollowingClient(t, serveNode(t, store, far, imapserver.DefaultSettings()).Connect())
	c.conn.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n" +
		`. LIST "" * RETURN (SUBSCRIBED)` + "\r\n" +
		". NOTIFY SET STATUS (selected (MessageNew (UID FLAGS) MessageExpunge FlagChange))" +
		" (personal (MessageNew MessageExpunge FlagChange MailboxName SubscriptionChange))\r\n")
	settle()
	c.hear()
	c.compare(store, alice.Account)
	names := []string{"a", "a/x", "a/y", "b", "b/x", "c", "c/x/y", mailbox.Inbox}
	for range 80 {
		name, other := names[rnd.IntN(len(names))], names[rnd.IntN(len(names))]
		if rnd.IntN(5) == 0 {
			c.act(rnd.IntN(5), name, other)
		} else {
			c.trace = append(c.trace, changeAnything(t, changer, alice.Account, rnd, name, other))
		}
		if rnd.IntN(3) > 0 { // otherwise the next change comes at the same time
			settle()
			c.hear()
			c.compare(store, alice.Account)
		}
	}
}

// act lets the client itself change a name. The server does not notify the client of this change.
func (c *follower) act(kind int, name, other string) {
	settle()
	c.hear()
	command := ""
	switch kind {
	case 0:
		command, c.done = "CREATE "+name, func() { c.boxes[name] = "" }
	case 1:
		command, c.done = "DELETE "+name, func() { delete(c.boxes, name) }
	case 2:
		command, c.done = "SUBSCRIBE "+name, func() { c.subscribed[name] = true }
	case 3:
		command, c.done = "UNSUBSCRIBE "+name, func() { delete(c.subscribed, name) }
	default:
		command, c.done = "RENAME "+name+" "+other, func() {
			if name != mailbox.Inbox {
				c.rename(name, other)
			}
		}
	}
	c.trace = append(c.trace, command)
	c.conn.Send(". " + command + "\r\n")
	settle()
	c.hear()
}

// changeAnything makes one random change, and returns its description. Some changes are impossible
// and fail.
func changeAnything(t *testing.T, store mailstore.Store, account mailbox.AccountID, rnd *rand.Rand, name, other string) string {
	ctx := t.Context()
	switch rnd.IntN(9) {
	case 0:
		_, err := store.Create(ctx, account, name, nil)
		return fmt.Sprint("create ", name, " ", err)
	case 1:
		return fmt.Sprint("delete ", name, " ", store.Delete(ctx, account, name))
	case 2:
		return fmt.Sprint("rename ", name, " ", other, " ", store.Rename(ctx, account, name, other))
	case 3:
		on := rnd.IntN(2) == 0
		return fmt.Sprint("subscribe ", name, " ", on, " ", store.Subscribe(ctx, account, name, on))
	}
	info, err := store.Lookup(ctx, account, name)
	if err != nil {
		return fmt.Sprint("look up ", name, " ", err)
	}
	uid := imap.UID(1 + rnd.IntN(int(info.Counts.UIDNext)))
	switch rnd.IntN(4) {
	case 0:
		u := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: []mailbox.SystemFlags{mailbox.Seen, mailbox.Flagged}[rnd.IntN(2)]}}
		_, err := store.UpdateFlags(ctx, info.ID, imap.UIDSetNum(uid), u)
		return fmt.Sprint("flag ", name, " ", uid, " ", err)
	case 1:
		deleted := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}}
		if _, err := store.UpdateFlags(ctx, info.ID, imap.UIDSetNum(uid), deleted); err != nil {
			t.Fatal(err)
		}
		_, err := store.Expunge(ctx, info.ID, imap.UIDSetNum(uid))
		return fmt.Sprint("expunge ", name, " ", uid, " ", err)
	}
	draft, err := store.Receive(ctx, strings.NewReader("Subject: x\r\n\r\n"), 1000)
	if err != nil {
		t.Fatal(err)
	}
	defer draft.Discard()
	_, err = store.Append(ctx, info.ID, []mailstore.Incoming{{Draft: draft}})
	return fmt.Sprint("append ", name, " ", err)
}
