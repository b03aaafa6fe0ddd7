package imapserver_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// TestOwnMailboxesNeedNoRights shows that commands of a user without shared mailboxes ask the store
// exactly the same questions, whether other users share mailboxes or sharing is off.
func TestOwnMailboxesNeedNoRights(t *testing.T) {
	commands := []string{"SELECT INBOX", "CREATE Work", `CREATE "Other Users/x"`, `SELECT "Other Users/x"`, "STATUS Work (MESSAGES)", `LIST "" *`, `LSUB "" *`, "NAMESPACE",
		"APPEND Work {8+}\r\nA: b\r\n\r\n", "SELECT Work", `STORE 1 +FLAGS (\Deleted)`, "FETCH 1 BODY[]", "COPY 1 INBOX", "MOVE 1 INBOX", "CLOSE", "RENAME Work Play", "DELETE Play"}
	var without []string
	synctest.Test(t, func(t *testing.T) { without = storeCalls(t, false, commands) })
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		if with := storeCalls(t, true, commands); !slices.Equal(with, without) || len(with) < len(commands) {
			t.Errorf("calls of the store:\n%v, without sharing:\n%v", with, without)
		}
	})
}

// storeCalls runs commands of alice and returns the names of all calls of the store. If share is
// set, bob shares a mailbox with carol.
func storeCalls(t *testing.T, share bool, commands []string) (calls []string) {
	var mu sync.Mutex
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	store := memory.New(memory.Options{}).Open(memory.Node{Publish: bus.Publish, Hook: func(_ context.Context, step memory.Step, op string) error {
		mu.Lock()
		defer mu.Unlock()
		if step == memory.Before {
			calls = append(calls, op)
		}
		return nil
	}})
	accounts := map[string]mailbox.AccountID{}
	for _, name := range []string{"alice", "bob", "carol"} {
		u, err := store.AddUser(t.Context(), mailbox.User{Name: name}, nil)
		if err != nil {
			t.Fatal(err)
		}
		accounts[name] = u.Account
	}
	inbox, err := store.Lookup(t.Context(), accounts["bob"], mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	if err := store.ChangeRights(t.Context(), mailbox.RightsChange{Mailbox: inbox.ID, Owner: accounts["bob"], To: mailbox.Grantee{User: accounts["carol"]}, Add: mailbox.AllRights}); err != nil {
		t.Fatal(err)
	}
	trackers := tracker.New(tracker.Options{Store: store, Bus: bus, Log: zerolog.Nop(), Budget: 1 << 20})
	o := imapserver.Options{Store: store, Trackers: trackers, Auth: fakeAuth{store: store}, Settings: imapserver.DefaultSettings(), Log: zerolog.Nop()}
	if share {
		o.Sharing = sharing.Watch(store, zerolog.Nop())
		defer o.Sharing.Close()
		if err := o.Sharing.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	server, err := imapserver.New(o)
	if err != nil {
		t.Fatal(err)
	}
	ln, served := imaptest.NewListener(), make(chan error, 1)
	go func() {
		served <- server.Serve(context.Background(), ln, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways})
	}()
	c := ln.Connect()
	c.Send("a LOGIN alice secret\r\n")
	synctest.Wait()
	if offered := strings.Contains(c.Received(), " ACL RIGHTS=kxte LIST-MYRIGHTS "); offered != share {
		t.Errorf("ACL is offered: %v", offered)
	}
	mu.Lock()
	calls = nil
	mu.Unlock()
	for _, command := range commands {
		c.Send("a " + command + "\r\n")
		synctest.Wait()
	}
	mu.Lock()
	got := slices.Clone(calls)
	mu.Unlock()
	if err := server.Shutdown(context.Background()); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
	trackers.Close()
	bus.Close(context.Background())
	if err := store.Close(); err != nil {
		t.Error(err)
	}
	return got
}
