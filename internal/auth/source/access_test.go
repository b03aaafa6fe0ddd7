package source

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

func TestAccess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	const users = "plain:{PLAIN}pw\nlocked:!{PLAIN}pw\nbarred:!\nmarked:*LK*\nshadow:x\nnologin:{PLAIN}pw::::::nologin\nnets:{PLAIN}pw::::::allow_nets=192.0.2.0/24\n"
	if err := os.WriteFile(path, []byte(users), 0o600); err != nil {
		t.Fatal(err)
	}
	file := NewPasswdFile(PasswdFileOptions{Path: path, Scan: scanUsers, Names: testNames(t), Hashes: Hashes{Hasher: testHasher(t)}})
	source := NewSource(SourceOptions{Backend: file, Timeout: time.Minute, Connections: 1, Size: 10, Serves: func(string) bool { return true }})
	set := NewSet(Options{Sources: []*Source{source}, Accounts: &fakeAccounts{users: map[string]mailbox.User{}}, Names: testNames(t)})
	for name, want := range map[string]error{"plain": nil, "nets": nil, "locked": auth.ErrDisabled, "barred": auth.ErrDisabled,
		"marked": auth.ErrDisabled, "shadow": auth.ErrDisabled, "nologin": auth.ErrDisabled} {
		one, all := source.Access(t.Context(), name+"@example.org"), set.Access(t.Context(), name+"@example.org")
		if !errors.Is(one, want) || !errors.Is(all, want) {
			t.Errorf("%s: %v and %v, want %v", name, one, all, want)
		}
		// App passwords and tokens ask in this way.
		u, err := set.User(t.Context(), name+"@example.org")
		if err != nil || u.Disabled != (want != nil) {
			t.Errorf("%s: disabled is %t, %v", name, u.Disabled, err)
		}
		isAllowed, err := set.Allows(t.Context(), name+"@example.org", auth.ProtocolSieve)
		if err != nil || isAllowed != (want == nil) {
			t.Errorf("%s: allowed is %t, %v", name, isAllowed, err)
		}
	}
	one, all := source.Access(t.Context(), "gone@example.org"), set.Access(t.Context(), "gone@example.org")
	if !errors.Is(one, ErrUnknown) || mailbox.KindOf(all) != mailbox.NonExistent {
		t.Errorf("a removed user: %v and %v", one, all)
	}
}

// TestAccessWithoutAnswer: a user has not left the sources if they cannot tell.
func TestAccessWithoutAnswer(t *testing.T) {
	set, a, _, _ := newTestSet(t, new(bytes.Buffer))
	if err := set.Access(t.Context(), "not-a.not-b@example.org"); err != nil {
		t.Errorf("no source serves the user: %v", err)
	}
	a.err = ErrNoLookup
	if err := set.Access(t.Context(), "ada@example.org"); err != nil {
		t.Errorf("the source needs a password: %v", err)
	}
	a.err = errors.New("down")
	if err := set.Access(t.Context(), "bob@example.org"); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("the source is down: %v", err)
	}
}

func TestIsLocked(t *testing.T) {
	for _, h := range []Hashes{{}, {Scheme: "SHA512-CRYPT"}} {
		for stored, want := range map[string]bool{"!{PLAIN}pw": true, "!": true, "*": true, "*LK*": true, "x": true, "DISABLED": true, "{PLAIN}pw": false, "": false} {
			if h.isLocked(stored) != want {
				t.Errorf("%q with the scheme %q: want %v", stored, h.Scheme, want)
			}
		}
	}
}

func TestAccessIsNotRemembered(t *testing.T) {
	set, a, _, _ := newTestSet(t, new(bytes.Buffer))
	a.users["ada@example.org"] = ""
	for _, access := range []func(context.Context, string) error{set.Access, set.Source("a").Access} {
		for _, answer := range []error{nil, auth.ErrDisabled} {
			a.err = answer
			if err := access(t.Context(), "ada@example.org"); !errors.Is(err, answer) {
				t.Errorf("%v, want %v", err, answer)
			}
		}
	}
}
