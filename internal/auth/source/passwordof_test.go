package source

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// An entryBackend gives the same answer about all users.
type entryBackend struct {
	fakeBackend
	entry Entry
	err   error
}

func (b *entryBackend) Find(context.Context, Login) (Entry, error) { return b.entry, b.err }

// TestPasswordOf: the sources are a and b.
func TestPasswordOf(t *testing.T) {
	holds := &entryBackend{entry: Entry{hasPassword: true, password: "digest"}}
	routes := &entryBackend{entry: Entry{Restrictions: auth.Restrictions{AnyPassword: true}}}
	unknown := &entryBackend{err: ErrUnknown}
	noLookup := &entryBackend{err: ErrNoLookup}
	down := &entryBackend{err: errors.New("down")}
	for i, c := range []struct {
		a, b  Backend
		want  auth.SourcePassword
		fails bool
	}{
		{holds, down, auth.SourcePassword{Source: "a", Confirmed: true, Digest: "digest"}, false},
		{routes, holds, auth.SourcePassword{Source: "b", Confirmed: true, Digest: "digest"}, false},
		{noLookup, holds, auth.SourcePassword{Source: "b", Confirmed: true, Digest: "digest"}, false},
		{unknown, noLookup, auth.SourcePassword{Source: "b"}, false},
		{routes, unknown, auth.SourcePassword{}, false},
		{down, holds, auth.SourcePassword{Source: "a"}, true},
	} {
		s, _ := setOf(t, c.a, c.b)
		got, err := s.PasswordOf(t.Context(), "ada@example.org", true)
		if got != c.want || (mailbox.KindOf(err) == mailbox.Unavailable) != c.fails {
			t.Errorf("case %d: %+v, %v", i, got, err)
		}
	}
}

// TestLockedAccountAmongNames: a locked user gets no second account under another name.
func TestLockedAccountAmongNames(t *testing.T) {
	s, store := setOf(t, &entryBackend{entry: Entry{Names: []string{"a.lee@example.org", "ada@example.org"}}})
	store.users["ada@example.org"] = mailbox.User{Name: "ada@example.org", Password: mailbox.LockMark}
	u, err := s.User(t.Context(), "a.lee@example.org")
	if err != nil || !u.Disabled || len(store.users) != 1 {
		t.Errorf("%+v, %v; accounts: %v", u, err, store.names())
	}
}

// TestPlaceholdersInSQL: they are no passwords, even with the scheme PLAIN.
func TestPlaceholdersInSQL(t *testing.T) {
	hasher, err := auth.NewHasher(auth.HashOptions{Memory: 8, Time: 1})
	if err != nil {
		t.Fatal(err)
	}
	h := Hashes{Hasher: hasher, Scheme: "PLAIN"}
	for stored, works := range map[string]bool{"*": false, "!": false, "x": false, "*LK*": false, "NULL": false, "!{PLAIN}a": false, "!a": true} {
		err := h.match(t.Context(), "ada", stored, stored)
		if (err == nil) != works || h.isLocked(stored) == works {
			t.Errorf("%q: %v; locked: %t", stored, err, h.isLocked(stored))
		}
	}
}

// TestLDAPLocks: only an administrator's lock applies to logins without the password.
func TestLDAPLocks(t *testing.T) {
	s, config := startLDAP(t)
	d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + s.Addr}, TLS: config, Base: slapd.Suffix, Filter: "(mail={user})"})
	for since, want := range map[string]error{"20270101120000Z": nil, permanentLock: auth.ErrDisabled} {
		if err := s.Set("uid=alice,"+slapd.People, lockedTimeAttribute, since); err != nil {
			t.Fatal(err)
		}
		if err := placeSource(d).Access(t.Context(), "alice@example.org"); !errors.Is(err, want) {
			t.Errorf("locked since %s: %v", since, err)
		}
	}
}
