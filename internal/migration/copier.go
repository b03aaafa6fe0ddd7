package migration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/base/unprivileged"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// errQuestion means that the copier has asked a question on its terminal. Another attempt would do so again.
var errQuestion = errors.New("asks a question, but must run without input (docs/guides/migration.md)")

// runCopier runs the operator's program. It returns nil only if the program has succeeded, and has left
// no process behind that could still write its output.
func (r *run) runCopier(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	cmd := exec.CommandContext(ctx, r.Copy[0], r.Copy[1:]...)
	cmd.Env = append(os.Environ(), "IMAPD_USER="+r.plan.User)
	cmd.Env = append(cmd.Env, r.environment("IMAPD_SOURCE_", r.plan.Source)...)
	cmd.Env = append(cmd.Env, "IMAPD_SOURCE_SHARED="+strings.Join(r.sharedPatterns, "\n"))
	cmd.Env = append(cmd.Env, r.environment("IMAPD_TARGET_", r.plan.Target)...)
	// If this process is killed, the copier keeps the lock. So no later run can switch beside it.
	cmd.ExtraFiles = []*os.File{r.lock.File}
	// In a background group of the operator's terminal, a copier that asks would be stopped unnoticed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	killGroup := func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Cancel = killGroup
	cmd.WaitDelay = time.Second
	output := new(tail)
	cmd.Stdout = output
	cmd.Stderr = output
	detach := attachTerminal(cmd, stop)
	err := unprivileged.Run(cmd)
	shown := detach()
	_, _ = output.Write(shown)                            // it cannot fail
	if err != nil && isQuestion(bytes.TrimSpace(shown)) { // it may have ended the line after reading nothing
		return fmt.Errorf("%s %w: %s", r.Copy[0], errQuestion, output.summary())
	}
	if err == exec.ErrWaitDelay {
		_ = killGroup() // the processes may have left the group
		return fmt.Errorf("%s has left processes running", r.Copy[0])
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %s", r.Copy[0], err, output.summary())
	}
	return nil
}

// isQuestion reports whether the text on a terminal ends like a prompt.
func isQuestion(shown []byte) bool {
	text := bytes.TrimRight(shown, " ")
	return len(text) > 0 && bytes.ContainsAny(text[len(text)-1:], "?:")
}

// environment returns the variables that describe one side. The built-in store has no host and no port.
func (r *run) environment(prefix string, side placement.Side) []string {
	first, _, _ := strings.Cut(side.Address, " ")
	host, port, _ := net.SplitHostPort(first) // both are empty without an address
	user := side.LoginName
	if side.IsLocal() {
		user = r.plan.User
	}
	return []string{prefix + "USER=" + user, prefix + "HOST=" + host, prefix + "PORT=" + port}
}

// A tail keeps the end of a program's output.
type tail struct{ text []byte }

const tailSize = 2000

func (t *tail) Write(b []byte) (int, error) {
	t.text = append(t.text, b...)
	t.text = t.text[max(len(t.text)-tailSize, 0):]
	return len(b), nil
}

// summary returns the output without Dovecot's notes about its progress, which would hide the error, and
// without the repetitions of a program that asks again.
func (t *tail) summary() []byte {
	var kept []byte
	seen := make(map[string]bool)
	for line := range bytes.Lines(t.text) {
		text := strings.TrimSpace(string(line)) // a terminal ends its lines with CR LF
		if text == "" || seen[text] || strings.Contains(text, "): Info: ") {
			continue
		}
		seen[text] = true
		kept = append(kept, text+"\n"...)
	}
	return bytes.TrimSpace(kept)
}
