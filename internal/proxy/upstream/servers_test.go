package upstream

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A testStore is a Store with one server.
type testStore struct {
	*testing.T
	*Store
	bus        *eventbus.Bus
	accountID  mailbox.AccountID
	credential mailbox.Credential
	direct     *imapclient.Conn // a connection to the server without the Store
	master     *Master          // for the further connections of adaLogin; may be nil

	mu     sync.Mutex
	events []mailbox.Event
}

func options(d *imapclient.Dialer) ServerOptions {
	return ServerOptions{Name: "mail", Options: connpool.DefaultOptions(d), Serves: func(string) bool { return true }}
}

// openWithBus opens a Store with an event bus, as a node does, until the end of the test.
func openWithBus(t testing.TB, o StoreOptions) (*Store, *eventbus.Bus) {
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	o.ConnectBus(bus)
	o.Spool.Dir = t.TempDir()
	s := Open(o)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		bus.Close(context.Background())
	})
	return s, bus
}

func openTestStore(t *testing.T, o ServerOptions) *testStore {
	s := &testStore{T: t}
	s.Store, s.bus = openWithBus(t, StoreOptions{Servers: []ServerOptions{o}, Log: zerolog.Nop(), Publish: func(events []mailbox.Event) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.events = append(s.events, events...)
	}})
	return s
}

// use makes the helpers act as a client of this login.
func (s *testStore) use(u auth.Login) {
	s.accountID = u.Account
	s.credential = u.Credential
}

// Context names the client's credential, as package imapserver does for each command.
func (s *testStore) Context() context.Context {
	return mailbox.WithCredential(s.T.Context(), s.credential)
}

// traits returns the account's traits for the client.
func (s *testStore) traits() mailstore.Traits { return s.Traits(s.accountID, s.credential) }

// Watch watches a mailbox as the client's tracker does.
func (s *testStore) Watch(id mailbox.ID) (stop func()) {
	return s.Store.Watch(s.traits().Backend.TrackedID(id))
}

// adaLogin returns a login of ada.
func (s *testStore) adaLogin(password string) RoutedLogin {
	l := s.LoginOf(netip.Addr{}, "ada", password)
	if s.master != nil {
		l.Pool = new(s.master.Auth("ada"))
	}
	return l
}

// login logs ada in.
func (s *testStore) login() {
	s.Helper()
	u, err := s.LogIn(s.Context(), s.adaLogin("secret"))
	if err != nil {
		s.Fatal(err)
	}
	s.use(u)
}

// published returns the events since the last call, except Changes.
func (s *testStore) published() (list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := map[mailbox.EventKind]string{mailbox.EventCreated: "created", mailbox.EventDeleted: "deleted", mailbox.EventRenamed: "renamed",
		mailbox.EventSubscribed: "subscribed", mailbox.EventUnsubscribed: "unsubscribed", mailbox.EventUIDValidityChanged: "uidvalidity"}
	for _, e := range s.events {
		if e.Kind != mailbox.EventChanged {
			list = append(list, strings.TrimSpace(names[e.Kind]+" "+e.OldName)+" "+e.Name)
		}
	}
	s.events = nil
	return list
}

func (s *testStore) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *testStore) kind(err error, want mailbox.Kind) {
	s.Helper()
	if err == nil || mailbox.KindOf(err) != want {
		s.Errorf("error %v, want kind %q", err, want)
	}
}

func (s *testStore) lookup(name string) mailstore.Info {
	s.Helper()
	info, err := s.Lookup(s.Context(), s.accountID, name)
	s.must(err)
	return info
}

// names lists the mailboxes. Subscribed ones end with "+"; names that are only subscribed are in
// parentheses.
func (s *testStore) names() (names []string) {
	s.Helper()
	list, err := s.List(s.Context(), s.accountID)
	s.must(err)
	for _, i := range list {
		name := i.Name
		if i.ID.IsZero() {
			name = "(" + name + ")"
		} else if i.Subscribed {
			name += "+"
		}
		names = append(names, name)
	}
	return names
}

func (s *testStore) add(box mailbox.ID, text string, flags ...imap.Flag) mailstore.Appended {
	s.Helper()
	d, err := s.Receive(s.Context(), strings.NewReader(text), int64(len(text)))
	s.must(err)
	defer d.Discard()
	a, err := s.Append(s.Context(), box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(flags...)}})
	s.must(err)
	return a
}

func (s *testStore) flag(box mailbox.ID, uids imap.UIDSet, op imap.StoreFlagsOp, flags ...imap.Flag) mailstore.Flagged {
	s.Helper()
	f, err := s.UpdateFlags(s.Context(), box, uids, mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags(flags...)})
	s.must(err)
	return f
}

// mails returns the UIDs and flags in one of the server's mailboxes.
func (s *testStore) mails(name string) (list []string) {
	s.Helper()
	box := imapclient.Select{Mailbox: name, ReadOnly: true}
	m := s.direct.Fetch(s.Context(), imapclient.Fetch{UIDs: imap.UIDSet{{Start: 1}}, Items: "UID FLAGS"}, &box)
	for m.Next() {
		row := m.Row()
		list = append(list, strings.TrimSpace(fmt.Sprint(row.UID, " ", string(row.Flags.Append(nil)))))
	}
	s.must(m.Close())
	return list
}

// bytes returns a message as the server stores it.
func (s *testStore) bytes(name string, uid imap.UID) (text string) {
	s.Helper()
	box := imapclient.Select{Mailbox: name, ReadOnly: true}
	m := s.direct.Fetch(s.Context(), imapclient.Fetch{UIDs: imap.UIDSetNum(uid), Items: "BODY.PEEK[]"}, &box)
	for m.Next() {
		for i := m.Item(); i != nil; i = m.Item() {
			if i.Body != nil {
				b, err := io.ReadAll(i.Body)
				s.must(err)
				text = string(b)
			}
		}
	}
	s.must(m.Close())
	return text
}

// servers runs f with a Store in front of each real server.
func servers(t *testing.T, f func(s *testStore, prefix string)) {
	testhost.NeedReal(t)
	t.Parallel()
	for _, server := range []struct {
		name, prefix string
		start        func(t *testing.T) *imapclient.Dialer
	}{
		{"dovecot", "", func(t *testing.T) *imapclient.Dialer {
			return &imapclient.Dialer{Addr: upstreamtest.Dovecot(t, dovecot.Config{}).IMAPS, Security: imapclient.TLS}
		}},
		{"courier", "INBOX/", func(t *testing.T) *imapclient.Dialer {
			return &imapclient.Dialer{Addr: upstreamtest.Courier(t).IMAP, Security: imapclient.Plain}
		}},
	} {
		t.Run(server.name, func(t *testing.T) {
			t.Parallel()
			d := server.start(t)
			d.TLS, d.Limits, d.Timeouts = &tls.Config{InsecureSkipVerify: true}, imapclient.DefaultLimits(), imapclient.DefaultTimeouts()
			s := openTestStore(t, options(d))
			var err error
			s.direct, err = d.Dial(t.Context())
			s.must(err)
			defer s.direct.Close()
			s.must(s.direct.Login(t.Context(), imapclient.PasswordLogin("ada", "secret")))
			s.login()
			f(s, server.prefix)
		})
	}
}

// TestMailboxesOfServers creates, subscribes, renames and deletes mailboxes on servers with
// different hierarchy delimiters.
func TestMailboxesOfServers(t *testing.T) {
	servers(t, func(s *testStore, prefix string) {
		ctx := s.Context()
		_, err := s.LogInAs(ctx, "ada", "wrong")
		if !errors.Is(err, ErrCredentials) {
			s.Errorf("wrong password: %v", err)
		}
		box := prefix + "Entwürfe & mehr"
		info, err := s.Create(ctx, s.accountID, box, nil)
		s.must(err)
		_, err = s.Create(ctx, s.accountID, box, nil)
		s.kind(err, mailbox.AlreadyExists)
		sub, err := s.Create(ctx, s.accountID, box+"/日本", nil)
		s.must(err)
		s.must(s.Subscribe(ctx, s.accountID, box, true))
		s.must(s.Subscribe(ctx, s.accountID, box, true))
		want := []string{"INBOX", box + "+", sub.Name}
		// Dovecot refuses names of missing mailboxes.
		if err := s.Subscribe(ctx, s.accountID, prefix+"None", true); err == nil {
			want = append(want, "("+prefix+"None)")
			s.must(s.Subscribe(ctx, s.accountID, prefix+"None", false))
			same(s.T, "subscription to a missing mailbox", s.published()[4:], []string{"subscribed " + prefix + "None", "unsubscribed " + prefix + "None"})
			s.must(s.Subscribe(ctx, s.accountID, prefix+"None", true))
			s.published()
		} else {
			same(s.T, "events", s.published(), []string{"created " + box, "created " + sub.Name, "subscribed " + box, "subscribed " + box})
		}
		got := s.names()
		if i := slices.Index(got, "INBOX+"); i >= 0 {
			got[i] = "INBOX" // Courier always reports INBOX as subscribed
		}
		slices.Sort(want)
		slices.Sort(got)
		same(s.T, "names", got, want)
		same(s.T, "found", s.lookup(box).ID, info.ID)
		if i := s.lookup("INBOX"); i.UIDValidity == 0 || i.ID.IsZero() || i.Counts.UIDNext != 1 || i.Name != "INBOX" {
			s.Errorf("info %+v, want an empty INBOX with an ID and a UIDVALIDITY", i)
		}
		_, err = s.Lookup(ctx, s.accountID, prefix+"none")
		s.kind(err, mailbox.NonExistent)
		_, err = s.Lookup(ctx, s.accountID, "a//b")
		s.kind(err, mailbox.NonExistent)

		next := prefix + "Neu"
		s.must(s.Rename(ctx, s.accountID, box, next))
		below := strings.Replace(sub.Name, box, next, 1)
		if prefix == "" && s.latestSession(s.accountID).can(imap.CapObjectID) {
			same(s.T, "ID behind a new name", s.lookup(next).ID, info.ID)
		}
		got = s.published()
		if len(got) < 3 || !strings.Contains(strings.Join(got, "\n"), sub.Name) {
			s.Errorf("renamed: %q", got)
		}
		if i := s.lookup(below); i.Name != below {
			s.Errorf("info %+v, want the name as it was created", i)
		}
		s.must(s.Delete(ctx, s.accountID, below))
		same(s.T, "events", s.published(), []string{"deleted " + below})
		s.kind(s.Delete(ctx, s.accountID, below), mailbox.NonExistent)
		s.kind(s.Delete(ctx, s.accountID, "INBOX"), mailbox.Cannot)
		if err := s.Rename(ctx, s.accountID, next, "INBOX"); mailbox.KindOf(err) != mailbox.AlreadyExists && mailbox.KindOf(err) != mailbox.NoPerm { // Courier: "Access denied"
			s.kind(err, mailbox.Cannot)
		}
		if q, err := s.Quota(ctx, s.accountID); err != nil || q.Limits != mailbox.Unlimited {
			s.Errorf("%+v, %v", q, err)
		}

		// Another client creates a mailbox with the same name.
		theirs := toLocalName(next, s.latestSession(s.accountID).delimiter)
		old := s.lookup(next)
		s.must(s.direct.Do(ctx, &imapclient.Delete{Mailbox: theirs}))
		s.names()
		s.must(s.direct.Do(ctx, &imapclient.Create{Mailbox: theirs}))
		if now := s.lookup(next); now.ID == old.ID {
			s.Log("the server gave the same UIDVALIDITY within a second")
		} else if _, err := s.Store.box(s.Context(), old.ID, ""); err == nil {
			s.Error("the old mailbox is still known")
		}

		s.EndLogin(s.accountID)
		if acc := s.account(s.accountID); acc != nil {
			s.closeAccount(acc) // as after the time Trust
		}
		_, err = s.Lookup(ctx, s.accountID, "INBOX")
		s.kind(err, mailbox.Unavailable)
		if len(s.boxes) != 0 || len(s.accounts) != 0 {
			s.Errorf("%d mailboxes and %d users are kept", len(s.boxes), len(s.accounts))
		}
	})
}

// odd returns messages that are easily damaged in transfer.
func odd() []string {
	big := bytes.Repeat([]byte("0123456789 äöü \xff\xfe\r\n"), 10_000)
	return []string{
		"Subject: plain\r\n\r\nhello\r\n",
		"Subject: \xe4\xf6\xfc raw\r\nFrom: J\xc3\xbcrgen <j@x>\r\n\r\nbody \xff\xfe\r\n",
		"Subject: no body\r\n\r\n",
		"no header at all\r\n",
		"Subject: {3}\r\n\r\n)\r\ns1 OK done\r\n+ go\r\n* BYE\r\n.\r\n",
		"Subject: dots\r\n\r\n.\r\n..\r\n" + strings.Repeat("x", 5000) + "\r\n",
		"Subject: big\r\n\r\n" + string(big),
	}
}

// TestMessagesOfServers checks that appended messages are stored unchanged, and that flags, copies
// and moves work.
func TestMessagesOfServers(t *testing.T) {
	servers(t, func(s *testStore, prefix string) {
		ctx := s.Context()
		inbox := s.lookup("INBOX")
		for i, text := range odd() {
			a := s.add(inbox.ID, text, imap.FlagSeen, "$Odd")
			same(s.T, "UIDs", a.New(), imap.UIDSetNum(imap.UID(i+1)))
			if got := s.bytes("INBOX", imap.UID(i+1)); got != text {
				s.Errorf("message %d has changed: %d octets instead of %d", i, len(got), len(text))
			}
			same(s.T, "UIDVALIDITY", a.UIDValidity, inbox.UIDValidity)
		}
		flags := ` \Seen $Odd`
		if prefix != "" {
			flags = ` \Seen` // Courier refuses keywords
		}
		same(s.T, "mails", s.mails("INBOX"), []string{"1" + flags, "2" + flags, "3" + flags, "4" + flags, "5" + flags, "6" + flags, "7" + flags})
		s.flag(inbox.ID, uidRange(1, 3), imap.StoreFlagsAdd, imap.FlagDeleted)
		s.flag(inbox.ID, uidRange(2, 2), imap.StoreFlagsDel, imap.FlagSeen, "$Odd")
		if _, err := s.UpdateFlags(ctx, inbox.ID, uidRange(2, 2), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("$Other")}); prefix == "" {
			s.must(err)
		} else {
			s.kind(err, mailbox.Cannot)
		}
		s.flag(inbox.ID, uidRange(4, 5), imap.StoreFlagsSet, imap.FlagDraft)
		s.flag(inbox.ID, uidRange(90, 95), imap.StoreFlagsSet, imap.FlagDraft)
		// Expunge removes only those of the given messages that have \Deleted.
		_, err := s.Expunge(ctx, inbox.ID, uidRange(2, 5))
		s.must(err)
		same(s.T, "mails", s.mails("INBOX"), []string{`1 \Deleted` + flags, `4 \Draft`, `5 \Draft`, "6" + flags, "7" + flags})

		// A connection that had the mailbox selected does not miss messages added on another one.
		short := func() *imapclient.Append {
			return &imapclient.Append{Mailbox: "INBOX", Messages: []imapclient.Message{{Size: 8, Body: strings.NewReader("a: b\r\n\r\n")}}}
		}
		s.must(s.direct.Do(ctx, &imapclient.Select{Mailbox: "INBOX"}, short()))
		s.flag(inbox.ID, uidRange(8, 8), imap.StoreFlagsAdd, imap.FlagFlagged)
		b, err := s.Store.box(s.Context(), inbox.ID, "")
		s.must(err)
		s.must(b.session.Run(ctx, b.want(true).need(), func(c *imapclient.Conn) error { return c.Do(ctx, &imapclient.Select{Mailbox: "INBOX", ReadOnly: true}) }))
		s.add(inbox.ID, "a: b\r\n\r\n")

		other, err := s.Create(ctx, s.accountID, prefix+"Other", nil)
		s.must(err)
		c, err := s.Copy(ctx, inbox.ID, other.ID, uidRange(4, 9))
		s.must(err)
		same(s.T, "copied", c.Source, uidRange(4, 9))
		same(s.T, "as", c.Dest, uidRange(1, 6))
		same(s.T, "copies", s.mails(toLocalName(other.Name, s.latestSession(s.accountID).delimiter)), []string{`1 \Draft`, `2 \Draft`, "3" + flags, "4" + flags, `5 \Flagged`, "6"})
		m, err := s.Move(ctx, inbox.ID, other.ID, append(uidRange(1, 1), uidRange(6, 90)...))
		s.must(err)
		same(s.T, "moved", uidset.Count(m.Source), 5)
		same(s.T, "to", m.Dest, uidRange(7, 11))
		same(s.T, "mails", s.mails("INBOX"), []string{`4 \Draft`, `5 \Draft`})
		if got := s.bytes(toLocalName(other.Name, s.latestSession(s.accountID).delimiter), 4); got != odd()[6] {
			s.Error("a message has changed in transfer")
		}
		_, err = s.Copy(ctx, inbox.ID, mailbox.ID{9}, uidRange(1, 1))
		s.kind(err, mailbox.NonExistent)
		s.must(s.Delete(ctx, s.accountID, other.Name))
		_, err = s.Copy(ctx, inbox.ID, other.ID, uidRange(4, 4))
		s.kind(err, mailbox.NonExistent)

		if s.latestSession(s.accountID).qresync {
			same(s.T, "lacks", s.traits().Lacks&(mailstore.ModSeqs|mailstore.UIDPlus|mailstore.Moving), mailstore.Ability(0))
			modseq := s.lookup("INBOX").ModSeq
			s.flag(inbox.ID, uidRange(4, 4), imap.StoreFlagsAdd, imap.FlagAnswered)
			s.Store.boxes[inbox.ID][0].Line = 1
			f, err := s.UpdateFlags(ctx, inbox.ID, uidRange(4, 5), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("x"), UnchangedSince: &modseq})
			s.must(err)
			same(s.T, "modified", f.Modified, uidRange(4, 4))
			same(s.T, "mails", s.mails("INBOX"), []string{`4 \Answered \Draft`, `5 \Draft x`})
		} else {
			const has, lacks = mailstore.UIDPlus | mailstore.Moving, mailstore.ModSeqs | mailstore.Binary | mailstore.Sizes
			same(s.T, "lacks", s.traits().Lacks&(has|lacks), lacks)
		}
	})
}

func uidRange(from, to imap.UID) imap.UIDSet { return imap.UIDSet{{Start: from, Stop: to}} }
