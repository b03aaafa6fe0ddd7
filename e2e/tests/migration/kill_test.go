//go:build unix

package migration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// A fault kills one part during one step of a migration.
type fault struct {
	target string
	step   string // copy, pause, compare or switch
	victim string // command, coordinator, node or target
}

func faults() (list []fault) {
	if testing.Short() {
		return []fault{{"new", "compare", "command"}, {"new", "switch", "coordinator"}}
	}
	for _, step := range []string{"copy", "pause", "compare", "switch"} {
		for _, victim := range []string{"command", "coordinator", "node", "target"} {
			list = append(list, fault{"new", step, victim})
		}
	}
	for _, victim := range []string{"command", "coordinator", "node"} {
		list = append(list, fault{"local", "pause", victim})
	}
	return list
}

// TestMigrateKilled checks that one side serves the user with all mail after each fault, and that the
// same command then completes the migration.
func TestMigrateKilled(t *testing.T) {
	t.Parallel()
	e2e.Need(t, "curl")
	list := faults()
	names := userNames(len(list))
	l := startLab(t, 3, names, nil)
	for i, f := range list {
		u := newUser(t, l.nodes, names[i], 20)
		t.Logf("%s: %+v", u.name, f)
		stop := work(t, 100*time.Millisecond, u)
		l.migrateWith(t, f, u.name)
		stop()
		u.verify(t)

		stop = work(t, 100*time.Millisecond, u)
		e2e.Within(t, e2e.Soon, "the end of the migration", func() bool {
			results, err := l.tryMigrate(t, f.target, u.name)
			t.Logf("again: %s %s", results[0].Outcome, results[0].Error)
			return err == nil
		})
		stop()
		u.verify(t)
		if t.Failed() {
			return
		}
	}
}

// migrateWith runs a migration with a fault, and then starts the killed server again.
func (l *lab) migrateWith(t *testing.T, f fault, user string) {
	t.Helper()
	coordinator, other, third := l.nodes[0], l.nodes[1], l.nodes[2]
	isPaused := func() bool {
		for line := range strings.Lines(coordinator.Log()) {
			if strings.Contains(line, "pausing a user") && strings.Contains(line, user) {
				return true
			}
		}
		return false
	}

	// After its work, the copier waits for the test if it has reached the step.
	reached, proceed := make(chan struct{}, 10), make(chan struct{})
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if f.step == "copy" || f.step != "pause" && isPaused() {
			reached <- struct{}{}
			<-proceed
		}
	}))
	defer hook.Close()
	args := l.command(t, f.target, user, "--max-pause", "20s", "--config", coordinator.ConfigFile)
	if f.target != "local" {
		args = append(args, "--copy", script(t, l.copier(t, f.target)+"curl -s --noproxy '*' "+hook.URL))
	}
	var delivery *e2e.LMTPClient
	if f.step == "pause" {
		delivery = beginDelivery(t, third, user) // the pause waits for it
	}
	command := exec.Command(e2e.Binary, args...)
	var output strings.Builder
	command.Stdout = &output
	command.Stderr = &output
	e2e.Must(t, command.Start())
	ended := make(chan error, 1)
	go func() { ended <- command.Wait() }()

	if f.step == "pause" {
		e2e.Within(t, e2e.Soon, "the pause", isPaused)
	} else {
		select {
		case <-reached:
		case err := <-ended:
			t.Fatalf("the command has ended before the step: %v\n%s", err, &output)
		}
	}
	if f.step == "switch" { // the coordinator waits for the stopped node, between the two phases
		e2e.Must(t, third.Signal(syscall.SIGSTOP))
		close(proceed)
		e2e.Within(t, e2e.Soon, "the first phase of the switch", func() bool { return isSwitching(other) })
	}
	restart := l.kill(t, f.victim, command)
	switch f.step {
	case "switch":
		e2e.Must(t, third.Signal(syscall.SIGCONT))
	case "pause":
		delivery.Close()
	default:
		close(proceed)
	}
	t.Logf("%v: %s", <-ended, &output)
	restart()
}

func beginDelivery(t *testing.T, n *node.Node, user string) *e2e.LMTPClient {
	t.Helper()
	c, err := e2e.DialLMTP(n.LMTP)
	e2e.Must(t, err)
	e2e.Must(t, c.Say(250, "MAIL FROM:<grace@example.org>"))
	e2e.Must(t, c.Say(250, fmt.Sprintf("RCPT TO:<%s>", user)))
	return c
}

func isSwitching(n *node.Node) bool {
	table, err := placement.Read(filepath.Join(filepath.Dir(n.ConfigFile), "data", "migrations.jsonl"))
	switching := func(r placement.Record) bool { return r.Migration.State == placement.Switching }
	return err == nil && slices.ContainsFunc(table.Unfinished(), switching)
}

// kill kills a victim, and returns the function that starts it again.
func (l *lab) kill(t *testing.T, victim string, command *exec.Cmd) (restart func()) {
	t.Helper()
	switch victim {
	case "command":
		e2e.Must(t, command.Process.Kill())
		return func() {}
	case "target":
		l.dovecots["new"].Crash()
		return func() { e2e.Must(t, l.dovecots["new"].Restart(t.Context())) }
	}
	n := l.nodes[1]
	if victim == "coordinator" {
		n = l.nodes[0]
	}
	n.Kill()
	return func() {
		e2e.Must(t, n.Start(t.Context()))
		for _, n := range l.nodes {
			e2e.AwaitStreams(t, n, len(l.nodes)-1)
		}
	}
}
