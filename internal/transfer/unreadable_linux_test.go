package transfer

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// TestUnreadable checks that unreadable files and directories are named, and that all other mail is
// imported.
func TestUnreadable(t *testing.T) {
	folder := t.TempDir()
	writeFiles(t, folder, map[string]string{
		"cur/1.a:2,": "Subject: 1\n\n", "sieve/x": "x", "Work/cur/1.a": "Subject: 2\n\n", ".Sent/cur/1.a": "Subject: 3\n\n",
		".mail/x": "x", "letter": "x", "Later/cur/1.a": "Subject: 4\n\n",
	})
	unreadable := []string{"sieve/x", "Work", ".Sent/cur", ".mail", "letter"}
	for _, name := range unreadable {
		path := filepath.Join(folder, name)
		if err := os.Chmod(path, 0); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { // so that the directory can be removed
			if err := os.Chmod(path, 0o700); err != nil {
				t.Error(err)
			}
		})
	}
	if os.Geteuid() == 0 {
		becomeNobody(t, filepath.Dir(folder))
	}
	report, warnings := reportOf(t, folder)
	if report.Complete() || len(warnings) != len(unreadable) || len(report) != 3 {
		t.Errorf("%+v\n%s", report, strings.Join(warnings, "\n"))
	}
	for _, name := range unreadable {
		isNamed := func(warning string) bool { return strings.Contains(warning, name) }
		if !slices.ContainsFunc(warnings, isNamed) {
			t.Errorf("no warning names %s: %q", name, warnings)
		}
	}
}

// becomeNobody takes root's right to read all files from the current test, and gives it the directory.
func becomeNobody(t *testing.T, folder string) {
	const nobody = 65534
	err := filepath.WalkDir(folder, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, nobody, nobody)
	})
	if err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // without an unlock, the thread ends with the test
	if err := syscall.Setfsuid(nobody); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // before the removal of the directory
		if err := syscall.Setfsuid(0); err != nil {
			t.Error(err)
		}
	})
	if _, err := os.ReadDir(folder); err != nil {
		t.Skip("only root can read the folder for temporary files")
	}
}
