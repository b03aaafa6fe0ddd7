package imapserver_test

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/eventbus"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A fakeUpstream is a store whose behavior a test can change. With a backend, its accounts are on that server.
type fakeUpstream struct {
	server *imapserver.Server
	mailstore.Store
	traits  mailstore.Traits
	backend *fakeBackend
	isLate  bool        // flag updates are delayed until Expunge
	hook    memory.Hook // for serveUpstream
	mail    []string
	none    string                   // name of the only mailbox without mod-sequences
	auth    imapserver.Authenticator // nil: fakeAuth
	others  imap.UIDSet              // messages whose flags others change at the same time
	half    bool                     // Move moves one message, then fails
	vague   bool                     // Changes are Truncated or missing
	late    []func() error           // the delayed flag updates
	asked   []string                 // UIDs given to Expunge
	world   *memory.World            // set by serveUpstream
	bus     *eventbus.Bus
	ln      *imaptest.Listener // set by serveMemory
	log     testLog            // the server's log

	beforeFlags func() error // its error is that of UpdateFlags

	renames bool // Rename makes another mailbox, as on servers without mailbox IDs

	mu    sync.Mutex
	ended []mailbox.AccountID // accounts whose logins have ended
}

func (f *fakeUpstream) Traits(account mailbox.AccountID, _ mailbox.Credential) mailstore.Traits {
	traits := f.traits
	if f.backend != nil {
		traits.Backend = f.backend.bind(f, account)
	}
	return traits
}

// bodyOf returns a source that answers each FETCH with one section of a message.
func bodyOf(uid imap.UID) *scriptedSource {
	return &scriptedSource{messages: []scriptedMessage{{uid, []mailstore.RelayedItem{text("", nil)}}}}
}

func (f *fakeUpstream) EndLogin(account mailbox.AccountID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ended = append(f.ended, account)
}

func (f *fakeUpstream) Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error) {
	info, err := f.Store.Lookup(ctx, account, name)
	info.NoModSeqs = name == f.none
	return info, err
}

// UpdateFlags returns one Change for this update and for the updates of others, like a store that
// learns of both from one response of its backend.
func (f *fakeUpstream) UpdateFlags(ctx context.Context, box mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error) {
	if f.beforeFlags != nil {
		if err := f.beforeFlags(); err != nil {
			return mailstore.Flagged{}, err
		}
	}
	if f.isLate {
		f.late = append(f.late, func() error { _, err := f.Store.UpdateFlags(ctx, box, uids, u); return err })
		return mailstore.Flagged{}, nil
	}
	all := append(imap.UIDSet(nil), uids...)
	all.AddSet(f.others)
	done, err := f.Store.UpdateFlags(ctx, box, all, u)
	if c := done.Change; f.vague && c != nil {
		done.Change = &mailbox.Change{Mailbox: c.Mailbox, Account: c.Account, Line: c.Line, ModSeq: c.ModSeq, Truncated: true}
	}
	return done, err
}

func (f *fakeUpstream) Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	f.asked = append(f.asked, uids.String())
	for _, do := range f.late {
		if err := do(); err != nil {
			return nil, err
		}
	}
	f.late = nil
	return f.Store.Expunge(ctx, box, uids)
}

func (f *fakeUpstream) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	if f.half {
		uids = uids[:1]
		uids[0].Stop = uids[0].Start
	}
	done, err := f.Store.Move(ctx, from, to, uids)
	if f.half {
		return done, &mailbox.Error{Kind: mailbox.Unknown, Text: "only a part of it was done"}
	}
	if f.vague {
		done.Change, done.Expunge = nil, nil
	}
	return done, err
}

func (f *fakeUpstream) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	if !f.renames {
		return f.Store.Rename(ctx, account, from, to)
	}
	if err := f.Delete(ctx, account, from); err != nil {
		return err
	}
	_, err := f.Create(ctx, account, to, nil)
	return err
}

// TestRenameSelected shows that RENAME of the selected mailbox closes it, if the store makes
// another mailbox of it. The connection stays.
func TestRenameSelected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		conn := openUpstream(t, &fakeUpstream{backend: new(fakeBackend), renames: true})
		conn.Send(". CREATE old\r\n. SELECT old\r\n")
		synctest.Wait()
		conn.Received()
		conn.Send(". RENAME old new\r\n")
		synctest.Wait()
		if got := conn.Received(); got != "* OK [CLOSED] the selected mailbox was renamed\r\n. OK RENAME completed\r\n" || conn.Closed() {
			t.Errorf("got %q", got)
		}
	})
}

// TestVagueStore shows that a client learns the effects of its command even if the store does not
// return them: then they are reported like the changes of other clients.
func TestVagueStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		store := &fakeUpstream{backend: new(fakeBackend), vague: true}
		conn := openUpstream(t, store)
		for _, c := range []struct{ command, want string }{
			{"STORE 1 +FLAGS.SILENT (\\Flagged)", "* 1 FETCH (FLAGS (\\Flagged \\Recent))\r\n"},
			{"CREATE Other", ""},
			{"MOVE 1 Other", "* 1 EXPUNGE\r\n"},
		} {
			conn.Send(". " + c.command + "\r\n. NOOP\r\n")
			synctest.Wait()
			if got := conn.Received(); !strings.Contains(got, c.want) || strings.Count(got, ". OK") != 2 {
				t.Errorf("%s: got %q", c.command, got)
			}
		}
	})
}

// TestLateStore shows that EXPUNGE removes messages that the client has just marked \Deleted, even
// if this node does not know of the flag yet. Messages that the client has not named
// stay (RFC 9051 §6.4.3, §6.4.9).
func TestLateStore(t *testing.T) {
	for script, want := range map[string]struct{ said, asked string }{
		". STORE 2 +FLAGS.SILENT (\\Deleted)\r\n. EXPUNGE\r\n":                                              {"* 2 EXPUNGE\r\n", "1:4294967295"},
		". STORE 1:2 +FLAGS.SILENT (\\Deleted)\r\n. UID EXPUNGE 2:9\r\n":                                    {"* 2 EXPUNGE\r\n", "2:9"},
		". STORE 2 +FLAGS.SILENT (\\Deleted)\r\n. CLOSE\r\n. STATUS INBOX (MESSAGES)\r\n":                   {"(MESSAGES 2)\r\n", "1:4294967295"},
		". STORE 2 +FLAGS.SILENT (\\Deleted)\r\n. UID EXPUNGE 7\r\n. NOOP\r\n. STATUS INBOX (MESSAGES)\r\n": {"(MESSAGES 3)\r\n", "7"},
	} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			store := &fakeUpstream{backend: new(fakeBackend), isLate: true}
			conn := openUpstream(t, store)
			conn.Send(script)
			synctest.Sleep(time.Second) // a batch waits for further commands
			if got := conn.Received(); !strings.Contains(got, want.said) || strings.Count(got, ". OK") != strings.Count(script, ". ") {
				t.Errorf("%q: got %q", script, got)
			}
			if got := strings.Join(store.asked, " "); got != want.asked {
				t.Errorf("%q: the store was asked to expunge %q, want %q", script, got, want.asked)
			}
		})
	}
}

// TestHalfAMove shows that after a MOVE that fails halfway the client learns which messages were
// moved (RFC 9051 §6.4.8).
func TestHalfAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		conn := openUpstream(t, &fakeUpstream{backend: new(fakeBackend), half: true})
		conn.Send(". CREATE Other\r\n. MOVE 2:3 Other\r\n")
		synctest.Wait()
		got := conn.Received()
		for _, want := range []string{"* OK [COPYUID ", " 2 1] moved\r\n", "* 2 EXPUNGE\r\n", ". NO [UNAVAILABLE] only a part"} {
			before, after, ok := strings.Cut(got, want)
			if got = after; !ok {
				t.Fatalf("%q does not follow %q", want, before)
			}
		}
	})
}

// TestChangeOfOthers shows that changes by others are reported, even if the store returns them
// together with the changes of this session.
func TestChangeOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		store := &fakeUpstream{backend: &fakeBackend{source: bodyOf(1)}, others: imap.UIDSetNum(3)}
		conn := openUpstream(t, store)
		conn.Send(". STORE 1 +FLAGS.SILENT (\\Flagged)\r\n")
		synctest.Wait()
		if got := conn.Received(); !strings.Contains(got, "* 3 FETCH (FLAGS (\\Flagged \\Recent))\r\n") {
			t.Errorf("got %q", got)
		}
		conn.Send(". FETCH 1 BODY[]\r\n")
		synctest.Wait()
		if got := conn.Received(); !strings.Contains(got, "* 3 FETCH (FLAGS (\\Seen \\Flagged \\Recent))\r\n") && !strings.Contains(got, "* 3 FETCH (FLAGS (\\Flagged \\Seen \\Recent))\r\n") {
			t.Errorf("got %q", got)
		}
	})
}

// TestMailboxWithoutModSeqs shows that the server reports no mod-sequences for a mailbox that has
// none. Commands that use them are BAD there, although other mailboxes of the account have
// mod-sequences (RFC 7162 §3.1.2.2).
func TestMailboxWithoutModSeqs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		conn := openUpstream(t, &fakeUpstream{backend: &fakeBackend{source: bodyOf(2)}, none: "INBOX"})
		does := func(command string, want ...string) {
			t.Helper()
			conn.Send(". " + command + "\r\n")
			synctest.Wait()
			got := conn.Received()
			for _, w := range want {
				if !strings.Contains(got, w) {
					t.Errorf("%s: got %q, without %q", command, got, w)
				}
			}
			if strings.Contains(got, "MODSEQ") != strings.Contains(strings.Join(want, ""), "MODSEQ") {
				t.Errorf("%s: got %q", command, got)
			}
		}
		does("ENABLE QRESYNC", "* ENABLED QRESYNC\r\n")
		does("SELECT INBOX (CONDSTORE)", "[NOMODSEQ]", ". OK [READ-WRITE]")
		does("SELECT INBOX (QRESYNC (946684800 1))", "[NOMODSEQ]", ". OK [READ-WRITE]")
		for _, command := range []string{"FETCH 1 (MODSEQ)", "FETCH 1 FLAGS (CHANGEDSINCE 1)", "UID FETCH 1 FLAGS (CHANGEDSINCE 1 VANISHED)",
			"STORE 1 (UNCHANGEDSINCE 9) +FLAGS (\\Seen)", "SEARCH MODSEQ 1"} {
			does(command, ". BAD the selected mailbox")
		}
		does("STORE 1 +FLAGS (\\Flagged)", "* 1 FETCH (UID 1 FLAGS (\\Flagged))\r\n")
		does("STORE 1 +FLAGS.SILENT (\\Draft)", ". OK STORE")
		does("FETCH 2 BODY[TEXT]", "* 2 FETCH (UID 2 FLAGS (\\Seen) BODY[TEXT]")
		does("STORE 3 +FLAGS.SILENT (\\Deleted)", ". OK STORE")
		does("EXPUNGE", "* VANISHED 3\r\n", ". OK EXPUNGE")
		does("STATUS INBOX (HIGHESTMODSEQ MESSAGES)", "MESSAGES 2", "HIGHESTMODSEQ 0")
		does("CREATE Other", ". OK")
		does("STATUS Other (HIGHESTMODSEQ)", "HIGHESTMODSEQ 1")
		does("SELECT Other", "[HIGHESTMODSEQ 1]")
		does("UID FETCH 1:* FLAGS (CHANGEDSINCE 1 VANISHED)", ". OK")
	})
}

// A stamper is a Receiver that adds a header field to each message.
type stamper struct{ store *fakeUpstream }

func (s stamper) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	return s.store.Receive(ctx, io.MultiReader(strings.NewReader("X-Far: "), r), limit+7)
}

// TestReceiver shows that the account's backend receives appended messages.
func TestReceiver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		store := &fakeUpstream{}
		store.backend = &fakeBackend{receiver: stamper{store}}
		conn := openUpstream(t, store)
		conn.Send(". APPEND INBOX {5+}\r\nyes\r\n\r\n. STATUS INBOX (SIZE)\r\n")
		synctest.Sleep(time.Second) // a batch waits for further commands
		const size = 3*len("Subject: x\r\n\r\n") + len("X-Far: yes\r\n")
		if got := conn.Received(); !strings.Contains(got, fmt.Sprintf("(SIZE %d)", size)) {
			t.Errorf("got %q", got)
		}
	})
}

// abilities maps the names in the "lacks" lines of transcripts to abilities.
var abilities = map[string]mailstore.Ability{
	"ModSeqs": mailstore.ModSeqs, "UIDPlus": mailstore.UIDPlus, "Moving": mailstore.Moving, "Binary": mailstore.Binary, "Sizes": mailstore.Sizes,
	"ObjectIDs": mailstore.ObjectIDs, "SaveDates": mailstore.SaveDates, "SpecialUse": mailstore.SpecialUse, "QuotaRoots": mailstore.QuotaRoots,
	"Ages": mailstore.Ages, "Previews": mailstore.Previews, "MultiAppend": mailstore.MultiAppend, "Replacing": mailstore.Replacing,
	"AccountEvents": mailstore.AccountEvents,
}

// lacking returns the abilities in the "lacks" lines of a transcript.
func lacking(t *testing.T, script string) (lacks mailstore.Ability) {
	for _, line := range regexp.MustCompile(`(?m)^lacks .*$`).FindAllString(script, -1) {
		for _, name := range strings.Fields(line)[1:] {
			if abilities[name] == 0 {
				t.Fatalf("unknown ability %q", name)
			}
			lacks |= abilities[name]
		}
	}
	return lacks
}

// TestNamespaces shows that clients get the namespaces of a backend.
func TestNamespaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		for want, spaces := range map[string]*imap.NamespaceData{
			`(("" "/")) NIL NIL`:                     nil,
			`(("INBOX/" "/")) NIL (("Public/" "/"))`: {Personal: []imap.NamespaceDescriptor{{Prefix: "INBOX/", Delim: '/'}}, Shared: []imap.NamespaceDescriptor{{Prefix: "Public/", Delim: '/'}}},
		} {
			conn := openUpstream(t, &fakeUpstream{backend: new(fakeBackend), traits: mailstore.Traits{Namespaces: spaces}})
			conn.Send(". NAMESPACE\r\n")
			synctest.Wait()
			if got := conn.Received(); got != "* NAMESPACE "+want+"\r\n. OK NAMESPACE completed\r\n" {
				t.Errorf("got %q, want %s", got, want)
			}
		}
	})
}

// TestEndLogin shows that EndLogin of the store is called exactly once for each successful login.
func TestEndLogin(t *testing.T) {
	for name, end := range map[string]func(*imaptest.Conn){
		"LOGOUT":  func(c *imaptest.Conn) { c.Send(". LOGOUT\r\n") },
		"gone":    func(c *imaptest.Conn) { c.HangUp() },
		"garbage": func(c *imaptest.Conn) { c.Send(". IDLE\r\nx {1}\r\n") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				store := &fakeUpstream{}
				settings := imapserver.DefaultSettings()
				settings.MaxPerUser = 1
				ln := serveUpstream(t, store, settings)
				login := func(password string) *imaptest.Conn {
					c := ln.Connect()
					c.Send(". LOGIN alice " + password + "\r\n")
					synctest.Wait()
					return c
				}
				first := login("secret")
				login("wrong").HangUp()
				if synctest.Wait(); len(store.ended) != 0 {
					t.Fatal("EndLogin was called for a failed login")
				}
				if said := login("secret").Received(); !strings.Contains(said, "NO [LIMIT]") {
					t.Fatal(said)
				}
				if len(store.ended) != 1 {
					t.Fatalf("EndLogin was called %d times after one login over the limit, want 1", len(store.ended))
				}
				end(first)
				if synctest.Wait(); len(store.ended) != 2 {
					t.Errorf("EndLogin was called %d times, want 2", len(store.ended))
				}
			})
		})
	}
}
