package imapserver_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestLogOfFailedLogin: if a login fails through no fault of the client, the log names the user,
// and does not contain the password.
func TestLogOfFailedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		store := &fakeUpstream{}
		store.auth = tokenAuth{store: store, err: &mailbox.Error{Kind: mailbox.Unavailable, Op: "connect", Err: errors.New("no route")}}
		conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
		conn.Send(". LOGIN " + strings.Repeat("a", 70) + " hush\r\n")
		synctest.Wait()
		if got := conn.Received(); !strings.Contains(got, ". NO [UNAVAILABLE] Account is temporarily unavailable") {
			t.Error(got)
		}
		got := strings.Join(store.log.take(), "\n")
		if !strings.Contains(got, `"error":"user \"`+strings.Repeat("a", 64)+`\": connect: temporarily unavailable: no route","command":"LOGIN"`) || strings.Contains(got, "hush") {
			t.Error(got)
		}
	})
}

// TestLogOfFailedCommands shows that the log has the cause of failed commands, because clients
// learn almost nothing about it. A repeated cause is not logged each time.
func TestLogOfFailedCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		full := &mailbox.Error{Kind: mailbox.Unavailable, Op: "fetch", Err: errors.New("the disk is full")}
		source := &scriptedSource{failure: full}
		store := &fakeUpstream{backend: &fakeBackend{source: source}}
		conn := openUpstream(t, store)
		store.log.take() // the login
		fetch := func(failure error, code imap.ResponseCode) {
			t.Helper()
			source.failure = failure
			conn.Send(". FETCH 1 RFC822.SIZE\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.Contains(got, ". NO ["+string(code)+"] ") {
				t.Fatalf("got %q", got)
			}
		}
		logged := func(want ...string) {
			t.Helper()
			got := slices.DeleteFunc(store.log.take(), func(line string) bool { return strings.Contains(line, "command refused") })
			if len(got) != len(want) {
				t.Fatalf("%d lines: %q", len(got), got)
			}
			for i, line := range got {
				var fields map[string]any
				if err := json.Unmarshal([]byte(line), &fields); err != nil || fields["user"] != "alice" || fields["command"] != "FETCH" || !strings.Contains(line, want[i]) {
					t.Errorf("%s; want %s", line, want[i])
				}
			}
		}
		fetch(full, "UNAVAILABLE")
		logged(`"level":"warn","remote":"127.0.0.1","user":"alice","error":"fetch: temporarily unavailable: the disk is full","session":"`)
		for range 3 {
			fetch(full, "UNAVAILABLE")
		}
		logged()
		fetch(&mailbox.Error{Kind: mailbox.Other, Op: "fetch", Err: errors.New("broken")}, "SERVERBUG") // another cause
		logged(`"level":"error"`)
		time.Sleep(10 * time.Second)
		fetch(full, "UNAVAILABLE")
		logged(`"and_before":3`)

		// Refusals by a backend are no failures of this server.
		fetch(&mailbox.Error{Kind: mailbox.Cannot, Op: "fetch", Err: errors.New("server says NO")}, "CANNOT")
		want := `"command":"FETCH","mailbox":"INBOX","status":"NO","code":"CANNOT","text":"not possible","error":"server says NO","message":"command refused"`
		if got := store.log.take(); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%q", got)
		}
	})
}
