package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// fakeSources know alice, who has the password "secret". An answer takes some time.
type fakeSources struct {
	err   error
	user  mailbox.User
	asked []string

	password, remembered SourcePassword
	verifiedBy           mailbox.SourceLogin
}

func (f *fakeSources) PasswordOf(_ context.Context, _ string, fresh bool) (SourcePassword, error) {
	if fresh {
		return f.password, f.err
	}
	return f.remembered, f.err
}

func (f *fakeSources) Verify(_ context.Context, remote netip.Addr, name, password string) (SourceUser, error) {
	f.asked = append(f.asked, name)
	time.Sleep(100 * time.Millisecond) // fake time
	switch {
	case f.err != nil:
		return SourceUser{}, f.err
	case len(f.user.From) > 0 && !permits(f.user.From, remote):
		return SourceUser{}, ErrAddress
	case name != "alice@example.org" || remote != testRemote:
		return SourceUser{}, &mailbox.Error{Kind: mailbox.NonExistent}
	case password != "secret":
		return SourceUser{}, ErrCredentials
	}
	return SourceUser{User: f.user, VerifiedBy: f.verifiedBy}, nil
}

func (f *fakeSources) User(context.Context, string) (mailbox.User, error) { return f.user, f.err }

func newSourceAuth(t *testing.T, log *bytes.Buffer, users ...mailbox.User) (*Authenticator, *fakeSources) {
	store := &fakeStore{users: map[string]mailbox.User{}}
	for _, u := range users {
		store.users[u.Name] = u
	}
	sources := &fakeSources{user: mailbox.User{Name: "alice@example.org", Account: mailbox.NewAccountID()}}
	return New(Options{Users: store, Names: newTestNames(t), Hasher: newTestHasher(t), Sources: sources, Log: zerolog.New(log)}), sources
}

// TestSources: the sources decide about users who have no password in the store, and only about
// these. Right passwords are cached.
func TestSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hash, err := newTestHasher(t).Hash(t.Context(), "stored")
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		a, sources := newSourceAuth(t, &log, mailbox.User{Name: "alice@example.org", Aliases: []string{"ally@example.org"}}, mailbox.User{Name: "bob@example.org", Password: hash})
		for _, c := range []struct {
			user, password string
			want           error
			asked          string // names, separated by spaces
		}{
			{"alice", "secret", nil, "alice@example.org"},
			{"alice", "secret", nil, ""}, // cached
			{"alice", "wrong", ErrCredentials, "alice@example.org"},
			{"ally", "secret", nil, "alice@example.org"},
			{"bob", "stored", nil, ""},
			{"bob", "secret", ErrCredentials, ""},
			{"eve", "secret", ErrCredentials, "eve@example.org"},
			{"alice", "", ErrCredentials, ""},
			{"alice", strings.Repeat("x", MaxPasswordLen+1), ErrCredentials, ""},
		} {
			sources.asked = nil
			u, err := a.tryPassword(t.Context(), testRemote, c.user, c.password)
			if !errors.Is(err, c.want) || strings.Join(sources.asked, " ") != c.asked {
				t.Errorf("%s with %.10s: %v, %v, asked for %q", c.user, c.password, u, err, sources.asked)
			}
		}
		for _, reason := range []string{"wrong-password", "unknown-user", "no-password"} {
			if !strings.Contains(log.String(), `"reason":"`+reason+`"`) {
				t.Errorf("no failure for the reason %s: %s", reason, log.String())
			}
		}
		sources.user.Disabled = true
		if _, err := a.tryPassword(t.Context(), netip.Addr{}, "alice", "secret"); err != nil {
			t.Errorf("a cached login fails without the source: %v", err)
		}
		a.ForgetAll()
		if _, err := a.tryPassword(t.Context(), testRemote, "alice", "secret"); !errors.Is(err, ErrDisabled) {
			t.Errorf("login of a user disabled in the store: got %v, want ErrDisabled", err)
		}
	})
}

// TestNetworks: a user whom a source limits to a network cannot log in from elsewhere, neither with a
// cached password nor by other means.
func TestNetworks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		a, sources := newSourceAuth(t, &log)
		far := netip.MustParseAddr("198.51.100.7")
		sources.user.From = []netip.Prefix{netip.PrefixFrom(testRemote, testRemote.BitLen())}
		hash, _ := hashAppPassword(strings.Repeat("a", appPasswordLen))
		sources.user.AppPasswords = []mailbox.AppPassword{{Hash: hash}}
		logins := map[string]func(netip.Addr) error{
			"password": func(remote netip.Addr) error {
				_, err := a.tryPassword(t.Context(), remote, "alice", "secret")
				return err
			},
			"app password": func(remote netip.Addr) error {
				_, err := a.tryPassword(t.Context(), remote, "alice", strings.Repeat("a", appPasswordLen))
				return err
			},
			"token": func(remote netip.Addr) error {
				_, err := a.findVerified(t.Context(), request{remote: remote}, "alice@example.org")
				return err
			},
		}
		for name, login := range logins {
			if err := login(testRemote); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if err := login(far); !errors.Is(err, ErrCredentials) {
				t.Errorf("%s from a forbidden address: %v", name, err)
			}
		}
		if !strings.Contains(log.String(), `"reason":"address"`) {
			t.Errorf("no failure for the reason address: %s", log.String())
		}
	})
}

// TestSourceDown: a source that does not answer causes neither a wrong password nor a delay.
func TestSourceDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		a, sources := newSourceAuth(t, &log)
		sources.err = &mailbox.Error{Kind: mailbox.Unavailable}
		start := time.Now()
		for i := range 20 {
			if _, err := a.tryPassword(t.Context(), testRemote, "alice", fmt.Sprint("secret", i)); mailbox.KindOf(err) != mailbox.Unavailable {
				t.Error(err)
			}
		}
		if took := time.Since(start); took != 2*time.Second || log.Len() > 0 {
			t.Errorf("after %v: %s", took, log.String())
		}
	})
}

// TestRefusalsAreAlike: the duration of a refused login does not tell whether a source knows the
// user.
func TestRefusalsAreAlike(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hash, err := newTestHasher(t).Hash(t.Context(), "stored")
		if err != nil {
			t.Fatal(err)
		}
		a, _ := newSourceAuth(t, new(bytes.Buffer), mailbox.User{Name: "bob@example.org", Password: hash})
		a.throttle.o.Disabled = true
		for i, user := range []string{"alice", "bob", "eve@example.org"} {
			start := time.Now()
			if _, err := a.tryPassword(t.Context(), testRemote, user, "wrong"); !errors.Is(err, ErrCredentials) {
				t.Error(err)
			}
			if took := time.Since(start); took != 100*time.Millisecond {
				t.Errorf("login %d: %v", i, took)
			}
		}
	})
}

// TestAppPasswordNeedsSource: the app password of a user who has left the source is refused.
func TestAppPasswordNeedsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		password, hash := AppPasswordFrom("secret")
		a, sources := newSourceAuth(t, new(bytes.Buffer), mailbox.User{Name: "alice@example.org"})
		sources.user.AppPasswords = []mailbox.AppPassword{{Name: "phone", Hash: hash}}
		if _, err := a.tryPassword(t.Context(), testRemote, "alice", password); err != nil || len(sources.asked) > 0 {
			t.Errorf("%v, asked for the password of %q", err, sources.asked)
		}
		sources.err = &mailbox.Error{Kind: mailbox.NonExistent}
		if _, err := a.tryPassword(t.Context(), testRemote, "alice", password); !errors.Is(err, ErrCredentials) {
			t.Errorf("login of a user who has left the source: got %v, want ErrCredentials", err)
		}
	})
}

// refusingSources are fakeSources whose lookups fail, while they still judge passwords.
type refusingSources struct{ *fakeSources }

func (refusingSources) User(context.Context, string) (mailbox.User, error) {
	return mailbox.User{}, &mailbox.Error{Kind: mailbox.Unavailable}
}

// TestAppPasswordDuringOutage: a right one gets a temporary error, and any other one goes to the source.
func TestAppPasswordDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		right, hash := AppPasswordFrom("secret")
		wrong, _ := AppPasswordFrom("other")
		alice := mailbox.User{Name: "alice@example.org", AppPasswords: []mailbox.AppPassword{{Name: "phone", Hash: hash}}}
		a, sources := newSourceAuth(t, new(bytes.Buffer), alice)
		a.o.Sources = refusingSources{sources}
		if _, err := a.tryPassword(t.Context(), testRemote, "alice", right); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("the right app password: %v", err)
		}
		if _, err := a.tryPassword(t.Context(), testRemote, "alice", wrong); !errors.Is(err, ErrCredentials) {
			t.Errorf("a wrong app password: %v", err)
		}
	})
}

// TestIdentityIsLoginName: some clients send the login name also as the name of the user for whom
// they act. They are accepted even if the source gives the user another name.
func TestIdentityIsLoginName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, sources := newSourceAuth(t, new(bytes.Buffer))
		sources.user.Name = "alice.smith@example.org"
		if u, err := a.Authenticate(t.Context(), testRemote, Credentials{Identity: "alice", User: "alice", Password: "secret"}); err != nil || u.Name != sources.user.Name {
			t.Errorf("%v, %v", u, err)
		}
		if _, err := a.Authenticate(t.Context(), testRemote, Credentials{Identity: "bob", User: "alice", Password: "secret"}); mailbox.KindOf(err) != mailbox.NoPerm {
			t.Errorf("alice logs in for bob: got %v, want an error of kind NoPerm", err)
		}
	})
}

type changingSources struct {
	*fakeSources
	version uint64
}

func (s *changingSources) Version() uint64 { return s.version }

// TestChangedSourceEndsCachedLogins: a lock in a file counts at once.
func TestChangedSourceEndsCachedLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, fake := newSourceAuth(t, new(bytes.Buffer))
		sources := &changingSources{fakeSources: fake}
		a.o.Sources = sources
		for i, want := range []error{nil, nil, ErrDisabled} {
			if _, err := a.tryPassword(t.Context(), testRemote, "alice", "secret"); !errors.Is(err, want) {
				t.Errorf("login %d: %v", i, err)
			}
			fake.err = ErrDisabled
			sources.version = uint64(i)
		}
	})
}

// TestAliasesShareTheThrottle: a guesser gains nothing by a user's further names, also if only a source
// knows them.
func TestAliasesShareTheThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bob := mailbox.User{Name: "bob@example.org", Aliases: []string{"info@example.org"}}
		a, sources := newSourceAuth(t, new(bytes.Buffer), bob)
		sources.user.Name = "a.liddell@example.org"
		if _, err := a.tryPassword(t.Context(), testRemote, "alice", "secret"); err != nil {
			t.Fatal(err)
		}
		guesser := netip.MustParseAddr("198.51.100.1")
		for _, names := range [][2]string{{"bob", "info"}, {"a.liddell", "alice"}} {
			a.tryPassword(t.Context(), guesser, names[0], "first")
			begun := time.Now()
			a.tryPassword(t.Context(), guesser, names[1], "second")
			if took := time.Since(begun); took < a.throttle.o.Base {
				t.Errorf("a guess for %s after one for %s takes %v", names[1], names[0], took)
			}
		}
	})
}

func (s *fakeSources) For(Credentials) Sources { return s }
func (*fakeSources) Version() uint64           { return 0 }

func (s refusingSources) For(Credentials) Sources  { return s }
func (s *changingSources) For(Credentials) Sources { return s }
