//go:build linux

package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// nobody is the usual ID of the user "nobody", a user without rights.
const nobody = 65534

// TestRootBecomesOwner checks that files created by root's subcommands belong to the owner of the
// data directory, and that the subcommands can still read files of root.
func TestRootBecomesOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can become another user")
	}
	folder, err := os.MkdirTemp("", "owner") // other users cannot enter the parents of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(folder) })
	data, secret := filepath.Join(folder, "data"), filepath.Join(folder, "secret")
	for _, path := range []string{data, secret} {
		if err := os.Mkdir(path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, err := range []error{
		os.Chmod(folder, 0o755),
		os.Chown(data, nobody, nobody),
		os.WriteFile(filepath.Join(secret, "mbox"), []byte("From a Fri Jan  2 03:04:05 2015\nSubject: s\n\n"+strings.Repeat("x\n", 1<<20)), 0o600),
		os.WriteFile(filepath.Join(folder, "config.toml"), []byte(testConfig), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	program := copyProgram(t, folder)
	for _, args := range [][]string{{"user", "add", "ann", "--password-stdin"}, {"import", "ann", filepath.Join(secret, "mbox")}} {
		cmd := exec.Command(program, args...)
		cmd.Dir, cmd.Stdin = folder, strings.NewReader("password\n")
		cmd.Env = append(os.Environ(), "IMAPD_CONFIG="+filepath.Join(folder, "config.toml"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	files := 0
	err = filepath.WalkDir(data, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if uid := info.Sys().(*syscall.Stat_t).Uid; uid != nobody {
			t.Errorf("%s belongs to user %d", path, uid)
		}
		files++
		return nil
	})
	if err != nil || files < 5 {
		t.Errorf("%d files, %v", files, err)
	}
}

// copyProgram copies the program imapd, which testscript provides, into a directory where every user
// may run it. It returns the path of the copy.
func copyProgram(t *testing.T, folder string) string {
	t.Helper()
	from, err := exec.LookPath("imapd")
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(folder, "imapd")
	if err := os.WriteFile(to, program, 0o755); err != nil {
		t.Fatal(err)
	}
	return to
}

// TestRootWithoutCapabilities runs a subcommand as root without capabilities, as in some
// containers. This root cannot become the owner of the data directory, but may write there. So the
// subcommand must succeed as root.
func TestRootWithoutCapabilities(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can have no capabilities and still be root")
	}
	folder, err := os.MkdirTemp("", "powerless")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(folder) })
	data, file := filepath.Join(folder, "data"), filepath.Join(folder, "config.toml")
	for _, err := range []error{
		os.Mkdir(data, 0o700), os.Chmod(data, 0o777), os.Chown(data, nobody, nobody), os.WriteFile(file, []byte(testConfig), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	program := copyProgram(t, folder)
	cmd := exec.Command("setpriv", "--bounding-set=-all", "--inh-caps=-all", program, "--config", file, "user", "add", "ann", "--password-stdin")
	cmd.Dir, cmd.Stdin = folder, strings.NewReader("password\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}

	// Without capabilities, root cannot write to a read-only data directory. The error must name the
	// directory.
	if err := os.Chmod(data, 0o555); err != nil {
		t.Fatal(err)
	}
	cmd = exec.Command("setpriv", "--bounding-set=-all", "--inh-caps=-all", program, "--config", file, "user", "list")
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "write to "+data+": permission denied") {
		t.Errorf("%v\n%s", err, out)
	}
}
