package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// A fakeBackend knows some users. All of them have the password "secret".
type fakeBackend struct {
	users map[string]string // the user's own name, by login name
	err   error             // if set, the answer to all questions
	wait  time.Duration     // time until the answer
	asked atomic.Int64
}

func (f *fakeBackend) Lookup(ctx context.Context, user string) (string, error) {
	f.asked.Add(1)
	select {
	case <-time.After(f.wait):
	case <-ctx.Done():
		return "", ctx.Err()
	}
	if f.err != nil {
		return "", f.err
	}
	name, ok := f.users[user]
	if !ok {
		return "", ErrUnknown
	}
	return name, nil
}

func (f *fakeBackend) Verify(ctx context.Context, l Login) (string, error) {
	name, err := f.Lookup(ctx, l.User)
	if err == nil && l.Password != "secret" {
		err = auth.ErrCredentials
	}
	return name, err
}

func (*fakeBackend) Close() error { return nil }

// fakeAccounts is a store.
type fakeAccounts struct {
	mu    sync.Mutex
	users map[string]mailbox.User
	err   error
}

func (f *fakeAccounts) User(_ context.Context, name string) (mailbox.User, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	u, ok := f.users[name]
	if !ok {
		return u, &mailbox.Error{Kind: mailbox.NonExistent}
	}
	return u, nil
}

func (f *fakeAccounts) Add(_ context.Context, n auth.NewUser) (mailbox.User, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return mailbox.User{}, f.err
	}
	if _, ok := f.users[n.Name]; ok {
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.AlreadyExists}
	}
	f.users[n.Name] = mailbox.User{Name: n.Name, Account: mailbox.NewAccountID()}
	return f.users[n.Name], nil
}

func (f *fakeAccounts) names() []string {
	var list []string
	for name := range f.users {
		list = append(list, name)
	}
	slices.Sort(list)
	return list
}

// newTestSet returns a Set of two sources, a and b, and the store, which has the user local.
func newTestSet(t *testing.T, log *bytes.Buffer) (s *Set, a, b *fakeBackend, store *fakeAccounts) {
	a, b = &fakeBackend{users: map[string]string{}}, &fakeBackend{users: map[string]string{}}
	store = &fakeAccounts{users: map[string]mailbox.User{"local@example.org": {Name: "local@example.org", Password: "hash"}}}
	source := func(name string, backend Backend) *Source {
		return NewSource(SourceOptions{Name: name, Backend: backend, Timeout: 5 * time.Second, Connections: 2, Remember: time.Minute, Size: 100,
			Serves: func(user string) bool { return !strings.Contains(user, "not-"+name) }})
	}
	return NewSet(Options{Sources: []*Source{source("a", a), source("b", b)}, Accounts: store, Names: testNames(t), Log: zerolog.New(zerolog.SyncWriter(log))}), a, b, store
}

// TestOrder: the first source that knows a user decides. A source that does not work leaves the
// decision open.
func TestOrder(t *testing.T) {
	down := errors.New("connection refused")
	for _, c := range []struct {
		user         string
		errA         error
		password     string
		want         error        // exact error, or
		kind         mailbox.Kind // kind of the error
		askedB, made bool
	}{
		{user: "ann", password: "secret", made: true},
		{user: "ann", password: "wrong", want: auth.ErrCredentials},
		{user: "ben", password: "secret", askedB: true, made: true},
		{user: "ben", password: "wrong", askedB: true, want: auth.ErrCredentials},
		{user: "eve", password: "secret", askedB: true, kind: mailbox.NonExistent},
		{user: "ben", errA: down, password: "secret", kind: mailbox.Unavailable},
		{user: "not-a-ben", errA: down, password: "secret", askedB: true, made: true},
		{user: "ben", errA: ErrRefused, password: "secret", askedB: true, made: true},
		{user: "eve", errA: ErrRefused, password: "secret", askedB: true, kind: mailbox.NonExistent},
		{user: "ann", errA: auth.ErrDisabled, password: "secret", want: auth.ErrDisabled},
	} {
		var log bytes.Buffer
		s, a, b, store := newTestSet(t, &log)
		a.users["ann@example.org"], a.err = "", c.errA
		b.users["ben@example.org"], b.users["not-a-ben@example.org"] = "", ""
		name := c.user + "@example.org"
		u, err := s.Verify(t.Context(), netip.Addr{}, name, c.password)
		if c.want != nil && !errors.Is(err, c.want) || mailbox.KindOf(err) != c.kind || err == nil && u.Name != name {
			t.Errorf("%+v: %v, %v", c, u, err)
		}
		if asked := b.asked.Load() > 0; asked != c.askedB {
			t.Errorf("%+v: the second source was asked: %v", c, asked)
		}
		if made := len(store.users) > 1; made != c.made {
			t.Errorf("%+v: accounts %q", c, store.names())
		}
		if strings.Contains(log.String(), c.password) || strings.Contains(log.String(), "login source failed") != errors.Is(c.errA, down) && c.user != "not-a-ben" {
			t.Errorf("%+v: %s", c, log.String())
		}
	}
}

// TestOwnName: a source may give a user another name than the login name. This name must not lead
// into the account of somebody else.
func TestOwnName(t *testing.T) {
	for given, want := range map[string]error{
		"Ann@EXAMPLE.org":   nil,
		"ann":               nil,
		"local@example.org": auth.ErrCredentials, // has a password in the store
		"info@example.org":  auth.ErrCredentials, // an alias of ben, who has no password in the store
		"not-a-ann":         errors.ErrUnsupported,
		"an n":              errors.ErrUnsupported,
	} {
		var log bytes.Buffer
		s, a, _, store := newTestSet(t, &log)
		a.users["a.smith@example.org"] = given
		store.users["info@example.org"] = mailbox.User{Name: "ben@example.org", Aliases: []string{"info@example.org"}}
		u, err := s.Verify(t.Context(), netip.Addr{}, "a.smith@example.org", "secret")
		switch want {
		case nil:
			if err != nil || u.Name != "ann@example.org" {
				t.Errorf("%s: %v, %v", given, u, err)
			}
		case auth.ErrCredentials:
			if !errors.Is(err, want) {
				t.Errorf("%s: %v", given, err)
			}
		default:
			if mailbox.KindOf(err) != mailbox.Unavailable {
				t.Errorf("%s: %v", given, err)
			}
		}
		if err != nil && len(store.users) > 2 {
			t.Errorf("%s: accounts %q", given, store.names())
		}
		if faulty := strings.Contains(log.String(), "has a faulty entry"); faulty != (want == errors.ErrUnsupported) || strings.Contains(log.String(), "login source failed") {
			t.Errorf("%s: %s", given, log.String())
		}
	}
}

// TestRecipients: mail for a user of a source creates the account. Mail for users of the store does
// not depend on the sources.
func TestRecipients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s, a, b, store := newTestSet(t, &log)
		a.users["ann@example.org"] = ""
		find := func(name string, kind mailbox.Kind) {
			t.Helper()
			if u, err := s.Recipient(t.Context(), name); mailbox.KindOf(err) != kind || err == nil && u.Name != name {
				t.Errorf("%s: %v, %v", name, u, err)
			}
		}
		find("ann@example.org", 0)
		find("eve@example.org", mailbox.NonExistent)
		if got := store.names(); !slices.Equal(got, []string{"ann@example.org", "local@example.org"}) {
			t.Errorf("the store has the accounts %q, want only ann and local", got)
		}

		b.users["eve@example.org"] = ""
		find("eve@example.org", mailbox.NonExistent) // remembered
		time.Sleep(time.Minute)
		find("eve@example.org", 0)

		a.err = errors.New("connection refused")
		asked := a.asked.Load()
		find("local@example.org", 0)
		find("local+lists@example.org", mailbox.NonExistent) // so that delivery looks for local
		find("*@example.org", mailbox.NonExistent)
		if a.asked.Load() != asked {
			t.Error("a source was asked about a user of the store")
		}
		find("zoe@example.org", mailbox.Unavailable)
		a.err = auth.ErrDisabled
		find("zoe@example.org", mailbox.NoPerm)
	})
}

// TestMailDoesNotReviveRemovedUser: the node still remembers the source's answer from the last delivery.
func TestMailDoesNotReviveRemovedUser(t *testing.T) {
	s, a, _, store := newTestSet(t, new(bytes.Buffer))
	a.users["ann@example.org"] = ""
	if _, err := s.Recipient(t.Context(), "ann@example.org"); err != nil {
		t.Fatal(err)
	}
	delete(a.users, "ann@example.org")
	delete(store.users, "ann@example.org")
	if _, err := s.Recipient(t.Context(), "ann@example.org"); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("got %v, and the accounts %q", err, store.names())
	}
}

// TestRestrictions: a user who may not log in gets mail, and one whom a source has disabled does not.
// If the source does not answer, mail for existing accounts is delivered.
func TestRestrictions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s, a, _, store := newTestSet(t, &log)
		file := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(file, []byte("name;password;disabled\noff;secret;yes\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		off := NewPasswdFile(PasswdFileOptions{Path: file, Scan: scanUsers, Names: testNames(t), Log: zerolog.Nop()})
		other := file + "2"
		if err := os.WriteFile(other, []byte("mute:{PLAIN}secret::::::nologin\nlan:{PLAIN}secret::::::allow_nets=10.0.0.0/8,local\nopen:{PLAIN}secret::::::allow_nets=192.0.2.0/24\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		limited := NewPasswdFile(PasswdFileOptions{Path: other, Scan: scanUsers, Names: testNames(t), Log: zerolog.Nop()})
		for i, b := range []Backend{off, limited} {
			s.o.Sources = append(s.o.Sources, NewSource(SourceOptions{Name: fmt.Sprint(i), Backend: b, Timeout: time.Second, Connections: 2,
				Serves: func(string) bool { return true }}))
		}
		near, far := netip.MustParseAddr("::ffff:10.1.2.3"), netip.MustParseAddr("192.0.2.1")
		for range 2 { // without an account, and with one
			for _, c := range []struct {
				user   string
				remote netip.Addr
				login  error
				mail   mailbox.Kind
			}{
				{"off", far, auth.ErrDisabled, mailbox.NoPerm},
				{"mute", far, auth.ErrDisabled, 0},
				{"lan", far, auth.ErrAddress, 0},
				{"lan", near, nil, 0},
				{"lan", netip.Addr{}, nil, 0}, // local
				{"open", far, nil, 0},
				{"open", near, auth.ErrAddress, 0},
			} {
				name := c.user + "@example.org"
				_, err := s.Verify(t.Context(), c.remote, name, "secret")
				wantAnswer(t, fmt.Sprint(c.user, " from ", c.remote), "", err, "", c.login)
				if _, err := s.Recipient(t.Context(), name); mailbox.KindOf(err) != c.mail {
					t.Errorf("mail for %s: %v", name, err)
				}
			}
			store.users["off@example.org"] = mailbox.User{Name: "off@example.org"}
		}
		// Users who log in by other means have the same restrictions.
		if u, err := s.User(t.Context(), "mute@example.org"); err != nil || !u.Disabled {
			t.Errorf("mute: %+v, %v", u, err)
		}
		if u, err := s.User(t.Context(), "lan@example.org"); err != nil || u.Disabled || len(u.From) != 2 {
			t.Errorf("lan: %+v, %v", u, err)
		}

		a.err = errors.New("connection refused")
		store.users["zoe@example.org"] = mailbox.User{Name: "zoe@example.org"}
		asked := a.asked.Load()
		for range 3 {
			if _, err := s.Recipient(t.Context(), "zoe@example.org"); err != nil {
				t.Errorf("mail while a source is down: %v", err)
			}
		}
		time.Sleep(deliveryBackoff)
		if s.Recipient(t.Context(), "zoe@example.org"); a.asked.Load() != asked+2 {
			t.Error("deliveries ask the source too often while it is down, or never again")
		}
	})
}

// TestOtherLogins: a user who logs in without the password of the source, for example with a token,
// must still exist there, as far as the sources can tell.
func TestOtherLogins(t *testing.T) {
	for _, c := range []struct {
		user     string
		errA     error
		kind     mailbox.Kind
		disabled bool
		refused  bool
	}{
		{user: "ann"},
		{user: "new"},
		{user: "thief", refused: true}, // the source gives this user the name of local
		{user: "local", errA: errors.New("connection refused")},
		{user: "left", kind: mailbox.NonExistent},
		{user: "left", errA: ErrNoLookup},
		{user: "left", errA: errors.New("connection refused"), kind: mailbox.Unavailable},
		{user: "left", errA: auth.ErrDisabled, disabled: true},
		{user: "not-a-not-b", errA: errors.New("connection refused")},
		{user: "nobody", kind: mailbox.NonExistent},
	} {
		var log bytes.Buffer
		s, a, _, store := newTestSet(t, &log)
		a.err = c.errA
		a.users["ann@example.org"], a.users["new@example.org"], a.users["thief@example.org"] = "", "", "local"
		for _, name := range []string{"ann@example.org", "left@example.org", "not-a-not-b@example.org"} {
			store.users[name] = mailbox.User{Name: name}
		}
		u, err := s.User(t.Context(), c.user+"@example.org")
		if mailbox.KindOf(err) != c.kind || (err == nil) != (c.kind == 0 && !c.refused) || errors.Is(err, auth.ErrCredentials) != c.refused || u.Disabled != c.disabled {
			t.Errorf("%+v: %v, %v", c, u, err)
		}
	}
}

// TestStorm: many clients of one user cause one question. A silent source costs no more than its
// timeout, and does not delay the users of other sources.
func TestStorm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s, a, b, _ := newTestSet(t, &log)
		a.users["ann@example.org"], a.wait = "", time.Second
		b.users["not-a-ben@example.org"] = ""
		var clients sync.WaitGroup
		for range 100 {
			clients.Go(func() {
				if _, err := s.Verify(t.Context(), netip.Addr{}, "ann@example.org", "secret"); err != nil {
					t.Error(err)
				}
			})
		}
		clients.Wait()
		if n := a.asked.Load(); n != 1 {
			t.Errorf("the source was asked %d times, want once", n)
		}

		a.wait = time.Hour
		start := time.Now()
		for i := range 10 {
			clients.Go(func() {
				_, err := s.Verify(t.Context(), netip.Addr{}, fmt.Sprintf("ann%d@example.org", i), "secret")
				if mailbox.KindOf(err) != mailbox.Unavailable || time.Since(start) != 5*time.Second {
					t.Errorf("after %v: %v", time.Since(start), err)
				}
			})
		}
		clients.Go(func() {
			if _, err := s.Verify(t.Context(), netip.Addr{}, "not-a-ben@example.org", "secret"); err != nil || time.Since(start) > 0 {
				t.Errorf("the user of the other source: got %v after %v, want a login without delay", err, time.Since(start))
			}
		})
		clients.Wait()
		stats := s.Stats()
		want := []auth.SourceStats{{Name: "a", OK: 1, Errors: 10, Spent: 51 * time.Second}, {Name: "b", OK: 1}}
		if !slices.Equal(stats, want) {
			t.Errorf("%+v, want %+v", stats, want)
		}
	})
}

// TestAccountFails: if the password is right, but the account cannot be created, the user gets a
// temporary error, not the error for a wrong password.
func TestAccountFails(t *testing.T) {
	var log bytes.Buffer
	s, a, _, store := newTestSet(t, &log)
	a.users["ann@example.org"] = ""
	store.err = &mailbox.Error{Kind: mailbox.Cannot, Text: "looks like another name"}
	if _, err := s.Verify(t.Context(), netip.Addr{}, "ann@example.org", "secret"); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Error(err)
	}
	if !strings.Contains(log.String(), "looks like another name") {
		t.Error(log.String())
	}
}

// TestLookupsAreBounded: strangers cannot fill the memory with names.
func TestLookupsAreBounded(t *testing.T) {
	l := &NewSource(SourceOptions{Remember: time.Minute, Size: 100}).lookups
	for i := range 1000 {
		l.Put(lookupKey{user: fmt.Sprint(i)}, lookup{err: ErrUnknown})
	}
	kept := 0
	for i := range 1000 {
		if _, ok := l.Get(lookupKey{user: fmt.Sprint(i)}); ok {
			kept++
		}
	}
	if _, ok := l.Get(lookupKey{user: "999"}); kept > 100 || !ok {
		t.Errorf("%d names, the last one: %v", kept, ok)
	}
}
