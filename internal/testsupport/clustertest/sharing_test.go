package clustertest

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// startSharing starts an instance whose users can share mailboxes. The returned function stops it.
func startSharing(t *testing.T, w *memory.World, network *Network, number int) (*instance, func()) {
	name := "n" + string(rune('0'+number))
	i := &instance{listener: imaptest.NewListener(), served: make(chan error, 1)}
	i.bus = eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	i.store = w.Open(memory.Node{Publish: i.bus.Publish})
	var err error
	if i.member, err = cluster.New(cluster.Options{
		Name: name, Cluster: "sim", Keys: []cluster.Key{{1}}, Gossip: addressOf(number).String(), Stream: addressOf(number).String(), RejoinInterval: time.Second,
		Receiver: i.bus, Feed: feed{i}, RepairInterval: 2 * time.Second, Network: network.Endpoint(name, number), Log: zerolog.Nop(),
		Join: []string{addressOf(1).String(), addressOf(2).String()},
	}); err != nil {
		t.Fatal(err)
	}
	i.bus.Connect(i.member)
	if err := i.member.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	shared := sharing.Watch(i.store, zerolog.Nop())
	i.bus.Listen(&eventbus.Listener{Scope: eventbus.AllAccounts, Delivery: eventbus.Sync, Lost: shared.Lost, Handle: func(events []mailbox.Event) error {
		shared.OnEvents(events)
		return nil
	}})
	i.trackers = tracker.New(tracker.Options{Store: i.store, Bus: i.bus, Log: zerolog.Nop()})
	if i.server, err = imapserver.New(imapserver.Options{Store: i.store, Trackers: i.trackers, Auth: anyPassword{store: i.store}, Settings: imapserver.DefaultSettings(),
		Sharing: shared, Log: zerolog.Nop()}); err != nil {
		t.Fatal(err)
	}
	go func() {
		i.served <- i.server.Serve(context.Background(), i.listener, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways})
	}()
	return i, func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := i.server.Shutdown(ctx); err != nil {
			t.Error(err)
		}
		if err := <-i.served; err != nil {
			t.Error(err)
		}
		shared.Close()
		i.trackers.Close()
		if err := i.member.Close(ctx); err != nil {
			t.Error(err)
		}
		if err := i.bus.Close(ctx); err != nil {
			t.Error(err)
		}
	}
}

// TestSharing lets two users on two nodes use the same mailbox. Each is notified of the changes of
// the other. When the owner withdraws the right to read, the connection of the other user ends,
// also in IDLE and on the other node.
func TestSharing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := memory.New(memory.Options{})
		network := NewNetwork(1, Quality{MinDelay: 100 * time.Microsecond, MaxDelay: time.Millisecond}, 20*time.Millisecond, 2*time.Second, nil)
		one, stop := startSharing(t, w, network, 1)
		defer stop()
		two, stop := startSharing(t, w, network, 2)
		defer stop()
		for _, name := range []string{"alice", "bob"} {
			if _, err := one.store.AddUser(t.Context(), mailbox.User{Name: name}, nil); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second) // the nodes find each other
		alice, bob := one.listener.Connect(), two.listener.Connect()
		say := func(c *imaptest.Conn, command string, want ...string) {
			t.Helper()
			if command != "" {
				c.Send(command + "\r\n")
			}
			synctest.Sleep(50 * time.Millisecond) // long enough for the streams, too short for repairs
			got := c.Received()
			for _, line := range want {
				if !strings.Contains(got, line+"\r\n") {
					t.Fatalf("%s: %q, want %q", command, got, line)
				}
			}
		}
		say(alice, "a LOGIN alice x")
		say(bob, "a LOGIN bob x")
		say(bob, `a SELECT "Other Users/alice/Work"`, "a NO [NONEXISTENT] no such mailbox")
		say(alice, "a CREATE Work")
		say(alice, "a SETACL Work bob lrswi", "a OK SETACL completed")
		say(bob, `a SELECT "Other Users/alice/Work"`, "a OK [READ-WRITE] SELECT completed")
		say(alice, "a SELECT Work", "* 0 EXISTS")
		say(bob, "b IDLE", "+ idling")
		say(alice, "a APPEND Work {8+}\r\nA: b\r\n\r\n", "* 1 EXISTS")
		say(bob, "", "* 1 EXISTS")
		say(bob, "DONE", "b OK IDLE completed")
		say(alice, "c IDLE", "+ idling")
		say(bob, `a STORE 1 +FLAGS (\Flagged \Deleted)`, "a OK STORE completed")
		say(alice, "", `* 1 FETCH (FLAGS (\Flagged \Recent))`)
		say(alice, "DONE")
		say(bob, "b IDLE", "+ idling")
		say(alice, "a SETACL Work bob -r", "a OK SETACL completed")
		say(bob, "", "* BYE [NOPERM] you may no longer read the selected mailbox")
		if !bob.Closed() {
			t.Error("the connection is still open")
		}
	})
}
