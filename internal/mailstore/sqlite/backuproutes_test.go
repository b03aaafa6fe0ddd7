package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func writeRoutes(t *testing.T, dir, content string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// restoreWithRoutes restores a backup, and returns the content of some files of the data directory.
func restoreWithRoutes(t *testing.T, from string, names ...string) (content string, err error) {
	t.Helper()
	f, err := OpenBackups(from)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	dir := filepath.Join(t.TempDir(), "new")
	_, err = f.Restore(t.Context(), time.Time{}, dir)
	if !exists(filepath.Join(dir, databaseName)) {
		t.Fatalf("the mail is not restored: %v", err)
	}
	for _, name := range names {
		b, _ := os.ReadFile(filepath.Join(dir, name))
		content += string(b)
	}
	return content, err
}

func TestRoutesInBackups(t *testing.T) {
	t.Parallel()
	s, _, _ := populated(t, Options{})
	dir := t.TempDir()
	names := []string{"servers.json/decisions.json", "migrations.jsonl"}
	backUp := func() {
		t.Helper()
		if err := s.Backup(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(what, from, want string, wantErr error) {
		t.Helper()
		got, err := restoreWithRoutes(t, from, names...)
		if got != want || !errors.Is(err, wantErr) {
			t.Errorf("%s: restored %q, %v; want %q, %v", what, got, err, want, wantErr)
		}
	}
	backUp()
	expect("without routes", dir, "", nil)
	for _, content := range []string{"a", "b"} {
		writeRoutes(t, s.o.Dir, content, names...)
		backUp()
		expect("with routes", dir, content+content, nil)
	}
	archives, _ := filepath.Glob(filepath.Join(dir, routesPrefix+"*"))
	if faults := verify(t, dir); len(faults) > 0 || len(archives) != 1 {
		t.Fatalf("faults %q, archives %q", faults, archives)
	}

	for name, damage := range map[string]func(string) error{
		"missing": os.Remove,
		"damaged": func(path string) error { return os.Truncate(path, 40) },
	} {
		archives, _ := filepath.Glob(filepath.Join(dir, routesPrefix+"*"))
		if err := damage(archives[0]); err != nil {
			t.Fatal(err)
		}
		if faults := verify(t, dir); len(faults) != 1 {
			t.Errorf("%s: faults %q", name, faults)
		}
		expect(name, dir, "", ErrLostRoutes)
		backUp()
	}

	if err := errors.Join(os.Remove(filepath.Join(dir, indexName)), s.Close()); err != nil {
		t.Fatal(err)
	}
	expect("without the index", dir, "bb", nil)
	expect("from a data directory", s.o.Dir, "bb", nil)
}
