package source

import (
	"database/sql"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

// TestReadOnlyWAL reads a database in WAL mode from a directory in which Starling may not write, while
// another program has opened it, and afterwards.
func TestReadOnlyWAL(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "users.db")
	db, err := sql.Open("sqlite", "file:"+file)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1)
	if _, err := db.Exec("PRAGMA journal_mode=WAL; " + userTable); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	mayWrite(t, dir, false)
	defer mayWrite(t, dir, true)
	const query = "SELECT hash AS password FROM users WHERE login = {user}"
	check := func(when string) {
		t.Helper()
		s := newSQL(t, "sqlite:"+file, query)
		defer s.Close()
		for password, want := range map[string]error{"secret": nil, "wrong": auth.ErrCredentials} {
			_, err := s.Verify(t.Context(), Login{User: "alice", Password: password})
			wantAnswer(t, when+" with "+password, "", err, "", want)
		}
	}
	check("open")
	mayWrite(t, dir, true)
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	mayWrite(t, dir, false)
	if _, err := os.Stat(file + "-wal"); err == nil {
		t.Fatal("the log still exists")
	}
	check("closed")

	// A program that was killed leaves its log, but no index of the log. Then nobody can read without
	// writing, and the error says so.
	mayWrite(t, dir, true)
	if err := os.WriteFile(file+"-wal", []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
	mayWrite(t, dir, false)
	if _, err := newSQL(t, "sqlite:"+file, query).Verify(t.Context(), Login{User: "alice", Password: "secret"}); err == nil || !strings.Contains(err.Error(), "WAL mode") {
		t.Errorf("with an old log: %v", err)
	}
}

// mayWrite gives the calling goroutine the right to write to a directory, or takes it.
func mayWrite(t *testing.T, dir string, may bool) {
	t.Helper()
	user, mode := 65534, os.FileMode(0o555)
	if may {
		user, mode = 0, 0o755
	}
	setUser := func() {
		if os.Getuid() != 0 {
			return // the mode of the directory is enough
		}
		if _, _, errno := syscall.RawSyscall(syscall.SYS_SETFSUID, uintptr(user), 0, 0); errno != 0 { // only for this thread
			t.Fatal(errno)
		}
	}
	if may {
		setUser()
	}
	if err := os.Chmod(dir, mode); err != nil {
		t.Fatal(err)
	}
	if !may {
		setUser()
	}
}
