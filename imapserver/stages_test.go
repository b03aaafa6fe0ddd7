package imapserver_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// TestSilencesAreRecorded: only connections in IDLE or NOTIFY count, since many clients hang up
// without LOGOUT.
func TestSilencesAreRecorded(t *testing.T) {
	for _, test := range []struct {
		before, after  string // the client's input around a silence, after which it hangs up
		silence        time.Duration
		outlasted, cut uint64
	}{
		{"a NOOP\r\n", "", time.Minute, 0, 0},
		{"a IDLE\r\n", "", time.Second, 0, 0},
		{"a IDLE\r\n", "", time.Minute, 0, 1},
		{"a IDLE\r\n", "DONE\r\n", time.Minute, 1, 0},
		{"a IDLE\r\n", "", 3 * time.Minute, 1, 1}, // with a keep-alive
		{"a NOTIFY SET (SELECTED (MessageNew MessageExpunge))\r\n", "", time.Minute, 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			ln, stages, _, _ := serveRecorded(t, nil)
			c := ln.Connect()
			c.Send("a LOGIN alice secret\r\na SELECT INBOX\r\n" + test.before)
			time.Sleep(test.silence)
			c.Send(test.after)
			synctest.Wait()
			c.Close()
			synctest.Wait()

			var got clientstage.Count
			for _, count := range stages.Counts() {
				if count.Stage == clientstage.Idle {
					got = count
				}
			}
			if got.Attempts[clientstage.OK] != test.outlasted || got.Attempts[clientstage.Refused] != test.cut {
				t.Errorf("%+v: got %v", test, got.Attempts)
			}
		})
	}
}

// A heldCredential passes on its holders, so that a test can revoke it.
type heldCredential struct {
	lastingCredential
	holders chan mailbox.CredentialHolder
}

func (c heldCredential) Hold(h mailbox.CredentialHolder) { c.holders <- h }

// TestLostLoginsAreRecorded: the clients only wait, and never try to log in again.
func TestLostLoginsAreRecorded(t *testing.T) {
	for kind, want := range map[mailbox.Kind]clientstage.Outcome{mailbox.NoPerm: clientstage.Refused, mailbox.Unavailable: clientstage.Failed} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			credential := heldCredential{holders: make(chan mailbox.CredentialHolder, 1)}
			ln, stages, _, server := serveRecorded(t, credential)
			for _, user := range []string{"alice", "bob"} {
				c := ln.Connect()
				defer c.Close()
				c.Send("a LOGIN " + user + " secret\r\na IDLE\r\n")
				synctest.Wait()
				holder := <-credential.holders
				holder.Revoked(&mailbox.Error{Kind: kind, Text: "log in again"})
				synctest.Wait()
			}
			got := stages.Symptoms()
			if len(got) != 1 || got[0].Stage != clientstage.Login || got[0].Outcome != want || len(got[0].Users) != 2 {
				t.Errorf("%v: %+v", kind, got)
			}
			if refusals := server.RefusalsOf("alice"); len(refusals) != 1 || refusals[0].Status != "BYE" {
				t.Errorf("%v: refusals %+v, want the BYE", kind, refusals)
			}
		})
	}
}

// TestReplacedInboxIsRecorded: other mailboxes may vanish at any time.
func TestReplacedInboxIsRecorded(t *testing.T) {
	for name, isSymptom := range map[string]bool{"INBOX": true, "Work": false} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			ln, stages, store, _ := serveRecorded(t, nil)
			for _, user := range []string{"alice", "bob"} {
				c := ln.Connect()
				defer c.Close()
				c.Send("a LOGIN " + user + " secret\r\na CREATE Work\r\na SELECT " + name + "\r\na IDLE\r\n")
				synctest.Wait()
				u, err := store.User(t.Context(), user)
				if err != nil {
					t.Fatal(err)
				}
				box, err := store.Lookup(t.Context(), u.Account, name)
				if err != nil {
					t.Fatal(err)
				}
				if err := store.AdoptUIDs(t.Context(), box.ID, box.UIDValidity+1000, 1); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			got := stages.Symptoms()
			if isSymptom != (len(got) == 1 && got[0].Stage == clientstage.Notification && len(got[0].Users) == 2) {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}

// A distantConn comes from another machine.
type distantConn struct {
	*imaptest.Conn
	address net.IP
}

func (c distantConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.address, Port: 4000} }

// TestLoginsWithoutTLSHaveARemedy: a load balancer may have ended TLS without saying so.
func TestLoginsWithoutTLSHaveARemedy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		ln, stages, _, _ := serveRecorded(t, nil)
		for i := range 10 {
			c := distantConn{imaptest.NewConn(), net.IPv4(192, 0, 2, byte(i+1))}
			defer c.Close()
			ln.Offer(c)
			c.Send(fmt.Sprintf("a LOGIN user%d secret\r\n", i))
			synctest.Wait()
		}
		got := stages.Symptoms()
		if len(got) != 1 || !strings.Contains(got[0].Remedy, "send-proxy-v2-ssl") {
			t.Errorf("%+v", got)
		}
	})
}

// serveRecorded starts a server with the users alice and bob, and returns its listener, its
// Recorder and its store. Their logins rest on the credential, which may be nil.
func serveRecorded(t *testing.T, credential mailbox.Credential) (*imaptest.Listener, *clientstage.Recorder, mailstore.Store, *imapserver.Server) {
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	store := memory.New(memory.Options{}).Open(memory.Node{Publish: bus.Publish})
	for _, name := range []string{"alice", "bob"} {
		if _, err := store.AddUser(t.Context(), mailbox.User{Name: name}, nil); err != nil {
			t.Fatal(err)
		}
	}
	logins := &shapedAuth{store: store}
	logins.shape.Store(new(func(l *auth.Login) { l.Credential = credential }))
	trackers := tracker.New(tracker.Options{Store: store, Bus: bus, Log: zerolog.Nop()})
	frontends := new(frontend.Set)
	server, err := imapserver.New(imapserver.Options{
		Store:    store,
		Trackers: trackers,
		Auth:     logins,
		Settings: imapserver.DefaultSettings(),
		Doors:    frontends,
		Log:      zerolog.Nop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	ln := imaptest.NewListener()
	served := make(chan error, 1)
	go func() {
		served <- server.Serve(context.Background(), ln, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextLoopback})
	}()
	t.Cleanup(func() {
		if err := errors.Join(server.Shutdown(context.Background()), <-served); err != nil {
			t.Error(err)
		}
		trackers.Close()
		bus.Close(context.Background())
	})
	return ln, &frontends.Stages, store, server
}

// commandCount returns the attempts at the stage Command.
func commandCount(stages *clientstage.Recorder) clientstage.Count {
	for _, count := range stages.Counts() {
		if count.Stage == clientstage.Command {
			return count
		}
	}
	return clientstage.Count{}
}

// TestStaleFoldersAreNoFailure: only a missing INBOX is one.
func TestStaleFoldersAreNoFailure(t *testing.T) {
	for _, command := range []string{"SELECT Gone", "STATUS Gone (MESSAGES)", "EXAMINE &invalid", "APPEND a//b {1+}\r\nx", "COPY 1:* &invalid"} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			ln, stages, _, _ := serveRecorded(t, nil)
			c := ln.Connect()
			defer c.Close()
			c.Send("a LOGIN alice secret\r\na APPEND INBOX {1+}\r\nx\r\na SELECT INBOX\r\na " + command + "\r\n")
			synctest.Wait()
			if got := commandCount(stages).Attempts; got[clientstage.Aborted] != 1 || got[clientstage.Refused]+got[clientstage.Failed] != 0 {
				t.Errorf("%q: got %v", command, got)
			}
		})
	}
}

// TestSlowUploadsAreNoSymptom: the time that a client takes does not count.
func TestSlowUploadsAreNoSymptom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		ln, stages, _, _ := serveRecorded(t, nil)
		for _, user := range []string{"alice", "bob"} {
			c := ln.Connect()
			defer c.Close()
			c.Send("a LOGIN " + user + " secret\r\na APPEND INBOX {2+}\r\nx")
			time.Sleep(clientstage.HangAfter)
			c.Send("y\r\n")
			synctest.Wait()
		}
		if got := stages.Symptoms(); len(got) > 0 || commandCount(stages).Attempts[clientstage.OK] != 2 {
			t.Errorf("got %+v after %v", got, commandCount(stages).Attempts)
		}
	})
}
