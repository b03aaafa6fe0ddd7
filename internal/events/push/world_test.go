package push

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/phone"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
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
	store   mailstore.Store
	phones  *phone.Server
	entries *entries
	user    mailbox.User
	outside outside
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, phones: phone.New(), entries: &entries{all: make(map[string]mailstore.Entry)}}
		store := memory.New(memory.Options{}).Open(memory.Node{})
		defer store.Close()
		w.store = store
		var err error
		w.user, err = store.AddUser(t.Context(), mailbox.User{Name: "ada", Password: "hash"}, []mailstore.NewMailbox{{Name: "Junk", SpecialUse: []imap.MailboxAttr{imap.MailboxAttrJunk}}})
		w.must(err)
		o := Options{Servers: []Server{{Ntfy, ntfyURL}, {Gotify, "https://127.0.0.1/gotify/"}}, AppleURL: "https://127.0.0.1/apple",
			AppleCertificate: filepath.Join(t.TempDir(), "apple.pem"), Store: store, Entries: w.entries, User: store.User, Access: w.outside.access}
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

func (w *world) register(token string, more ...string) {
	w.Helper()
	_, err := w.Register(w.Context(), "ada", w.seal(),
		imapwire.ApplePush{AccountID: accountID, Token: token, Subtopic: "com.apple.mobilemail", Mailboxes: append(more, "INBOX")}, imapwire.Spelling{})
	w.must(err)
}

// arrive tells all devices of mails with these subjects, or without any of another change.
func (w *world) arrive(subjects ...string) {
	var mails []newmail.Mail
	for _, s := range subjects {
		mails = append(mails, w.mail("INBOX", s))
	}
	list, err := w.devices(w.Context(), w.user.Account)
	w.must(err)
	for _, d := range list {
		w.must(w.queue(w.Context(), w.user.Account, &d, "INBOX", mails))
	}
}

// mail returns a mail that has arrived in a folder.
func (w *world) mail(folder, subject string) newmail.Mail {
	summary := message.Summary{From: message.Contact{Address: "g@example.org"}, Subject: subject, Preview: subject}
	return newmail.Mail{
		User: w.user.Name, Account: w.user.Account, Mailbox: newmail.Mailbox{Name: folder},
		Message: newmail.Message{UID: 1, Arrived: true, Summary: summary},
	}
}

// report handles a mail that a watch has found.
func (w *world) report(m newmail.Mail) {
	w.Helper()
	w.must(w.Handle(w.Context(), w.reader(), w.user.Account, []mailbox.Event{newmail.Report{Mail: &m}.Encode()}))
}

func (w *world) reader() *newmail.Reader { return webhook.NewNames(w.store).Reader() }

// follow adds a device for some folders.
func (w *world) follow(topic string, folders ...string) Device {
	w.Helper()
	for _, name := range folders {
		_, _ = w.store.Create(w.Context(), w.user.Account, name, nil) // it may exist
	}
	d, err := w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: topic, Folders: folders})
	w.must(err)
	return d
}

// pass waits for a duration of the world's fake time.
func (w *world) pass(d time.Duration) { time.Sleep(d) }

// after lets time pass, and compares the titles of all notices for a topic or token.
func (w *world) after(d time.Duration, to string, titles ...string) []phone.Notice {
	w.Helper()
	synctest.Sleep(d)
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
	w.must(w.store.UpdateUser(w.Context(), named.Account(w.Context(), w.store, was), c))
	c.Apply(&w.user)
	w.must(w.Handle(w.Context(), w.reader(), w.user.Account, c.Events(was, &w.user)))
}

// seal returns the fingerprint of a login of the world's user.
func (w *world) seal() uint64 {
	login := auth.NewLogin(w.user, auth.ByPassword)
	if w.user.OnUpstream() {
		login = auth.NewBackendLogin(w.user.Name, w.user.Account, nil)
	}
	return w.Seal(&login, auth.Credentials{})
}
