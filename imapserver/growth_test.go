package imapserver_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// An accountReadCounter counts the calls whose time grows with the size of an account.
type accountReadCounter struct {
	mailstore.Store
	reads atomic.Int32
}

func (s *accountReadCounter) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	s.reads.Add(1)
	return s.Store.List(ctx, account)
}

func (s *accountReadCounter) ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error) {
	s.reads.Add(1)
	return s.Store.ACLOf(ctx, accounts)
}

// TestCommandsForEachFolder: commands that clients repeat for every folder do not read the whole account.
func TestCommandsForEachFolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &accountReadCounter{}
		connect := startSharingServer(t, func(inner mailstore.Store) mailstore.Store {
			store.Store = inner
			return store
		})
		alice, bob, listener := connect("alice"), connect("bob"), connect("alice")
		run := func(c *imaptest.Conn, command string) string {
			c.Send("a " + command + "\r\n")
			time.Sleep(time.Second) // fake time: frequent notifications are delayed
			return c.Received()
		}
		run(listener, "NOTIFY SET (personal (MessageNew MessageExpunge MailboxName SubscriptionChange))")
		store.reads.Store(0)
		for _, step := range []struct {
			client                  *imaptest.Conn
			command, want, notified string
		}{
			{alice, "CREATE A/B", "a OK", `(\HasNoChildren) "/" "A/B"`},
			{alice, "CREATE A/B/C", "a OK", `(\HasChildren) "/" "A/B"`},
			{alice, "SUBSCRIBE A/B", "a OK", `\Subscribed) "/" "A/B"`},
			{alice, "SETACL A/B bob lr", "a OK", ""},
			{bob, `LIST "" "Other Users/alice/A/B"`, `(\HasNoChildren) "/" "Other Users/alice/A/B"`, ""},
			{alice, "SETACL A/B/C bob lr", "a OK", ""},
			{bob, `LIST "" "Other Users/alice/A/B"`, `(\HasChildren) "/" "Other Users/alice/A/B"`, ""},
			{bob, `LIST "" "Other Users/alice/A/B/%"`, `"Other Users/alice/A/B/C"`, ""},
			{alice, "DELETE A/B/C", "a OK", `(\HasNoChildren \Subscribed) "/" "A/B"`},
		} {
			if got := run(step.client, step.command); !strings.Contains(got, step.want) {
				t.Errorf("%s: %q", step.command, got)
			}
			if got := listener.Received(); !strings.Contains(got, step.notified) {
				t.Errorf("%s: the listener got %q", step.command, got)
			}
			if n := store.reads.Swap(0); n > 0 {
				t.Errorf("%s: the whole account was read %d times", step.command, n)
			}
		}
	})
}

// A slowListStore needs listTime to list an account, and counts these calls.
type slowListStore struct{ accountReadCounter }

const listTime = 10 * time.Millisecond

func (s *slowListStore) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	defer time.Sleep(listTime) // fake time; changes meanwhile are not in the result
	return s.accountReadCounter.List(ctx, account)
}

// startSlowListings lets alice create the folders f0, f1 and so on, and a user's client ask for notifications.
func startSlowListings(t *testing.T, folders int, user string) (store *slowListStore, alice, listener *imaptest.Conn) {
	store = &slowListStore{}
	connect := startSharingServer(t, func(inner mailstore.Store) mailstore.Store {
		store.Store = inner
		return store
	})
	alice, listener = connect("alice"), connect(user)
	for i := range folders {
		alice.Send(fmt.Sprintf("a CREATE f%d\r\n", i))
	}
	synctest.Wait()
	const events = "(MessageNew MessageExpunge MailboxName)"
	listener.Send("a NOTIFY SET (personal " + events + ") (subtree \"Other Users\" " + events + ")\r\n")
	time.Sleep(time.Second)
	listener.Received()
	return store, alice, listener
}

// TestNotifyThrottlesListings: a series of SETACL keeps no guest's client listing all the time. The client still
// learns of the first change at once, and of the last one.
func TestNotifyThrottlesListings(t *testing.T) {
	const folders, interval = 200, 5 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		store, alice, guest := startSlowListings(t, folders, "bob")
		alice.Send("a SETACL f0 bob lr\r\n")
		time.Sleep(3 * listTime)
		if got := guest.Received(); !strings.Contains(got, `"Other Users/alice/f0"`) {
			t.Errorf("the first change is late: %q", got)
		}

		store.reads.Store(0)
		for i := 1; i < folders; i++ {
			alice.Send(fmt.Sprintf("a SETACL f%d bob lr\r\n", i))
			time.Sleep(interval)
		}
		time.Sleep(20 * listTime)
		got := guest.Received()
		for i := 1; i < folders; i++ {
			if !strings.Contains(got, fmt.Sprintf(`"Other Users/alice/f%d"`, i)) {
				t.Fatalf("change %d is missing", i)
			}
		}
		listing := time.Duration(store.reads.Load()) * listTime
		if total := folders * interval; listing > total/4 {
			t.Errorf("listings took %v of %v", listing, total)
		}
	})
}

// TestNotifyOfRenamesInSeries: each RENAME gets OLDNAME if there is time for a listing before the next one.
func TestNotifyOfRenamesInSeries(t *testing.T) {
	const folders = 10
	synctest.Test(t, func(t *testing.T) {
		_, alice, listener := startSlowListings(t, folders, "alice")
		for i := range folders {
			alice.Send(fmt.Sprintf("a RENAME f%[1]d g%[1]d\r\n", i))
			time.Sleep(4 * listTime)
		}
		time.Sleep(time.Second)
		if got := listener.Received(); strings.Count(got, "OLDNAME") != folders {
			t.Errorf("got %q", got)
		}
	})
}

// TestNotifyOfMailDuringListing: mail counts whenever it arrives, also in a folder that was just renamed together
// with others.
func TestNotifyOfMailDuringListing(t *testing.T) {
	const folders = 3
	for renames := 1; renames <= folders; renames++ {
		for after := listTime / 2; after < 4*listTime; after += listTime {
			synctest.Test(t, func(t *testing.T) {
				store, alice, listener := startSlowListings(t, folders, "alice")
				user, err := store.User(t.Context(), "alice")
				if err != nil {
					t.Fatal(err)
				}
				for i := range renames {
					if err := store.Rename(t.Context(), user.Account, fmt.Sprint("f", i), fmt.Sprint("g", i)); err != nil {
						t.Fatal(err)
					}
					synctest.Wait() // the first listing begins
				}
				time.Sleep(after)
				last := fmt.Sprint("g", renames-1)
				alice.Send("a APPEND " + last + " {1+}\r\nx\r\n")
				time.Sleep(time.Second)
				if got := listener.Received(); !strings.Contains(got, `STATUS "`+last+`" (MESSAGES 1 `) {
					t.Errorf("%d renames, mail after %v: %q", renames, after, got)
				}
			})
		}
	}
}

// startSharingServer starts a server with the users alice and bob, and with the store that wrap returns.
// connect logs one of the users in.
func startSharingServer(t *testing.T, wrap func(mailstore.Store) mailstore.Store) (connect func(user string) *imaptest.Conn) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	var watcher *sharing.Watcher
	store := wrap(memory.New(memory.Options{}).Open(memory.Node{Publish: func(events []mailbox.Event) {
		watcher.OnEvents(events)
		bus.Publish(events)
	}}))
	watcher = sharing.Watch(store, zerolog.Nop())
	for _, name := range []string{"alice", "bob"} {
		_, err := store.AddUser(t.Context(), mailbox.User{Name: name}, nil)
		must(err)
	}
	trackers := tracker.New(tracker.Options{Store: store, Bus: bus, Log: zerolog.Nop(), Budget: 1 << 20})
	server, err := imapserver.New(imapserver.Options{
		Store: store, Trackers: trackers, Sharing: watcher,
		Auth: fakeAuth{store: store}, Settings: imapserver.DefaultSettings(), Log: zerolog.Nop(),
	})
	must(err)
	ln := imaptest.NewListener()
	go server.Serve(context.Background(), ln, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways})
	t.Cleanup(func() {
		must(server.Shutdown(context.Background()))
		watcher.Close()
		trackers.Close()
		must(bus.Close(context.Background()))
		must(store.Close())
	})
	return func(user string) *imaptest.Conn {
		c := ln.Connect()
		c.Send("a LOGIN " + user + " secret\r\n")
		synctest.Wait()
		c.Received()
		return c
	}
}
