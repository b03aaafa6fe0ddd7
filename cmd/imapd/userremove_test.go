//go:build linux

package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/internal/config"
)

// terminal returns a terminal on which text has already been typed.
func terminal(t *testing.T, text string) *os.File {
	t.Helper()
	person, tty := openTerminal(t)
	if _, err := io.WriteString(person, text); err != nil {
		t.Fatal(err)
	}
	return tty
}

// openTerminal returns both ends of a new terminal.
func openTerminal(t *testing.T) (person, tty *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { person.Close() })
	number, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tty.Close() })
	return person, tty
}

// TestRemoveAsks: on a terminal, a user is removed only after the name was typed again.
func TestRemoveAsks(t *testing.T) {
	_, file := folder(t, "")
	imapd(t, "user", "add", "alice", "--random", "-c", file)
	for _, c := range []struct {
		typed string
		flags []string
		code  int
	}{{"alise\n", nil, exitFailure}, {"\n", nil, exitFailure}, {"alice\n", nil, 0}, {"", []string{"--yes"}, exitFailure}} { // the last: no such user
		var out, stderr bytes.Buffer
		if code := run(append([]string{"user", "remove", "alice", "-c", file}, c.flags...), terminal(t, c.typed), &out, &stderr); code != c.code {
			t.Errorf("typed %q: exit code %d, %s", c.typed, code, stderr.String())
		}
		if asked := strings.Contains(stderr.String(), "Remove alice with all mail?"); asked != (c.flags == nil) {
			t.Errorf("typed %q: %s", c.typed, stderr.String())
		}
	}
}

// TestSetupOffersConsole: on a terminal, setup asks whether to turn on the console. Further runs do not
// ask again.
func TestSetupOffersConsole(t *testing.T) {
	for _, c := range []struct {
		typed   string
		flags   []string
		console bool
	}{{"yes\n", nil, true}, {"no\n", nil, false}, {"\n", nil, false}, {"", []string{"--console"}, true}, {"", []string{"--console=false"}, false}} {
		dir := t.TempDir()
		file := dir + "/config.toml"
		for _, first := range []bool{true, false} {
			var out, stderr bytes.Buffer
			typed := c.typed
			if !first {
				typed = ""
			}
			if code := run(append([]string{"setup", "mail.example.org", "-c", file, "--data", dir + "/data"}, c.flags...), terminal(t, typed), &out, &stderr); code != 0 {
				t.Fatalf("exit code %d: %s", code, stderr.String())
			}
			if asked := strings.Contains(stderr.String(), "Turn on the web console"); asked != (first && c.flags == nil) {
				t.Errorf("typed %q, %v: %s", c.typed, c.flags, stderr.String())
			}
			if first && strings.Contains(out.String(), "\nhttps://mail.example.org:8443\n") != c.console {
				t.Errorf("typed %q, %v: the steps are\n%s", c.typed, c.flags, out.String())
			}
		}
		conf, err := config.Load(file)
		if err != nil && conf == nil {
			t.Fatal(err)
		}
		if (conf.Console.Listen == ":8443") != c.console {
			t.Errorf("typed %q, %v: console.listen is %q", c.typed, c.flags, conf.Console.Listen)
		}
	}
}

// TestZeroQuotaAsks: on a terminal, a limit of 0 is set only after a confirmation.
func TestZeroQuotaAsks(t *testing.T) {
	_, file := folder(t, "")
	imapd(t, "user", "add", "alice", "--random", "-c", file)
	for _, c := range []struct {
		typed, limit string
		flags        []string
		code         int
		want         string // the limit afterwards
	}{
		{"no\n", "0", nil, exitFailure, "none"},
		{"", "1GiB", nil, 0, "1G"},
		{"yes\n", "0", nil, 0, "0"},
		{"", "0MB", []string{"--yes"}, 0, "0"},
	} {
		var out, stderr bytes.Buffer
		code := run(append([]string{"quota", "set", "alice", "--storage", c.limit, "-c", file}, c.flags...), terminal(t, c.typed), &out, &stderr)
		limits := strings.Fields(imapd(t, "quota", "get", "alice", "-c", file))
		if code != c.code || limits[len(limits)-7] != c.want {
			t.Errorf("typed %q for the limit %s: exit code %d, %s; then the limit is %s, want %s", c.typed, c.limit, code, stderr.String(), limits[len(limits)-7], c.want)
		}
	}
}
