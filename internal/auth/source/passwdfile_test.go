package source

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin/userlist"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

func scanUsers(r io.Reader, visit func(auth.ListedUser)) error {
	return userlist.Scan(r, userlist.Options{Source: true}, visit)
}

func testNames(t testing.TB) *auth.Normalizer {
	t.Helper()
	names, err := auth.NewNormalizer(auth.NameOptions{DefaultDomain: "example.org", Separators: "+"})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// TestPasswdFile: changes of the file count immediately. A fault in one line concerns only this
// user. The previous version stays only while the file is unreadable.
func TestPasswdFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	var log bytes.Buffer
	f := NewPasswdFile(PasswdFileOptions{Path: path, Scan: scanUsers, Names: testNames(t), Hashes: Hashes{Hasher: testHasher(t)}, Log: zerolog.New(&log)})
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	check := func(user, password string, want error) {
		t.Helper()
		_, err := f.Verify(t.Context(), Login{User: user, Password: password})
		wantAnswer(t, user, "", err, "", want)
	}
	if _, err := f.Verify(t.Context(), Login{User: "alice@example.org", Password: "secret"}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing file: got %v, want ErrNotExist", err)
	}

	write("Alice:{PLAIN}secret\nbob@example.org:{PLAIN}secret::::::nologin\n")
	check("alice@example.org", "secret", nil)
	check("alice@example.org", "wrong", auth.ErrCredentials)
	check("bob@example.org", "secret", auth.ErrDisabled)
	check("bob@example.org", "wrong", auth.ErrCredentials)
	check("carol@example.org", "secret", ErrUnknown)

	write("name;password;aliases\r\nalice;secret2;a.smith\r\n")
	check("alice@example.org", "secret2", nil)
	check("bob@example.org", "secret", ErrUnknown)
	name, err := f.Lookup(t.Context(), "a.smith@example.org")
	wantAnswer(t, "alias", name, err, "alice", nil)

	const bob = "bob:{PLAIN}secret\n"
	for text, want := range map[string]string{
		"alice:{MD4}damaged\n" + bob:            "line 1",
		"alice:*LK*{PLAIN}secret2\n" + bob:      "line 1",
		"alice:x\n" + bob:                       "line 1",
		"alice:DISABLED\n" + bob:                "line 1",
		"alice\n" + bob:                         "line 1",
		"locked\n" + bob:                        "line 1",
		bob + "alice":                           "line 2",
		"":                                      "no users",
		"#alice:{PLAIN}secret2\n":               "no users",
		"alice":                                 "line 1",
		"alice:{PLAIN}secret2\nAlice:x\n" + bob: "occurs twice",
		"name;password;allow_nets\nalice;secret2;::1": "allow_nets",
	} {
		write("alice:{PLAIN}secret2\n")
		check("alice@example.org", "secret2", nil)
		write(text)
		if _, err := f.Verify(t.Context(), Login{User: "alice@example.org", Password: "secret2"}); err == nil || errors.Is(err, ErrUnknown) {
			t.Errorf("%q: the old password gives %v", text, err)
		}
		if strings.Contains(text, bob) {
			check("bob@example.org", "secret", nil)
		}
		if err := f.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
	write("alice:{PLAIN}new\nbob:{MD4}damaged\n")
	check("alice@example.org", "new", nil)
	check("bob@example.org", "secret", errEntry)
	check("carol@example.org", "secret", ErrUnknown)
	if name, err := f.Lookup(t.Context(), "bob@example.org"); err != nil || name != "bob" {
		t.Errorf("bob, who gets mail, is found as %q, %v", name, err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	check("alice@example.org", "new", nil)
	if s := log.String(); strings.Contains(s, "secret") || strings.Contains(s, "damaged") || !strings.Contains(s, "line 2") {
		t.Error(s)
	}
}

// TestDamagedPasswdFile: the users of valid lines can log in. The server does not answer that a user
// is unknown whose line may be the damaged one, since mail for this user would be lost.
func TestDamagedPasswdFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(path, []byte("alice:{PLAIN}secret\nbob\ncarol:{PLAIN}a\ncarol:{PLAIN}b\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := NewPasswdFile(PasswdFileOptions{Path: path, Scan: scanUsers, Names: testNames(t), Hashes: Hashes{Hasher: testHasher(t)}, Log: zerolog.Nop()})
	if _, err := f.Verify(t.Context(), Login{User: "alice@example.org", Password: "secret"}); err != nil {
		t.Error(err)
	}
	for name, want := range map[string]string{"bob@example.org": "line 2", "carol@example.org": "occurs twice"} {
		if _, err := f.Lookup(t.Context(), name); errors.Is(err, ErrUnknown) || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", name, err, want)
		}
	}
}

// TestPasswdFileUnreadable: a file that could not be read is read again, since new permissions do
// not change its time.
func TestPasswdFileUnreadable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(path, []byte("alice:{PLAIN}secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	fault := error(&os.PathError{Op: "read", Path: path, Err: os.ErrPermission})
	scan := func(r io.Reader, visit func(auth.ListedUser)) error {
		if fault != nil {
			return fault
		}
		return scanUsers(r, visit)
	}
	var log bytes.Buffer
	f := NewPasswdFile(PasswdFileOptions{Path: path, Scan: scan, Names: testNames(t), Hashes: Hashes{Hasher: testHasher(t)}, Log: zerolog.New(&log)})
	for range 2 {
		if err := f.Check(); !errors.Is(err, os.ErrPermission) {
			t.Error(err)
		}
	}
	if n := strings.Count(log.String(), "\n"); n != 1 {
		t.Errorf("%d lines for one fault: %s", n, log.String())
	}
	fault = nil
	if _, err := f.Verify(t.Context(), Login{User: "alice@example.org", Password: "secret"}); err != nil {
		t.Error(err)
	}
}

// TestNamesOfUnreadableFile: a name may have been added since the last version. Other users go on working.
func TestNamesOfUnreadableFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(path, []byte("alice:{PLAIN}secret\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		f := NewPasswdFile(PasswdFileOptions{Path: path, Scan: scanUsers, Names: testNames(t), Log: zerolog.Nop()})
		s, _ := setOf(t, f, &fakeBackend{users: map[string]string{"bob@example.org": ""}})
		const unlisted = "new@example.org"
		if _, err := s.Recipient(t.Context(), unlisted); mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("with the file: %v", err)
		}

		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if _, err := s.Recipient(t.Context(), unlisted); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("without the file: %v", err)
		}
		if _, err := s.Recipient(t.Context(), "alice+lists@example.org"); mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("a plus address keeps the search from reaching its user: %v", err)
		}
		for _, user := range []string{"alice@example.org", "bob@example.org"} {
			if _, err := s.Verify(t.Context(), netip.Addr{}, user, "secret"); err != nil {
				t.Errorf("%s: %v", user, err)
			}
		}
		for _, delivery := range []bool{false, true} {
			_, err := s.Source("a").Locate(t.Context(), Login{User: unlisted, Delivery: delivery}, true)
			if err == nil || errors.Is(err, ErrUnknown) == delivery {
				t.Errorf("lookup for a delivery: %t: %v", delivery, err)
			}
		}
	})
}

// TestChangedFileIsNotRemembered: neither cached logins nor lookups outlive a change.
func TestChangedFileIsNotRemembered(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	file := NewPasswdFile(PasswdFileOptions{Path: path, Scan: scanUsers, Names: testNames(t)})
	src := NewSource(SourceOptions{Backend: file, Timeout: time.Minute, Connections: 1, Remember: time.Hour, Size: 10})
	set := NewSet(Options{Sources: []*Source{src}})
	for i, line := range []string{"alice:{PLAIN}secret\n", "alice:{PLAIN}secret::::::nologin\n"} {
		if err := os.WriteFile(path, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := set.Version(); got != uint64(i) {
			t.Errorf("version %d after %d changes", got, i)
		}
		e, err := src.ask(t.Context(), Login{User: "alice@example.org"}, false)
		if err != nil || e.NoLogin != (i == 1) {
			t.Errorf("%q: nologin is %t, %v", line, e.NoLogin, err)
		}
	}
}
