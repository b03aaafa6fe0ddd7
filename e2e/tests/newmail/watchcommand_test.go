//go:build unix

package newmail

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// TestWatchCommand: imapd watch prints new mail, and continues where it stopped.
func TestWatchCommand(t *testing.T) {
	t.Parallel()
	d, dir := e2e.StartDovecot(t, dovecot.Config{Services: true}, "ada"), t.TempDir()
	command := func(secret string, more ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), e2e.Binary, append([]string{"watch", "--upstream", d.IMAPS, "--upstream-ca", d.CertFile, "--upstream-name", "localhost", "--user", "ada",
			"--password-file", e2e.WriteFile(t, dir, "password", secret), "--state", filepath.Join(dir, "state"), "--interval", "1h"}, more...)...)
	}
	session := func(live string, want ...string) {
		t.Helper()
		cmd := command(e2e.Password)
		stdout, err := cmd.StdoutPipe()
		e2e.Must(t, err)
		stderr, err := cmd.StderrPipe()
		e2e.Must(t, err)
		e2e.Must(t, cmd.Start())
		if line, _ := bufio.NewReader(stderr).ReadString('\n'); line != "watching INBOX\n" {
			t.Fatalf("standard error has %q", line)
		}
		e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail(live))
		var got []string
		for lines := json.NewDecoder(stdout); ; {
			var n e2e.Notice
			if lines.Decode(&n) != nil {
				break
			}
			if got = append(got, n.Subject()); n.Subject() == live {
				e2e.Must(t, cmd.Process.Signal(os.Interrupt))
			}
		}
		if err := cmd.Wait(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("old"))
	session("first", "first")
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("meanwhile"))
	session("second", "meanwhile", "second")
	for _, c := range []struct {
		secret, want string
		args         []string
	}{
		{"wrong", "invalid user name or password", nil},
		{e2e.Password, `mailbox "Nowhere"`, []string{"--mailbox", "Nowhere"}},
		{e2e.Password, "is not the state of bob", []string{"--user", "bob"}},
	} {
		if out, err := command(c.secret, c.args...).CombinedOutput(); err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("%v: %v: %s", c.args, err, out)
		}
	}
}

// A watchRun is a running imapd watch.
type watchRun struct {
	*exec.Cmd
	t      *testing.T
	stdout *os.File
	stderr *bufio.Reader
}

// startWatch runs imapd watch in dir, which has the file "password". It is killed if it does not end soon.
func startWatch(t *testing.T, d *dovecot.Server, dir string, args ...string) *watchRun {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), e2e.Soon)
	t.Cleanup(cancel)
	args = append([]string{"watch", "--upstream", "imap://" + d.IMAP, "--upstream-plaintext", "--user", "ada", "--password-file", "password", "--interval", "1h"}, args...)
	cmd := exec.CommandContext(ctx, e2e.Binary, args...)
	reader, writer, err := os.Pipe()
	e2e.Must(t, err)
	defer writer.Close()
	t.Cleanup(func() { reader.Close() })
	cmd.Dir, cmd.Stdout = dir, writer
	stderr, err := cmd.StderrPipe()
	e2e.Must(t, err)
	e2e.Must(t, cmd.Start())
	return &watchRun{cmd, t, reader, bufio.NewReader(stderr)}
}

// says waits for a line on standard error that contains text.
func (r *watchRun) says(text string) *watchRun {
	r.t.Helper()
	for said := ""; !strings.Contains(said, text); {
		line, err := r.stderr.ReadString('\n')
		said += line
		if err != nil {
			r.t.Fatalf("%q is not among %q", text, said)
		}
	}
	return r
}

// exits waits for the end, and compares the exit code.
func (r *watchRun) exits(want int) {
	r.t.Helper()
	said, _ := io.ReadAll(r.stderr)
	err := r.Wait()
	if r.ProcessState.ExitCode() != want {
		r.t.Fatalf("%v, want exit code %d: %s", err, want, said)
	}
}

// prints reads the output to its end, and compares the subjects of its events.
func (r *watchRun) prints(want ...string) (last e2e.Notice) {
	r.t.Helper()
	var got []string
	for lines := json.NewDecoder(r.stdout); lines.More(); {
		last = e2e.Notice{}
		e2e.Must(r.t, lines.Decode(&last))
		got = append(got, last.Subject())
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("%q, want %q", got, want)
	}
	return last
}

func watchLab(t *testing.T) (d *dovecot.Server, dir string) {
	d, dir = e2e.StartDovecot(t, dovecot.Config{Services: true, NoSync: true}, "ada"), t.TempDir()
	e2e.WriteFile(t, dir, "password", e2e.Password)
	return d, dir
}

// TestWatchInScripts: --unseen, --count, --timeout and --text, with their exit codes.
func TestWatchInScripts(t *testing.T) {
	t.Parallel()
	d, dir := watchLab(t)
	for _, subject := range []string{"one", "two", "three"} {
		e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail(subject))
	}
	r := startWatch(t, d, dir, "--state", "state", "--unseen", "--count", "2", "--text", "1KiB")
	if last := r.prints("one", "two"); last.Message["text"] != "This is the text of two.\n" {
		t.Errorf("%+v", last)
	}
	r.exits(0)
	r = startWatch(t, d, dir, "--state", "state", "--unseen", "--count", "1")
	if last := r.prints("three"); last.Message["text"] != nil {
		t.Errorf("%+v", last)
	}
	r.exits(0)

	startWatch(t, d, dir, "--count", "1", "--timeout", "500ms").says("0 of 1 mail within 500ms").exits(124)
	r = startWatch(t, d, dir, "--count", "1").says("watching")
	e2e.Must(t, r.Process.Signal(syscall.SIGTERM))
	r.exits(1)

	client, err := e2e.TryLogin(d.IMAP, "ada", e2e.Password)
	e2e.Must(t, err)
	defer client.Close()
	r = startWatch(t, d, dir, "--arrived", "--count", "1").says("watching")
	draft := client.Append("INBOX", int64(len(e2e.Mail("draft"))), &imap.AppendOptions{Flags: []imap.Flag{imap.FlagDraft}})
	_, err = io.WriteString(draft, e2e.Mail("draft"))
	e2e.Must(t, errors.Join(err, draft.Close()))
	_, err = draft.Wait()
	e2e.Must(t, err)
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("four"))
	r.prints("four")
	r.exits(0)
}

// TestWatchExec: a command is repeated until it succeeds, also by the next run, and sees the mail only
// on its standard input.
func TestWatchExec(t *testing.T) {
	t.Parallel()
	d, dir := watchLab(t)
	const subject = "$(touch hacked); `touch hacked`"
	r := startWatch(t, d, dir, "--state", "state", "--exec", "exit 7").says("watching")
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail(subject))
	r.says("exit status 7; trying again")
	e2e.Must(t, r.Process.Signal(os.Interrupt))
	r.exits(0)

	// Standard error stays open until the shell and its child, which both ignore SIGTERM, have gone.
	r = startWatch(t, d, dir, "--state", "state", "--exec", `trap "" TERM; sleep 600 & echo running >&2; wait`).says("running")
	e2e.Must(t, r.Process.Signal(syscall.SIGHUP))
	_ = r.Process.Signal(syscall.SIGTERM) // it may have ended; otherwise this must not cut the ending short
	r.exits(0)

	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("second"))
	r = startWatch(t, d, dir, "--state", "state", "--count", "2", "--exec", `test -e tried || { : > tried; exit 1; }; { env; echo "$@"; } > seen; cat`)
	r.prints(subject, "second")
	r.exits(0)
	seen, err := os.ReadFile(filepath.Join(dir, "seen"))
	e2e.Must(t, err)
	if _, err := os.Stat(filepath.Join(dir, "hacked")); err == nil || strings.Contains(string(seen), "grace@example.org") {
		t.Errorf("the mail has reached the shell: %v", err)
	}
}

func TestWatchExecSkipsDeletedMail(t *testing.T) {
	t.Parallel()
	d, dir := watchLab(t)
	r := startWatch(t, d, dir, "--count", "1", "--exec", "grep -v poison").says("watching")
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("poison"))
	r.says("trying again")
	_, err := d.Doveadm(t.Context(), "", "expunge", "-u", "ada", "mailbox", "INBOX", "all")
	e2e.Must(t, err)
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("second"))
	r.prints("second")
	r.exits(0)
}

// TestWatchEnds: the command ends without a further mail when its reader has gone, and at the first
// signal even if its reader has stopped reading.
func TestWatchEnds(t *testing.T) {
	t.Parallel()
	d, dir := watchLab(t)
	r := startWatch(t, d, dir).says("watching")
	r.stdout.Close()
	r.exits(0)

	r = startWatch(t, d, dir, "--state", "state", "--text", "4MiB").says("watching")
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("long")+strings.Repeat("more than a pipe holds\r\n", 60_000))
	_, err := r.stdout.Read(make([]byte, 1))
	e2e.Must(t, err)
	e2e.Must(t, r.Process.Signal(syscall.SIGTERM))
	r.exits(0)
	r = startWatch(t, d, dir, "--state", "state", "--count", "1")
	r.prints("long") // its line was not complete
	r.exits(0)
}

// TestWatchNewPassword: the command goes on with the password that its file has now.
func TestWatchNewPassword(t *testing.T) {
	t.Parallel()
	d, dir := watchLab(t)
	r := startWatch(t, d, dir, "--count", "2", "--interval", "1s").says("watching")
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("before"))
	_, err := bufio.NewReader(r.stdout).ReadString('\n') // so it has logged in
	e2e.Must(t, err)
	e2e.Must(t, d.SetPassword("ada", "changed"))
	e2e.Within(t, e2e.Soon, "Dovecot has the new password", func() bool {
		client, err := e2e.TryLogin(d.IMAP, "ada", "changed")
		if err == nil {
			client.Close()
		}
		return err == nil
	})
	_, err = d.Doveadm(t.Context(), "", "kick", "ada")
	e2e.Must(t, err)
	r.says("watch.failed")
	e2e.WriteFile(t, dir, "password", "changed\n")
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("hello"))
	r.prints("hello")
	r.exits(0)
}
