package push

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/e2e/phone"
	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/memory"
	"github.com/starling-mail/starling/message"
	"github.com/starling-mail/starling/webhook"
)

// entries is a mailstore.Entries in memory.
type entries struct {
	mu  sync.Mutex
	all map[string]mailstore.Entry
}

func (m *entries) list(kind string) []mailstore.Entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(m.all)), func(e mailstore.Entry) bool { return e.Kind != kind })
}

func (m *entries) EntriesOf(_ context.Context, kind string, account mailbox.AccountID) ([]mailstore.Entry, error) {
	return slices.DeleteFunc(m.list(kind), func(e mailstore.Entry) bool { return e.Account != account }), nil
}

func (m *entries) EachEntry(_ context.Context, kind string) iter.Seq2[mailstore.Entry, error] {
	return func(yield func(mailstore.Entry, error) bool) {
		for _, e := range m.list(kind) {
			if !yield(e, nil) {
				return
			}
		}
	}
}

func (m *entries) ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, change mailstore.EntryChange) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	at := kind + account.String() + key
	change(m.all[at].Value) // as a store that repeats its transaction
	value, _, err := change(m.all[at].Value)
	if m.all[at] = (mailstore.Entry{Kind: kind, Account: account, Key: key, Value: value}); len(value) == 0 {
		delete(m.all, at)
	}
	return err
}

// direct passes requests to a handler, without a socket.
type direct struct {
	http.Handler
	client []*x509.Certificate
}

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	in, w := r.Clone(r.Context()), httptest.NewRecorder()
	in.ProtoMajor, in.TLS = 2, &tls.ConnectionState{PeerCertificates: d.client}
	d.ServeHTTP(w, in)
	return w.Result(), r.Context().Err()
}

const (
	ntfyURL   = "https://127.0.0.1/ntfy"
	accountID = "0715A26B-CA09-4730-A419-793000CA982E"
)

var deviceToken = strings.Repeat("a", 64)

// A world has one user, one node and the servers of phones. Its time is fake.
type world struct {
	*testing.T
	*Service
	phones  *phone.Server
	entries *entries
	user    mailbox.User
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, phones: phone.New(), entries: &entries{all: make(map[string]mailstore.Entry)}}
		store := memory.New(memory.Options{}).Open(memory.Node{})
		defer store.Close()
		var err error
		w.user, err = store.AddUser(t.Context(), mailbox.User{Name: "ada", Password: "hash"}, []mailstore.NewMailbox{{Name: "Junk", SpecialUse: []imap.MailboxAttr{junk}}})
		w.must(err)
		o := Options{Servers: []Server{{Ntfy, ntfyURL}, {Gotify, "https://127.0.0.1/gotify/"}}, AppleURL: "https://127.0.0.1/apple",
			AppleCertificate: filepath.Join(t.TempDir(), "apple.pem"), Store: store, Entries: w.entries, User: store.User}
		phone.WriteCertificate(t, o.AppleCertificate, phone.Topic, 1, time.Now().AddDate(1, 0, 0))
		w.Service = w.node(o)
		test(w)
	})
}

func (w *world) node(o Options) *Service {
	s := New(o)
	w.Cleanup(s.Close)
	w.must(s.loadCertificate())
	s.client.Transport = direct{Handler: w.phones}
	s.Certificate().client.Transport = direct{w.phones, []*x509.Certificate{s.Certificate().Leaf}}
	w.must(s.Start())
	return s
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) ntfy(topic, shows string) Device {
	w.Helper()
	d, err := w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: topic, Shows: shows, Folders: []string{"INBOX"}})
	w.must(err)
	return d
}

func (w *world) register(token string) {
	w.Helper()
	_, err := w.Register(w.Context(), "ada", w.Seal(&w.user, auth.Credentials{}),
		wire.ApplePush{AccountID: accountID, Token: token, Subtopic: "com.apple.mobilemail", Mailboxes: []string{"INBOX"}})
	w.must(err)
}

// arrive tells all devices of mails with these subjects, or without any of another change.
func (w *world) arrive(subjects ...string) {
	var mails []webhook.Event
	for _, s := range subjects {
		mails = append(mails, webhook.Event{Message: &webhook.Message{Summary: message.Summary{From: message.Contact{Address: "g@example.org"}, Subject: s, Preview: s}}})
	}
	list, err := w.devices(w.Context(), w.user.Account)
	w.must(err)
	for _, d := range list {
		w.must(w.queue(w.Context(), noticeKey{w.user.Account, d.ID}, &d, mails))
	}
}

// after lets time pass, and compares the titles of all notices for a topic or token.
func (w *world) after(d time.Duration, to string, titles ...string) []phone.Notice {
	w.Helper()
	time.Sleep(d)
	synctest.Wait()
	got := w.phones.Notices(to)
	if !slices.EqualFunc(got, titles, func(n phone.Notice, title string) bool { return n.Title == title }) {
		w.Fatalf("%s got %q, want %q", to, got, titles)
	}
	return got
}

func (w *world) hasDevices(count int) {
	w.Helper()
	if list, err := w.List(w.Context(), w.user); err != nil || len(list) != count {
		w.Fatalf("%d devices, want %d: %v", len(list), count, err)
	}
}

// change changes the user, and handles the event.
func (w *world) change(c mailbox.UserChange) {
	w.Helper()
	was := w.user.Name
	w.must(w.o.Store.UpdateUser(w.Context(), was, c))
	c.Apply(&w.user)
	w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, c.Events(was, &w.user)))
}

func TestManyMailsMakeOneNotice(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "subject")
		w.arrive("alone")
		w.after(time.Second, "t", "New mail")
		for i := range 200 {
			w.arrive(fmt.Sprint(i))
			time.Sleep(time.Duration(i%50/49)*2*time.Second + 10*time.Millisecond)
		}
		got := w.after(laterQuiet, "t", "New mail", "200 new mails")
		if want := "g@example.org: 199\ng@example.org: 198\ng@example.org: 197\ng@example.org: 196\ng@example.org: 195\nand 195 more"; got[1].Text != want {
			w.Errorf("got %q", got[1].Text)
		}
		for range 100 { // mail that never stops
			w.arrive("more")
			time.Sleep(700 * time.Millisecond)
		}
		w.after(laterQuiet, "t", "New mail", "200 new mails", "86 new mails", "14 new mails")
		if left := w.entries.list(noticeEntry); len(left) > 0 {
			w.Errorf("still waiting: %s", left[0].Value)
		}
	})
}

func TestHowMuchANoticeSays(t *testing.T) {
	inWorld(t, func(w *world) {
		want := map[string]string{"count": "Please open your mail program.", "sender": "g@example.org", "subject": "g@example.org: Hi", "preview": "g@example.org: Hi\nHi"}
		for shows := range want {
			w.ntfy(shows, shows)
		}
		w.arrive("Hi")
		for shows, text := range want {
			if got := w.after(time.Second, shows, "New mail")[0].Text; got != text {
				w.Errorf("%s: %q", shows, got)
			}
		}
	})
}

// TestLongText: no text makes a notice too large for ntfy.
func TestLongText(t *testing.T) {
	for _, letter := range []string{"<", `"`, "🐦", "\x01x", "\xffx"} {
		inWorld(t, func(w *world) {
			d, long := w.ntfy("t", "preview"), strings.Repeat(letter, 5000)
			mail := webhook.Event{Message: &webhook.Message{Summary: message.Summary{From: message.Contact{Name: long}, Subject: long, Preview: long}}}
			w.must(w.queue(w.Context(), noticeKey{w.user.Account, d.ID}, &d, slices.Repeat([]webhook.Event{mail}, 9)))
			w.after(laterQuiet, "t", "9 new mails")
		})
	}
}

func FuzzClip(f *testing.F) {
	for _, seed := range []string{"a\r\nClick: x", "\u202egnp.exe", "\x1b[2J\u0085\u2028", "äöüäöüäöü", "\xc3"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := clip(text, 9)
		if len(got) > 9+len("…") || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) || strings.ContainsAny(got, "\u202e\u2028") {
			t.Errorf("%q", got)
		}
	})
}

// TestTroubleDelaysOnlyItsOwn: devices whose server hangs, limits or fails get all mails later, in
// one notice.
func TestTroubleDelaysOnlyItsOwn(t *testing.T) {
	inWorld(t, func(w *world) {
		trouble := map[string]http.HandlerFunc{"hangs": phone.Hang, "fails": phone.Refuse(503, ""), "limits": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(429)
		}}
		for topic, h := range trouble {
			w.ntfy(topic, "")
			w.phones.Answer(topic, h)
		}
		w.ntfy("good", "")
		w.arrive("one")
		w.after(time.Second, "good", "New mail")
		w.arrive("two")
		w.after(time.Second, "good", "New mail", "New mail")
		time.Sleep(9 * time.Minute)
		if limited, failed := w.phones.Asked("limits"), w.phones.Asked("fails"); limited != 1 || failed < 5 || failed > 20 {
			w.Errorf("%d requests after Retry-After, %d after 503", limited, failed)
		}
		for topic := range trouble {
			w.phones.Answer(topic, nil)
		}
		for topic := range trouble {
			w.after(6*time.Minute, topic, "2 new mails")
		}
	})
}

func TestMailWhileANoticeIsSent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.phones.Answer("t", func(http.ResponseWriter, *http.Request) { time.Sleep(10 * time.Second) })
		w.arrive("one")
		time.Sleep(2 * time.Second)
		w.phones.Answer("t", nil)
		w.arrive("two")
		w.after(8*time.Second, "t")
		if got := w.after(time.Second, "t", "New mail")[0].Text; got != "g@example.org: two" {
			w.Error(got)
		}
	})
}

func TestRefusals(t *testing.T) {
	redirect := func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, r.URL.Path, http.StatusTemporaryRedirect)
	}
	for _, tt := range []struct {
		answer  http.HandlerFunc
		result  string
		devices int
	}{
		{phone.Refuse(400, "BadDeviceToken"), "gone", 0},
		{phone.Refuse(410, "Unregistered"), "gone", 0},
		{func(w http.ResponseWriter, _ *http.Request) { // the device has registered since
			http.Error(w, `{"reason": "Unregistered", "timestamp": 1000}`, http.StatusGone)
		}, "failed", 1},
		{phone.Refuse(400, "DeviceTokenNotForTopic"), "failed", 1},
		{phone.Refuse(403, "BadCertificate"), "failed", 1},
		{redirect, "failed", 1},
		{phone.Refuse(503, "Shutdown"), "failed", 1}, // after a day
	} {
		inWorld(t, func(w *world) {
			w.register(deviceToken)
			list, err := w.devices(w.Context(), w.user.Account)
			w.must(err)
			key := noticeKey{w.user.Account, list[0].ID}
			w.phones.Answer(deviceToken, tt.answer)
			w.arrive("one")
			w.after(time.Minute, deviceToken)
			w.must(w.changeNotice(w.Context(), key, func(n *notice) { n.Since = n.Since.Add(-noticeLife) })) // a day of sweeps would take long
			w.after(time.Minute, deviceToken)
			w.hasDevices(tt.devices)
			counts := w.Stats()
			if asked := w.phones.Asked(deviceToken); counts[Outcome{Apple, tt.result}] != 1 || asked != 1+int(counts[Outcome{Apple, "delayed"}]) || len(w.entries.list(noticeEntry)) > 0 {
				w.Errorf("%d requests: %v, want %s", asked, counts, tt.result)
			}
		})
	}
}

// TestAnotherNodeContinues: of two nodes only one sends a notice, also after the first has stopped.
func TestAnotherNodeContinues(t *testing.T) {
	inWorld(t, func(w *world) {
		w.node(w.o)
		w.node(w.o)
		w.ntfy("t", "")
		w.phones.Answer("t", phone.Hang)
		w.arrive("one")
		time.Sleep(14 * time.Second)
		w.Close()
		w.phones.Answer("t", nil)
		w.after(sweepEvery, "t", "New mail")
		w.after(time.Hour, "t", "New mail")
		if asked := w.phones.Asked("t"); asked != 2 {
			w.Errorf("%d requests", asked)
		}
	})
}

func TestOtherChangesWait(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		w.arrive()
		w.after(changeWait-time.Second, deviceToken)
		w.arrive()
		w.after(time.Second, deviceToken, "1")
		w.arrive()
		w.arrive("new")
		w.after(time.Second, deviceToken, "1", "1")
		w.after(time.Hour, deviceToken, "1", "1")
	})
}

func TestAppleDevicesExpire(t *testing.T) {
	inWorld(t, func(w *world) {
		w.Close() // a month of sweeps would take long
		w.Service = New(w.o)
		w.must(w.loadCertificate())
		w.register(deviceToken)
		time.Sleep(registrationLife - time.Hour)
		w.register(deviceToken)
		time.Sleep(registrationLife - time.Hour)
		w.hasDevices(1)
		time.Sleep(2 * time.Hour)
		w.hasDevices(0)
		w.node(w.o)
		if synctest.Wait(); len(w.entries.list(devicesEntry)) > 0 {
			w.Error("the device is still stored")
		}
	})
}

func TestDevicesFollowTheirUser(t *testing.T) {
	inWorld(t, func(w *world) {
		w.register(deviceToken)
		w.ntfy("t", "") // by an administrator
		w.must(w.Reseal(w.Context(), "ada", "hash", "dearer"))
		w.must(w.o.Store.RenewPassword(w.Context(), "ada", "hash", "dearer"))
		w.user.Password = "dearer"
		w.change(mailbox.UserChange{Name: new("lovelace")})
		for _, c := range []struct{ off, on mailbox.UserChange }{
			{mailbox.UserChange{Disabled: new(true)}, mailbox.UserChange{Disabled: new(false)}},
			{mailbox.UserChange{Password: new("!dearer")}, mailbox.UserChange{Password: new("dearer")}},
		} {
			w.change(c.off)
			w.arrive("not told")
			w.after(time.Minute, "t")
			w.change(c.on)
		}
		w.arrive("one")
		w.after(time.Second, deviceToken, "1")

		w.arrive("two") // the password changes while the notice waits, and the event is late
		w.must(w.o.Store.UpdateUser(w.Context(), "lovelace", mailbox.UserChange{Password: new("new")}))
		w.after(time.Second, deviceToken, "1")
		w.change(mailbox.UserChange{Password: new("new")})
		w.change(mailbox.UserChange{Password: new("dearer")})
		w.hasDevices(1)

		late := []mailbox.Event{mailbox.UserChanged(&w.user, true)}
		w.must(w.o.Store.UpdateUser(w.Context(), "lovelace", mailbox.UserChange{Name: new("king")}))
		w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, late))
		w.hasDevices(1)
		w.must(w.o.Store.RemoveUser(w.Context(), "king"))
		w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, late))
		w.hasDevices(0)
	})
}

func TestBadDevices(t *testing.T) {
	inWorld(t, func(w *world) {
		inbox := []string{"INBOX"}
		for want, d := range map[string]Device{
			"no server of this kind":  {Kind: Apple, Token: deviceToken, Folders: inbox},
			"server must be https://": {Kind: Ntfy, Server: ntfyURL + "/../other", Topic: "t", Folders: inbox},
			"needs a topic":           {Kind: Ntfy, Topic: "a/b", Folders: inbox},
			"needs the token":         {Kind: Gotify, Folders: inbox},
			"no spaces":               {Kind: Gotify, Token: "a\r\nHost: x", Folders: inbox},
			"can show":                {Kind: Ntfy, Topic: "t", Shows: "all", Folders: inbox},
			"one folder":              {Kind: Ntfy, Topic: "t"},
			"no folder Work":          {Kind: Ntfy, Topic: "t", Folders: []string{"Work"}},
			"junk":                    {Kind: Ntfy, Topic: "t", Folders: []string{"Junk"}},
			"100 folders":             {Kind: Ntfy, Topic: "t", Folders: slices.Repeat(inbox, 101)},
		} {
			if _, err := w.Add(w.Context(), w.user, d); err == nil || !strings.Contains(err.Error(), want) {
				w.Errorf("%v, want %s", err, want)
			}
		}
		for _, a := range []wire.ApplePush{{AccountID: accountID + `"`, Token: deviceToken}, {AccountID: accountID, Token: "../" + deviceToken[3:]}} {
			a.Subtopic = "com.apple.mobilemail"
			if _, err := w.Register(w.Context(), "ada", 2, a); mailbox.KindOf(err) != mailbox.Cannot {
				w.Errorf("%v: %v", a, err)
			}
		}
		w.hasDevices(0)
		if w.Seal(&mailbox.User{Created: time.Now(), Agent: &w.user}, auth.Credentials{}) != 0 {
			w.Error("an administrator can register a device for another user")
		}
		w.register(deviceToken)
		if first, other, again := w.ntfy("0", ""), w.ntfy("1", ""), w.ntfy("0", "count"); again.ID != first.ID || again.ID == other.ID {
			w.Errorf("%s was added again as %s", first.ID, again.ID)
		}
		for i := range maxDevices { // the last one replaces the Apple device
			w.ntfy(fmt.Sprint(i), "")
		}
		if _, err := w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "t", Folders: inbox}); mailbox.KindOf(err) != mailbox.Limit {
			w.Error(err)
		}
		w.hasDevices(maxDevices)
	})
}

func TestWithdrawnServer(t *testing.T) {
	inWorld(t, func(w *world) {
		d, o := w.ntfy("t", ""), w.o
		w.Close()
		o.Servers = nil
		w.Service = w.node(o)
		w.arrive("one")
		if err := w.Test(w.Context(), w.user, d.ID); err == nil {
			w.Error("the test was sent")
		}
		w.after(time.Minute, "t")
	})
}

// TestNewCertificate: requests have the certificate that is in the file now. A damaged file changes
// nothing.
func TestNewCertificate(t *testing.T) {
	p, file := phone.Start(t), filepath.Join(t.TempDir(), "apple.pem")
	s := New(Options{AppleCertificate: file, AppleURL: p.URL + "/apple", CAFile: p.CAFile})
	defer s.Close()
	for serial, topic := range []string{phone.Topic, phone.Topic, ""} {
		phone.WriteCertificate(t, file, topic, int64(serial+1), time.Now().Add(time.Hour))
		if err := s.loadCertificate(); (err != nil) != (topic == "") {
			t.Fatal(err)
		}
		if err := s.send(t.Context(), &Device{Kind: Apple, Token: deviceToken, AppleAccount: accountID}, "", "", ""); err != nil {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(p.Notices(deviceToken)); got != fmt.Sprintf("[{1 %[1]s} {2 %[1]s} {2 %[1]s}]", accountID) {
		t.Error(got)
	}
}

// TestJunkAndOtherChanges: a folder that has become the junk folder, and changes without new mail,
// concern only Apple Mail.
func TestJunkAndOtherChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.register(deviceToken)
		inbox, err := w.o.Store.Lookup(w.Context(), w.user.Account, "INBOX")
		w.must(err)
		handle := func(e mailbox.Event) {
			w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, []mailbox.Event{e}))
			time.Sleep(time.Minute)
		}
		arrival := func(folder string, use ...imap.MailboxAttr) mailbox.Event {
			return webhook.MessageEvent(webhook.Event{Mailbox: folder, SpecialUse: use}, "", webhook.Message{UID: 1, Arrived: true}, mailbox.Flags{}).Report(w.user.Account, inbox.ID)
		}
		handle(arrival("Work"))
		w.after(0, deviceToken)
		handle(arrival("INBOX", junk))
		handle(mailbox.ChangeEvent(&mailbox.Change{Account: w.user.Account, Mailbox: inbox.ID}))
		w.after(0, deviceToken, "1", "1")
		w.after(0, "t")
		handle(arrival("INBOX"))
		w.after(0, "t", "New mail")
	})
}

// TestForeignPassword: a device whose password another server verifies ends when this password is
// refused, and no other device does.
func TestForeignPassword(t *testing.T) {
	inWorld(t, func(w *world) {
		for i, password := range []string{"old", "other"} {
			seal := w.Seal(&mailbox.User{Name: "ada", Created: time.Now()}, auth.Credentials{Password: password})
			_, err := w.Register(w.Context(), "ada", seal, wire.ApplePush{AccountID: accountID, Token: strings.Repeat(fmt.Sprint(i+1), 64), Subtopic: "com.apple.mobilemail"})
			w.must(err)
		}
		w.Refused(w.Context(), auth.Credentials{User: "ada", Password: "a guess"})
		w.hasDevices(2)
		w.Refused(w.Context(), auth.Credentials{User: "ada", Password: "old"})
		w.hasDevices(1)
	})
}

// TestEarlyTimer: a timer sends no notice that is not due, or that another node has claimed.
func TestEarlyTimer(t *testing.T) {
	inWorld(t, func(w *world) {
		key := noticeKey{w.user.Account, w.ntfy("t", "").ID}
		w.phones.Answer("t", phone.Hang)
		w.arrive("one")
		for asked := range 2 {
			if w.must(w.attempt(key)); w.phones.Asked("t") != asked {
				w.Fatalf("%d requests, want %d", w.phones.Asked("t"), asked)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestCertificateWithByteOrderMark(t *testing.T) {
	file := filepath.Join(t.TempDir(), "apple.pem")
	phone.WriteCertificate(t, file, phone.Topic, 1, time.Now().Add(time.Hour))
	text, err := os.ReadFile(file)
	if err = errors.Join(err, os.WriteFile(file, append([]byte("\ufeff"), text...), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadCertificate(file); err != nil {
		t.Error(err)
	}
}

// TestLateResult: a node whose claim has ended removes no mail from the next notice.
func TestLateResult(t *testing.T) {
	inWorld(t, func(w *world) {
		key := noticeKey{w.user.Account, w.ntfy("t", "").ID}
		answer := make(chan struct{})
		w.phones.Answer("t", func(http.ResponseWriter, *http.Request) { <-answer })
		w.arrive("one")
		w.after(firstQuiet, "t")
		w.phones.Answer("t", nil)
		w.must(w.changeNotice(w.Context(), key, func(n *notice) { n.Held = time.Time{} }))
		w.after(0, "t", "New mail")
		w.arrive("two")
		close(answer)
		w.after(time.Minute, "t", "New mail", "New mail")
	})
}

// TestDevicesFollowFolders: a device follows a renamed folder, but stays with INBOX.
func TestDevicesFollowFolders(t *testing.T) {
	inWorld(t, func(w *world) {
		_, err := w.o.Store.Create(w.Context(), w.user.Account, "Work", nil)
		w.must(err)
		_, err = w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "t", Folders: []string{"INBOX", "Work"}})
		w.must(err)
		for _, name := range []string{"INBOX", "Work"} {
			e := mailbox.Event{Kind: mailbox.EventRenamed, Account: w.user.Account, OldName: name, Name: "Old " + name}
			w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, []mailbox.Event{e}))
		}
		list, err := w.List(w.Context(), w.user)
		if err != nil || len(list) != 1 || !slices.Equal(list[0].Folders, []string{"INBOX", "Old Work"}) {
			w.Errorf("%+v, %v", list, err)
		}
	})
}

type unreachable struct{}

func (unreachable) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("no route")
}

// TestErrorsShowNoSecret: neither a server's answer nor a URL brings a token into an error.
func TestErrorsShowNoSecret(t *testing.T) {
	inWorld(t, func(w *world) {
		w.phones.Answer("secret", phone.Refuse(403, "no access to secret"))
		if err := w.Test(w.Context(), w.user, w.ntfy("secret", "").ID); err == nil || strings.Contains(err.Error(), "secret") {
			w.Errorf("ntfy: %v", err)
		}
		w.Certificate().client.Transport = unreachable{}
		if err := w.send(w.Context(), &Device{Kind: Apple, Token: deviceToken}, "", "", ""); err == nil || strings.Contains(err.Error(), deviceToken) {
			w.Errorf("Apple: %v", err)
		}
	})
}

// TestOnlyAppleEndsDevices: other devices do not register again, so no answer removes them.
func TestOnlyAppleEndsDevices(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		w.phones.Answer("t", phone.Refuse(410, ""))
		w.arrive("one")
		w.after(time.Minute, "t")
		w.hasDevices(1)
	})
}

// TestNameOfAnotherUser: a notice waits while its device has a name that is now another user's.
func TestNameOfAnotherUser(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		c := mailbox.UserChange{Name: new("lovelace")}
		w.must(w.o.Store.UpdateUser(w.Context(), "ada", c))
		_, err := w.o.Store.AddUser(w.Context(), mailbox.User{Name: "ada"}, nil)
		w.must(err)
		w.arrive("one")
		w.after(time.Minute, "t")
		c.Apply(&w.user)
		w.must(w.Handle(w.Context(), webhook.NewNames(w.o.Store), w.user.Account, c.Events("ada", &w.user)))
		w.after(time.Minute, "t", "New mail")
	})
}

// TestDeviceEndsWithAppPassword: the user's other app passwords keep no device alive.
func TestDeviceEndsWithAppPassword(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, name := range []string{"lost", "kept"} {
			w.change(mailbox.UserChange{AddAppPassword: &mailbox.AppPassword{Name: name, Hash: name}})
			d := Device{Kind: Ntfy, Topic: name, Folders: []string{"INBOX"}}
			d.EndWith(name)
			_, err := w.Add(w.Context(), w.user, d)
			w.must(err)
		}
		w.change(mailbox.UserChange{RemoveAppPassword: new("lost")})
		w.arrive("one")
		w.after(time.Minute, "kept", "New mail")
		w.after(0, "lost")
	})
}
