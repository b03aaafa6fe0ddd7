package imapserver_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// TestStoreGoesAway: the store fails in the middle of a command. No response may be wrong, and a
// later command must report the changes that were made.
func TestStoreGoesAway(t *testing.T) {
	for name, c := range map[string]struct{ command, after, want string }{
		"STORE":          {"STORE 2 +FLAGS (\\Flagged)", "UpdateFlags", "* 2 FETCH (UID 2 FLAGS (\\Flagged \\Recent) MODSEQ (5))\r\n"},
		"STORE silently": {"STORE 2 +FLAGS.SILENT (\\Flagged)", "UpdateFlags", "* 2 FETCH (UID 2 MODSEQ (5))\r\n"},
		"FETCH":          {"FETCH 2 (BODY[])", "UpdateFlags", ""},
		"SELECT":         {"SELECT INBOX (QRESYNC (7 1))", "Snapshot", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				var goes atomic.Value // the call after which the store fails
				var away atomic.Bool
				goes.Store("")
				hook := func(_ context.Context, step memory.Step, op string) error {
					if away.Load() && step == memory.Before {
						return &mailbox.Error{Kind: mailbox.Unavailable, Op: op}
					}
					if step == memory.After && op == goes.Load() {
						away.Store(true)
					}
					return nil
				}
				conn, _ := serveMemory(t, hook)
				do := func(command string) string {
					conn.Send(". " + command + "\r\n")
					synctest.Wait()
					return conn.Received()
				}
				do("LOGIN alice secret")
				do("ENABLE QRESYNC")
				opened := do("SELECT INBOX")
				_, validity, _ := strings.Cut(opened, "[UIDVALIDITY ")
				validity, _, _ = strings.Cut(validity, "]")
				goes.Store(c.after)
				answer := do(strings.Replace(c.command, "(7 ", "("+validity+" ", 1))
				if name == "FETCH" { // it waits for the store, to remove \Seen from the unsent message
					synctest.Sleep(time.Minute)
					answer += conn.Received()
					if answer != "" || !conn.Closed() {
						t.Errorf("got %q, want only the end of the connection", answer)
					}
					return
				}
				if strings.HasPrefix(name, "STORE") { // the Change has the flags, so the store is not read
					if !strings.Contains(answer, ". OK STORE") {
						t.Fatalf("the command failed after the change: %q", answer)
					}
				} else if !strings.Contains(answer, "\r\n. NO [UNAVAILABLE]") && !strings.HasPrefix(answer, ". NO [UNAVAILABLE]") {
					t.Fatalf("the command did not fail with the store: %q", answer)
				}
				if name == "SELECT" && strings.Contains(answer, "HIGHESTMODSEQ") {
					t.Errorf("a failed SELECT has sent %q", answer)
				}
				goes.Store("")
				away.Store(false)
				if answer += do("NOOP"); !strings.Contains(answer, c.want) {
					t.Errorf("got %q, want %q", answer, c.want)
				}
			})
		})
	}
}

// TestOutageInIdle: while the store is unavailable, the server tries to read it again and again. A
// client in IDLE must get its HIGHESTMODSEQ only once, and a client that has closed the mailbox
// must get nothing.
func TestOutageInIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var away atomic.Bool
		var asked atomic.Int32
		conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if away.Load() && step == memory.Before {
				asked.Add(1)
				return &mailbox.Error{Kind: mailbox.Unavailable, Op: op}
			}
			return nil
		})
		do := func(line string) string {
			conn.Send(line + "\r\n")
			synctest.Wait()
			return conn.Received()
		}
		do(". LOGIN alice secret")
		do(". ENABLE QRESYNC")
		do(". SELECT INBOX")
		other, inbox := store.silent(t)
		// flag sets a flag on another node. The server learns that the mailbox has changed, but not
		// how.
		flag := func(f mailbox.SystemFlags) {
			done, err := other.UpdateFlags(t.Context(), inbox.ID, imap.UIDSetNum(2), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: f}})
			if err != nil {
				t.Fatal(err)
			}
			hint := *done.Change
			hint.Flags, hint.Truncated = nil, true
			store.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(&hint)})
			synctest.Wait()
		}
		flag(mailbox.Flagged)
		away.Store(true)
		told := do(". IDLE")
		synctest.Sleep(10 * time.Second)
		told += conn.Received()
		if n := strings.Count(told, "HIGHESTMODSEQ"); n != 1 || asked.Load() < 5 {
			t.Errorf("HIGHESTMODSEQ was sent %d times in %d attempts, want once in at least 5: %q", n, asked.Load(), told)
		}
		away.Store(false)
		synctest.Sleep(2 * time.Second)
		if told = conn.Received(); !strings.Contains(told, "* 2 FETCH (UID 2 FLAGS (\\Flagged") {
			t.Errorf("the change is not reported when the store is back: %q", told)
		}
		do("DONE")

		flag(mailbox.Answered)
		away.Store(true)
		do(". NOOP")
		do(". UNSELECT")
		do(". IDLE")
		time.Sleep(10 * time.Second) // fake time would not advance if the connection were woken all the time
		away.Store(false)
		if told = do("DONE"); !strings.HasSuffix(told, ". OK IDLE completed\r\n") {
			t.Errorf("%q", told)
		}
	})
}

// TestHalfOfAChange changes flags while the server reads them to report an earlier change. The
// flags of one message then have the mod-sequence of a Change whose other messages are not reported
// yet. The server must not send this mod-sequence as HIGHESTMODSEQ (RFC 7162 §6).
func TestHalfOfAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var meanwhile func()
		conn, store := serveMemory(t, func(_ context.Context, step memory.Step, op string) error {
			if f := meanwhile; f != nil && op == "Page" && step == memory.Before {
				meanwhile = nil
				f()
			}
			return nil
		})
		do := func(command string) string {
			conn.Send(". " + command + "\r\n")
			synctest.Wait()
			return conn.Received()
		}
		do("LOGIN alice secret")
		do("ENABLE QRESYNC")
		do("SELECT INBOX")
		other, inbox := store.silent(t)
		flag := func(first, last imap.UID, f mailbox.SystemFlags) *mailbox.Change {
			done, err := other.UpdateFlags(t.Context(), inbox.ID, imap.UIDSet{{Start: first, Stop: last}},
				mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: f}})
			if err != nil {
				t.Error(err)
			}
			return done.Change
		}
		// The event of this change has no flags, so the server must read them.
		hint := *flag(2, 2, mailbox.Flagged)
		store.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(&mailbox.Change{
			Mailbox: hint.Mailbox, Account: hint.Account, Line: hint.Line, ModSeq: hint.ModSeq, Truncated: true,
		})})
		synctest.Wait()
		meanwhile = func() { store.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(flag(1, 2, mailbox.Seen))}) }
		answer := do("NOOP")
		if !strings.Contains(answer, "* 2 FETCH (UID 2 FLAGS (\\Flagged \\Seen \\Recent) MODSEQ (6))") || strings.Contains(answer, "UID 1") {
			t.Fatalf("the flags did not change while they were read: %q", answer)
		}
		if !strings.Contains(answer, "* OK [HIGHESTMODSEQ 5]") {
			t.Errorf("no HIGHESTMODSEQ below 6, whose changes are incomplete: %q", answer)
		}
		if answer = do("NOOP"); !strings.Contains(answer, "* 1 FETCH (UID 1 FLAGS (\\Seen \\Recent) MODSEQ (6))") {
			t.Errorf("the rest of the change is not reported: %q", answer)
		}
	})
}

// TestKnowsMore shows that a client sees a message that it knows from another node, even if this
// node has not heard of it yet. The client also gets the latest flags of this message, whether or
// not its SELECT names a mod-sequence (QRESYNC).
func TestKnowsMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		conn, store := serveMemory(t, func(context.Context, memory.Step, string) error { return nil })
		do := func(conn *imaptest.Conn, command string) string {
			conn.Send(". " + command + "\r\n")
			synctest.Wait()
			return conn.Received()
		}
		do(conn, "LOGIN alice secret")
		opened := do(conn, "SELECT INBOX") // keeps open a tracker that will not hear of the message below
		_, validity, _ := strings.Cut(opened, "[UIDVALIDITY ")
		validity, _, _ = strings.Cut(validity, "]")

		silent, inbox := store.silent(t)
		draft, err := silent.Receive(t.Context(), strings.NewReader("Subject: x\r\n\r\n"), 1<<10)
		if err != nil {
			t.Fatal(err)
		}
		defer draft.Discard()
		known, err := silent.Append(t.Context(), inbox.ID, []mailstore.Incoming{{Draft: draft}})
		if err != nil {
			t.Fatal(err)
		}
		other := store.ln.Connect()
		do(other, "LOGIN alice secret")
		do(other, "ENABLE QRESYNC")
		var answer string
		for i, modseq := range []mailbox.ModSeq{known.Change.Prev, known.Change.ModSeq, 0} {
			if _, err := silent.UpdateFlags(t.Context(), inbox.ID, known.Change.Added,
				mailstore.FlagUpdate{Op: imap.StoreFlagsSet, Flags: mailbox.NewFlags(imap.Flag(fmt.Sprint("word", i)))}); err != nil {
				t.Fatal(err)
			}
			if modseq == 0 {
				answer = do(other, "SELECT INBOX") + do(other, "FETCH 4 (UID FLAGS)")
			} else {
				answer = do(other, fmt.Sprintf("SELECT INBOX (QRESYNC (%s %d 1:4))", validity, modseq))
			}
			if !strings.Contains(answer, "* 4 EXISTS") || !strings.Contains(answer, fmt.Sprintf("* 4 FETCH (UID 4 FLAGS (word%d", i)) {
				t.Errorf("message 4 or its new flags are missing: %q", answer)
			}
		}
		// SELECT works with a mod-sequence that never existed.
		if answer = do(other, fmt.Sprintf("SELECT INBOX (QRESYNC (%s 4711 1:4))", validity)); !strings.Contains(answer, "\r\n. OK ") {
			t.Errorf("got %q", answer)
		}
	})
}

// TestStatusOfSelected shows that if STATUS counts changes in the selected mailbox, the client is
// also notified of these changes, even if no event has arrived yet.
func TestStatusOfSelected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		conn, store := serveMemory(t, func(context.Context, memory.Step, string) error { return nil })
		do := func(command string) string {
			conn.Send(". " + command + "\r\n")
			synctest.Wait()
			return conn.Received()
		}
		do("LOGIN alice secret")
		do("SELECT INBOX")
		other, inbox := store.silent(t)
		if _, err := other.Expunge(t.Context(), inbox.ID, imap.UIDSetNum(2)); err != nil {
			t.Fatal(err)
		}
		draft, err := other.Receive(t.Context(), strings.NewReader("Subject: x\r\n\r\n"), 1<<10)
		if err != nil {
			t.Fatal(err)
		}
		defer draft.Discard()
		if _, err := other.Append(t.Context(), inbox.ID, []mailstore.Incoming{{Draft: draft}}); err != nil {
			t.Fatal(err)
		}
		if answer := do("STATUS INBOX (MESSAGES HIGHESTMODSEQ)"); !strings.Contains(answer, "MESSAGES 4") || !strings.Contains(answer, "* 4 EXISTS") {
			t.Errorf("%q", answer)
		}
	})
}

// silent returns the same store, opened by a node whose events never arrive, and alice's INBOX.
func (f *fakeUpstream) silent(t *testing.T) (*memory.Store, mailstore.Info) {
	t.Helper()
	s := f.world.Open(memory.Node{})
	alice, err := s.User(t.Context(), "alice")
	if err != nil {
		t.Fatal(err)
	}
	inbox, err := s.Lookup(t.Context(), alice.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	return s, inbox
}

// serveMemory serves three messages in alice's INBOX from a store in memory, with a tracker that
// caches no flags. The function hook can delay calls of the store or make them fail. serveMemory
// returns a new connection and the store.
func serveMemory(t *testing.T, hook memory.Hook) (*imaptest.Conn, *fakeUpstream) {
	store := &fakeUpstream{hook: hook, mail: []string{"Subject: x\r\n\r\n", "Subject: x\r\n\r\n", "Subject: x\r\n\r\n"}}
	store.ln = serveUpstream(t, store, imapserver.DefaultSettings())
	conn := store.ln.Connect()
	synctest.Wait()
	conn.Received()
	return conn, store
}

// serveUpstream starts a server for a fakeUpstream, which gets a new store in memory. The messages
// in its field mail are put into alice's INBOX.
func serveUpstream(t *testing.T, store *fakeUpstream, settings imapserver.Settings) *imaptest.Listener {
	bus, world := eventbus.New(eventbus.Options{Log: zerolog.Nop()}), memory.New(memory.Options{})
	store.bus, store.world = bus, world
	store.Store = world.Open(memory.Node{Publish: bus.Publish, Hook: store.hook})
	alice, err := store.AddUser(t.Context(), mailbox.User{Name: "alice"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	inbox, err := store.Lookup(t.Context(), alice.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range store.mail {
		draft, err := store.Receive(t.Context(), strings.NewReader(text), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.Append(t.Context(), inbox.ID, []mailstore.Incoming{{Draft: draft}}); err != nil {
			t.Fatal(err)
		}
		draft.Discard()
	}
	trackers := tracker.New(tracker.Options{Store: store, Bus: bus, Budget: 1, Log: zerolog.Nop()})
	if store.auth == nil {
		store.auth = fakeAuth{store: store}
	}
	server, err := imapserver.New(imapserver.Options{Store: store, Trackers: trackers, Auth: store.auth, Settings: settings, Log: zerolog.New(&store.log)})
	if err != nil {
		t.Fatal(err)
	}
	store.server = server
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
		bus.Close(context.Background())
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return ln
}

// A credentialAuth gives each login a credential, as a backend does.
type credentialAuth struct {
	fakeAuth
	credential mailbox.Credential
}

func (a credentialAuth) Authenticate(ctx context.Context, from netip.Addr, c auth.Credentials) (auth.Login, error) {
	user, err := a.fakeAuth.Authenticate(ctx, from, c)
	user.Credential = a.credential
	return user, err
}

// TestCommandOfClosedAccount: after the loss of its server, a mailbox must not seem deleted.
func TestCommandOfClosedAccount(t *testing.T) {
	for isRevoked, want := range map[bool]string{true: "* BYE [UNAVAILABLE]", false: "c NO [NONEXISTENT]"} {
		synctest.Test(t, func(t *testing.T) {
			credential := heldCredential{holders: make(chan mailbox.CredentialHolder, 1)}
			store := &fakeUpstream{mail: []string{"Subject: x\r\n\r\n"}}
			store.auth = credentialAuth{fakeAuth{store: store}, credential}
			store.beforeFlags = func() error {
				if isRevoked {
					(<-credential.holders).Revoked(&mailbox.Error{Kind: mailbox.Unavailable, Text: "the server is gone"})
				}
				return &mailbox.Error{Kind: mailbox.NonExistent, Text: "no such mailbox"}
			}
			conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
			conn.Send("a LOGIN alice secret\r\nb SELECT INBOX\r\n")
			synctest.Wait()
			conn.Received()
			conn.Send("c STORE 1 +FLAGS \\Seen\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.HasPrefix(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
