package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"iter"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/google/go-cmp/cmp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// accounts turns the users of a store into an auth.UserStore.
type accounts struct{ mailstore.Accounts }

func (a accounts) AddUser(ctx context.Context, u mailbox.User) (mailbox.User, error) {
	return a.Accounts.AddUser(ctx, u, nil)
}

// The type delivered is a Deliverer that records the last message. If its field err is set, it
// returns that error instead.
type delivered struct {
	to, from, text string
	err            error
}

func (d *delivered) Deliver(_ context.Context, to, from string, r io.Reader) error {
	if d.err != nil {
		return d.err
	}
	b, err := io.ReadAll(r)
	d.to, d.from, d.text = to, from, string(b)
	return err
}

func (d *delivered) Simulate(_ context.Context, to, from string, r io.Reader) (filters.Report, error) {
	text, err := io.ReadAll(r)
	return filters.Report{Actions: []filters.Action{{Kind: "store", Target: to, Note: from + " " + string(text)}}}, err
}

// newService returns a Service with an empty store.
func newService(t *testing.T) *Service {
	t.Helper()
	store, err := emptystore.Open(t, sqlite.Options{RemovedRetention: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	names, err := auth.NewNormalizer(auth.NameOptions{})
	if err != nil {
		t.Fatal(err)
	}
	hasher, err := auth.NewHasher(auth.HashOptions{Memory: 8, Time: 1})
	if err != nil {
		t.Fatal(err)
	}
	return &Service{Store: store, Names: names, Accounts: auth.NewService(accounts{store}, names, hasher), Delivery: new(delivered)}
}

// dial serves h on a socket and returns a connected Client.
func dial(t *testing.T, h http.Handler) *Client {
	t.Helper()
	dir, err := os.MkdirTemp("", "admin") // the paths of sockets must be short
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "s")
	ln, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(ln) }()
	t.Cleanup(func() {
		srv.Close()
		if err := <-done; err != http.ErrServerClosed {
			t.Error(err)
		}
		os.RemoveAll(dir)
	})
	c, err := Dial(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// TestControl runs the same tests on a Service and on its Client.
func TestControl(t *testing.T) {
	for _, remote := range []bool{false, true} {
		t.Run(map[bool]string{false: "service", true: "client"}[remote], func(t *testing.T) {
			s := newService(t)
			c := s
			if remote {
				c = dial(t, NewHandler(s)).Service
			}
			testUsers(t, c)
			testQuota(t, c)
			testDelivery(t, c, s.Delivery.(*delivered))
			testMail(t, c)
		})
	}
}

func wantKind(t *testing.T, err error, want mailbox.Kind) {
	t.Helper()
	if err == nil || mailbox.KindOf(err) != want {
		t.Errorf("error %v, want kind %v", err, want)
	}
}

func testUsers(t *testing.T, c *Service) {
	ctx := t.Context()
	u, err := c.Do(ctx, NewUser{Name: "Alice@Example.org", Password: "x", Aliases: []string{"a/b%2F?#"}, Admin: true})
	if err != nil || u.Name != "alice@example.org" || !u.Admin || !u.HasPassword || time.Since(u.Created) > time.Hour {
		t.Fatalf("%+v %v", u, err)
	}
	_, err = c.Do(ctx, NewUser{Name: "alice@example.org"})
	wantKind(t, err, mailbox.AlreadyExists)
	_, err = c.Do(ctx, NewUser{Name: ""})
	wantKind(t, err, mailbox.Cannot)
	if _, err := c.Do(ctx, GetQuota{"a/b%2F?#"}); err != nil {
		t.Error(err)
	}
	wantKind(t, change(ctx, c, SetDisabled{"a/b%2F?#", true}), mailbox.Cannot)
	for _, err := range []error{change(ctx, c, SetPassword{User: u.Name, Password: "y"}), change(ctx, c, SetDisabled{u.Name, true}), change(ctx, c, SetAliases{u.Name, []string{"b"}})} {
		if err != nil {
			t.Error(err)
		}
	}
	users, err := c.Do(ctx, ListUsers{})
	if err != nil || len(users) != 1 || !users[0].Disabled || !slices.Equal(users[0].Aliases, []string{"b"}) {
		t.Errorf("%+v %v", users, err)
	}
	if err := change(ctx, c, SetDisabled{u.Name, false}); err != nil {
		t.Error(err)
	}
	wantKind(t, change(ctx, c, SetPassword{User: "nobody", Password: "y"}), mailbox.NonExistent)
	wantKind(t, change(ctx, c, RemoveUser{User: "b"}), mailbox.NonExistent)
	if _, err := c.Do(ctx, NewUser{Name: "gone"}); err != nil {
		t.Error(err)
	}
	if err := change(ctx, c, RemoveUser{User: "gone"}); err != nil {
		t.Error(err)
	}
}

func testQuota(t *testing.T, c *Service) {
	ctx := t.Context()
	if err := change(ctx, c, SetQuota{User: "alice@example.org", Limits: &mailbox.QuotaLimits{Storage: 1000, Messages: -1}}); err != nil {
		t.Error(err)
	}
	q, err := c.Do(ctx, GetQuota{"b"})
	if err != nil || q.Limits != (mailbox.QuotaLimits{Storage: 1000, Messages: -1}) || !q.Own {
		t.Errorf("%+v %v", q, err)
	}
	if err := change(ctx, c, SetQuota{User: "alice@example.org", Limits: nil}); err != nil {
		t.Error(err)
	}
	if q, err = c.Do(ctx, GetQuota{"b"}); err != nil || q.Own {
		t.Errorf("%+v %v", q, err)
	}
	var reports []Recounted
	if err := c.Each(ctx, Recount{Repair: true}, func(r Recounted) { reports = append(reports, r) }); err != nil || len(reports) != 2 {
		t.Fatalf("%+v %v", reports, err)
	}
	if r := reports[0]; r.User != "alice@example.org" || r.Was != r.Is || r.Err != nil {
		t.Errorf("%+v", r)
	}
	if sum := reports[1].Summary; sum == nil || *sum != (quota.Summary{Accounts: 1}) {
		t.Errorf("summary %+v", sum)
	}
	err = c.Each(ctx, Recount{Users: []string{"nobody"}}, func(Recounted) {})
	wantKind(t, err, mailbox.NonExistent)
	err = c.Each(ctx, CheckStore{}, func(f mailstore.Finding) { t.Errorf("%+v", f) })
	if err != nil {
		t.Error(err)
	}
	_, err = c.Do(ctx, BackUp{Folder: "relative", Keep: 1})
	wantKind(t, err, mailbox.Cannot)
	wantKind(t, c.Each(ctx, MoveAccount{"alice@example.org", "x"}, nil), mailbox.Cannot) // a store without shards
	_, err = c.Do(ctx, ShardOf{"b"})
	wantKind(t, err, mailbox.Cannot)
	if _, err := c.Do(ctx, BackUp{Folder: filepath.Join(t.TempDir(), "copy"), Keep: 1}); err != nil {
		t.Error(err)
	}
}

func testDelivery(t *testing.T, c *Service, d *delivered) {
	if err := c.Deliver(t.Context(), "a+b@c", "d&e=f", strings.NewReader("Subject: x\n\ny\n")); err != nil {
		t.Error(err)
	}
	if *d != (delivered{to: "a+b@c", from: "d&e=f", text: "Subject: x\n\ny\n"}) {
		t.Errorf("%+v", *d)
	}
	d.err = &mailbox.Error{Kind: mailbox.OverQuota, Op: "append", Text: "no room"}
	// The message exceeds the buffers of the connection, so the server answers before it has read
	// the whole message. The Client must still return the server's error.
	err := c.Deliver(t.Context(), "a", "", strings.NewReader(strings.Repeat("x", 4<<20)))
	wantKind(t, err, mailbox.OverQuota)
	if err != nil && !strings.Contains(err.Error(), "no room") {
		t.Error(err)
	}
	d.err = nil
}

// messages returns an iterator over messages with these texts.
func messages(texts ...string) iter.Seq2[transfer.Message, error] {
	return func(yield func(transfer.Message, error) bool) {
		for i, text := range texts {
			m := transfer.Message{Flags: mailbox.NewFlags(imap.FlagSeen, "Work"), Received: day, UID: imap.UID(10 * (i + 1)), Body: strings.NewReader(text)}
			if !yield(m, nil) {
				return
			}
		}
	}
}

var day = time.Date(2020, 1, 2, 3, 4, 5, 0, time.FixedZone("", 3600))

func testMail(t *testing.T, c *Service) {
	ctx := t.Context()
	_, err := c.Mail(ctx, "nobody")
	wantKind(t, err, mailbox.NonExistent)
	m, err := c.Mail(ctx, "alice@example.org")
	if err != nil {
		t.Fatal(err)
	}
	box, err := m.Create(ctx, "Entwürfe/ü")
	if err != nil {
		t.Fatal(err)
	}
	_, err = m.Create(ctx, "Entwürfe/ü")
	wantKind(t, err, mailbox.AlreadyExists)
	if err := m.Subscribe(ctx, "Entwürfe/ü"); err != nil {
		t.Error(err)
	}
	if err := m.AdoptUIDs(ctx, box.ID, 1234, 1); err != nil {
		t.Error(err)
	}
	texts := []string{"Subject: 1\r\n\r\n\x00\r\n--\r\n", "Subject: 2\r\n\r\n" + strings.Repeat("long line ", 100_000), "\r\n"}
	uids, err := m.Append(ctx, box.ID, messages(texts...))
	if err != nil || !slices.Equal(uids, []imap.UID{10, 20, 30}) {
		t.Errorf("%v %v", uids, err)
	}
	wantKind(t, m.AdoptUIDs(ctx, box.ID, 99, 1), mailbox.Cannot)
	_, err = m.Append(ctx, box.ID, messages("UID 10 again"))
	wantKind(t, err, mailbox.Cannot)
	_, err = m.Append(ctx, mailbox.NewID(), messages("x"))
	wantKind(t, err, mailbox.NonExistent)

	list, err := m.List(ctx)
	i := slices.IndexFunc(list, func(b mailstore.Info) bool { return b.Name == "Entwürfe/ü" })
	if err != nil || i < 0 || list[i].ID != box.ID || list[i].UIDValidity != 1234 || !list[i].Subscribed || list[i].Counts.Messages != 3 {
		t.Errorf("%+v %v", list, err)
	}
	var rows []transfer.Row
	for row, err := range m.Rows(ctx, box.ID, 15) {
		if err != nil {
			t.Fatal(err)
		}
		rows = append(rows, row)
	}
	flags := mailbox.NewFlags(imap.FlagSeen, "Work")
	sum := func(text string) string {
		all := sha256.Sum256([]byte(text))
		return hex.EncodeToString(all[:16])
	}
	want := []transfer.Row{{UID: 20, Flags: flags, Received: day, Size: int64(len(texts[1])), Sum: sum(texts[1])}, {UID: 30, Flags: flags, Received: day, Size: 2, Sum: sum(texts[2])}}
	if diff := cmp.Diff(want, rows, cmp.Comparer(func(a, b time.Time) bool { return a.Format(time.RFC3339) == b.Format(time.RFC3339) })); diff != "" {
		t.Error(diff)
	}
	for range m.Rows(ctx, box.ID, 1) {
		break // the rest is not requested
	}
	for _, err := range m.Rows(ctx, mailbox.NewID(), 1) {
		wantKind(t, err, mailbox.NonExistent)
	}
	for i, text := range texts {
		r, err := m.Body(ctx, box.ID, uids[i])
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if r.Close(); err != nil || string(b) != text {
			t.Errorf("message %d: %d bytes, want %d, %v", i, len(b), len(text), err)
		}
	}
	_, err = m.Body(ctx, box.ID, 11)
	wantKind(t, err, mailbox.Expunged)

	testBrokenAppend(t, m, box.ID)
}

var errSource = errors.New("the source broke")

// testBrokenAppend checks that an interrupted batch adds no message.
func testBrokenAppend(t *testing.T, m transfer.Store, box mailbox.ID) {
	for name, broken := range map[string]iter.Seq2[transfer.Message, error]{
		"between messages": func(yield func(transfer.Message, error) bool) {
			if yield(transfer.Message{Received: day, Body: strings.NewReader("Subject: whole\r\n\r\n")}, nil) {
				yield(transfer.Message{}, errSource)
			}
		},
		"within a message": func(yield func(transfer.Message, error) bool) {
			r, w := io.Pipe()
			go func() {
				w.Write([]byte("Subject: half"))
				w.CloseWithError(errSource)
			}()
			yield(transfer.Message{Received: day, Body: r}, nil)
		},
	} {
		if _, err := m.Append(t.Context(), box, broken); !errors.Is(err, errSource) {
			t.Errorf("%s: %v", name, err)
		}
		for row := range m.Rows(t.Context(), box, 31) {
			t.Errorf("%s: added %+v", name, row)
		}
	}
}

// TestCutOff checks that the Client returns an error for a truncated answer.
func TestCutOff(t *testing.T) {
	c := dial(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"item":{"What":"x"}}`+"\n")
	}))
	if err := c.Service.Each(t.Context(), CheckStore{}, func(mailstore.Finding) {}); !errors.Is(err, errCutOff) {
		t.Error(err)
	}
	c = dial(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
		io.WriteString(w, "<html>")
	}))
	if _, err := c.Service.Do(t.Context(), ListUsers{}); err == nil || !strings.Contains(err.Error(), "502") {
		t.Error(err)
	}
}

// TestBadRequests: malformed requests, which no Client sends, are refused.
func TestBadRequests(t *testing.T) {
	c := dial(t, NewHandler(newService(t)))
	for _, r := range []struct {
		method, path, body string
		want               mailbox.Kind
	}{
		{"POST", "users", "{", mailbox.Cannot},
		{"POST", "users", `{"name":"` + strings.Repeat("x", maxRequest) + `"}`, mailbox.TooBig},
		{"GET", "accounts/x/mailboxes", "{}", mailbox.Cannot},
		{"POST", "mailboxes/x/messages", "", mailbox.Cannot},
		{"POST", "mailboxes/" + mailbox.NewID().String() + "/messages", "", mailbox.Cannot},
		{"PUT", "mailboxes/0/uids", "{}", mailbox.Cannot},
		{"GET", "mailboxes/" + mailbox.NewID().String() + "/messages/x", "{}", mailbox.Cannot},
	} {
		resp, err := c.server.do(t.Context(), r.method, "/v1/"+r.path, "application/json", strings.NewReader(r.body))
		if err == nil {
			resp.Body.Close()
		}
		if mailbox.KindOf(err) != r.want {
			t.Errorf("%s %s: %v", r.method, r.path, err)
		}
	}
	// The last line of this streamed response has an error, which Rows must return.
	for row, err := range (&mail{s: c.Service}).Rows(t.Context(), mailbox.NewID(), 1) {
		if mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("%+v %v", row, err)
		}
	}
}

func TestListen(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "s")
	for range 2 { // the second time, a stale socket exists
		ln, err := Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("mode %v %v", info.Mode(), err)
		}
		ln.(*net.UnixListener).SetUnlinkOnClose(false)
		if err := ln.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Dial(t.Context(), path); err == nil {
		t.Error("nobody listens, and yet there is a Client")
	}
}

func (a accounts) WriteUsers(ctx context.Context, list []mailbox.UserWrite) error {
	return a.Accounts.WriteUsers(ctx, list, nil)
}
