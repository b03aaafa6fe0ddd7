package auth

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestRefusalsHideSecrets: the text of a backend is kept, but it may quote the password, and have any length.
func TestRefusalsHideSecrets(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{&RefusedError{Err: ErrCredentials, Text: "hunter2 is wrong"}, "*** is wrong"},
		{errors.New("cannot send hunter2"), "cannot send ***"},
		{errors.New(strings.Repeat("x", 1000)), strings.Repeat("x", maxRefusalText)},
		{ErrCredentials, ""},
	} {
		a, up, _ := newUpstreamAuth(t, new(bytes.Buffer))
		up.err = c.err
		_, err := a.tryPassword(t.Context(), testRemote, "bob@far.example", "hunter2")
		if got := a.Refusals(); err == nil || len(got) != 1 || got[0].Text != c.want {
			t.Errorf("%v: %+v", c.err, got)
		}
	}
}

// TestForgetDuringLogin: a login that has read the user before the cache was emptied does not fill it again.
func TestForgetDuringLogin(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	s.store.read = s.ForgetAll
	succeed(t, s.login(t, "secret"))
	clear(s.store.users)
	if err := s.login(t, "secret"); !errors.Is(err, ErrCredentials) {
		t.Errorf("a removed user: %v", err)
	}
}

// TestLoginsAtSources: a change of the source costs one question, and each protocol has its own answer.
func TestLoginsAtSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, sources := newSourceAuth(t, new(bytes.Buffer))
		a.o.Sources = &changingSources{sources, 1}
		for _, protocol := range []string{ProtocolIMAP, ProtocolSMTP} {
			for range 4 {
				c := Credentials{User: "alice", Password: "secret", Protocol: protocol}
				succeed(t, second(a.Authenticate(t.Context(), testRemote, c)))
			}
		}
		if len(sources.asked) != 3 {
			t.Errorf("the source was asked %d times, want 3", len(sources.asked))
		}
		for length, want := range map[int]int{0: 0, MaxPasswordLen: 1, MaxPasswordLen + 1: 0} {
			sources.asked = nil
			_, err := a.tryPassword(t.Context(), testRemote, "alice", strings.Repeat("x", length))
			if !errors.Is(err, ErrCredentials) || len(sources.asked) != want {
				t.Errorf("a password of %d bytes: %d questions, %v", length, len(sources.asked), err)
			}
		}
	})
}

// TestOnlyRefusalsWaitForSlowSources: a user of the store logs in at once.
func TestOnlyRefusalsWaitForSlowSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, func(o *Options) { o.Sources = new(fakeSources) })
		if _, err := s.tryPassword(t.Context(), testRemote, "nobody", "x"); !errors.Is(err, ErrCredentials) {
			t.Fatal(err)
		}
		start := time.Now()
		succeed(t, s.login(t, "secret"))
		if took := time.Since(start); took > 0 {
			t.Errorf("the login took %v", took)
		}
	})
}

// TestKeysOfUnknownUsers: nobody can compute the salt, or a proof that fits.
func TestKeysOfUnknownUsers(t *testing.T) {
	first, err := newTestServer(t, nil).Keys(t.Context(), "nobody")
	succeed(t, err)
	other, err := newTestServer(t, nil).Keys(t.Context(), "nobody")
	succeed(t, err)
	if first.stored.Salt == other.stored.Salt || bytes.Equal(first.stored.StoredKey, other.stored.StoredKey) {
		t.Error("two unrelated servers have the same salt or key")
	}
}

// TestInvalidNamesChangeNothing tries an invalid name in each place of each operation.
func TestInvalidNamesChangeNothing(t *testing.T) {
	const bad = "a b"
	s := newTestServer(t, nil)
	ctx := t.Context()
	for name, err := range map[string]error{
		"old name":   second(s.Rename(ctx, bad, "new", false)),
		"new name":   second(s.Rename(ctx, "alice", bad, false)),
		"old domain": second(s.RenameDomain(ctx, bad, "example.net", false, false)),
		"new domain": second(s.RenameDomain(ctx, "example.org", bad, false, false)),
		"an address": second(s.RenameDomain(ctx, "example.org", "x@example.net", false, false)),
		"alias":      s.SetAliases(ctx, "alice", []string{bad}),
		"password":   s.SetPassword(ctx, bad, "new"),
	} {
		if mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("%s: %v", name, err)
		}
	}
	if u := s.store.users[s.alice.Name]; len(s.store.users) != 1 || !slices.Equal(u.Aliases, s.alice.Aliases) {
		t.Errorf("users: %+v", s.store.users)
	}
}

func TestRenamedDomainMergesAliases(t *testing.T) {
	s := newTestServer(t, nil)
	succeed(t, s.SetAliases(t.Context(), "alice", []string{"a@a.example", "a@b.example", "a@c.example", "alice@a.example"}))
	succeed(t, second(s.RenameDomain(t.Context(), "a.example", "c.example", false, false)))
	want := []string{"a@b.example", "a@c.example", "alice@c.example"}
	if got := s.store.users[s.alice.Name].Aliases; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestImportTellsFaultsFromOutages: a fault belongs to one user, but an outage fails the whole call.
func TestImportTellsFaultsFromOutages(t *testing.T) {
	s := newTestServer(t, nil)
	users := []ListedUser{
		{Name: "longest", Secret: Secret{Password: strings.Repeat("x", MaxPasswordLen)}},
		{Name: "longer", Secret: Secret{Password: strings.Repeat("x", MaxPasswordLen+1)}},
	}
	listings, err := s.Import(t.Context(), users, FailExisting, false)
	if err != nil || listings[0].Fault != "" || listings[1].Fault == "" || len(s.store.users) != 1 {
		t.Errorf("%+v, %v", listings, err)
	}
	s.store.fail = &mailbox.Error{Kind: mailbox.Unavailable}
	if _, err := s.Import(t.Context(), users, FailExisting, false); !errors.Is(err, s.store.fail) {
		t.Errorf("during an outage: %v", err)
	}
}

func TestOutdatedHashStaysWithoutRenew(t *testing.T) {
	s := newTestServer(t, nil)
	stronger, err := NewHasher(HashOptions{Memory: 16, Time: 2})
	succeed(t, err)
	before := s.store.users[s.alice.Name].Password
	a := New(Options{Users: s.store, Names: newTestNames(t), Hasher: stronger})
	if u, err := a.tryPassword(t.Context(), testRemote, "alice", "secret"); err != nil || u.Hash != before {
		t.Errorf("hash %q, %v", u.Hash, err)
	}
}

func TestUserWithoutDomain(t *testing.T) {
	names, err := NewNormalizer(NameOptions{})
	succeed(t, err)
	s := newTestServer(t, func(o *Options) { o.Names = names })
	succeed(t, second(s.Add(t.Context(), NewUser{Name: "bob", Password: "secret"})))
	if u, err := s.tryPassword(t.Context(), testRemote, "bob", "secret"); err != nil || u.Name != "bob" {
		t.Errorf("logged in as %q, %v", u.Name, err)
	}
	if err := s.SetAliases(t.Context(), "bob", []string{"*"}); mailbox.KindOf(err) != mailbox.Cannot {
		t.Errorf("an alias for all names: %v", err)
	}
}

func TestKeysWithoutSchemeAreOutdated(t *testing.T) {
	h := newSCRAMServer(t, nil).hasher
	hash, err := h.Hash(t.Context(), "secret")
	succeed(t, err)
	if h.Outdated(hash) || !h.Outdated(strings.TrimPrefix(hash, scramPrefix)) {
		t.Errorf("%s must be current, but only with its scheme", hash)
	}
}
