package imapserver_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestBrokenDownload: a FETCH without PEEK leaves the messages unread that it has not sent. While it
// waits for its client, few of them are marked.
func TestBrokenDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		store := &fakeUpstream{}
		for range 100 {
			store.mail = append(store.mail, "Subject: x\r\n\r\n"+strings.Repeat("text\r\n", 20_000))
		}
		listener := serveUpstream(t, store, imapserver.DefaultSettings())
		reader, observer := listener.Connect(), listener.Connect()
		reader.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n")
		observer.Send(". LOGIN alice secret\r\n")
		synctest.Wait()
		expectUnseen := func(want string) {
			t.Helper()
			synctest.Wait()
			observer.Received()
			observer.Send(". STATUS INBOX (UNSEEN)\r\n")
			synctest.Wait()
			if got := observer.Received(); !strings.Contains(got, "(UNSEEN "+want+")") {
				t.Errorf("%q, want %s unseen", got, want)
			}
		}

		reader.Send(". FETCH 1:20 RFC822\r\n")
		expectUnseen("80")
		reader.SetStuck(true)
		reader.Send(". FETCH 1:* RFC822\r\n")
		synctest.Wait()
		reader.Close()
		expectUnseen("80")

		reader = listener.Connect()
		reader.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n")
		synctest.Wait()
		reader.SetStuck(true)
		reader.Send(". FETCH 21:* RFC822\r\n")
		expectUnseen("79")
		reader.Close()
		expectUnseen("80")
	})
}

// TestShutdownInDownload: a shutdown that cuts off a slow client leaves its unsent messages unread.
func TestShutdownInDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		large := "Subject: x\r\n\r\n" + strings.Repeat("text\r\n", 20_000)
		store := &fakeUpstream{mail: []string{large, large, large}}
		store.hook = func(ctx context.Context, _ memory.Step, _ string) error { return ctx.Err() }
		reader := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
		reader.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n")
		synctest.Wait()
		reader.SetStuck(true)
		reader.Send(". FETCH 1:* RFC822\r\n")
		synctest.Wait()

		grace, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := store.server.Shutdown(grace); err == nil {
			t.Error("the client was not cut off")
		}
		alice, err := store.User(t.Context(), "alice")
		if err != nil {
			t.Fatal(err)
		}
		inbox, err := store.Lookup(t.Context(), alice.Account, "INBOX")
		if err != nil || inbox.Counts.Unseen != 3 {
			t.Errorf("got %d unseen messages and %v, want 3", inbox.Counts.Unseen, err)
		}
	})
}

// TestSeenAtBackend: the flag is set when the client has the message, and again only if that has surely failed.
func TestSeenAtBackend(t *testing.T) {
	for failure, want := range map[mailbox.Kind]int{mailbox.Unavailable: 2, mailbox.InUse: 2, mailbox.Unknown: 1} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			source := &scriptedSource{messages: []scriptedMessage{{1, []mailstore.RelayedItem{text("whole", nil)}}}}
			store := &fakeUpstream{backend: &fakeBackend{source: source}}
			conn := openUpstream(t, store)
			attempts := 0
			store.beforeFlags = func() error {
				attempts++
				if attempts > 1 {
					return nil
				}
				if got := conn.Received(); !strings.Contains(got, "whole)") {
					t.Errorf("the message is marked when the client has only %q", got)
				}
				return &mailbox.Error{Kind: failure}
			}
			conn.Send(". FETCH 1 BODY[]\r\n")
			synctest.Sleep(time.Minute) // fake time
			if attempts != want {
				t.Errorf("after an error of kind %v: %d attempts, want %d", failure, attempts, want)
			}
		})
	}
}
