//go:build unix

package e2e

import (
	"bufio"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/dovecot"
)

// TestWatchCommand: imapd watch prints new mail, and continues where it stopped.
func TestWatchCommand(t *testing.T) {
	t.Parallel()
	d, dir := startUpstream(t, dovecot.Config{Services: true}, "ada"), t.TempDir()
	command := func(secret string, more ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), binary, append([]string{"watch", "--upstream", d.IMAPS, "--ca-file", d.CertFile, "--tls-name", "localhost", "--user", "ada",
			"--password-file", write(t, dir, "password", secret), "--state", filepath.Join(dir, "state"), "--interval", "1h"}, more...)...)
	}
	session := func(live string, want ...string) {
		t.Helper()
		cmd := command(password)
		stdout, err := cmd.StdoutPipe()
		must(t, err)
		stderr, err := cmd.StderrPipe()
		must(t, err)
		must(t, cmd.Start())
		if line, _ := bufio.NewReader(stderr).ReadString('\n'); line != "watching INBOX\n" {
			t.Fatalf("standard error has %q", line)
		}
		deliverAt(t, d.LMTP, "ada", mail(live))
		var got []string
		for lines := json.NewDecoder(stdout); ; {
			var n notice
			if lines.Decode(&n) != nil {
				break
			}
			if got = append(got, n.subject()); n.subject() == live {
				must(t, cmd.Process.Signal(os.Interrupt))
			}
		}
		if err := cmd.Wait(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
	deliverAt(t, d.LMTP, "ada", mail("old"))
	session("first", "first")
	deliverAt(t, d.LMTP, "ada", mail("meanwhile"))
	session("second", "meanwhile", "second")
	for _, c := range []struct {
		secret, want string
		args         []string
	}{
		{"wrong", "invalid user name or password", nil},
		{password, `mailbox "Nowhere"`, []string{"--mailbox", "Nowhere"}},
		{password, "is not the state of bob", []string{"--user", "bob"}},
	} {
		if out, err := command(c.secret, c.args...).CombinedOutput(); err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("%v: %v: %s", c.args, err, out)
		}
	}
}
