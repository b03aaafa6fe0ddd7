package proxysim

import (
	"strings"
	"testing"
	"time"
)

// TestPollsCauseNoPolls: downloads leave one connection for two mailboxes. A poll makes it busy for a moment,
// which is no reason for another poll.
func TestPollsCauseNoPolls(t *testing.T) {
	withSelectedInbox(t, "IDLE NOTIFY", func(t *testing.T, r *run, c *client) {
		other := r.dial(0)
		other.run("LOGIN ada secret0")
		other.run("SELECT Work")
		elapse(time.Second)
		startSlow(slowDownload, other)
		elapse(time.Second)
		r.backend.locked(func() { r.backend.duringSearch = func() { elapse(2 * time.Second) } })
		c.run("UID SEARCH BODY " + shortNeedle)

		r.backend.takeCommands()
		elapse(slowness)
		const few = 15
		if commands := r.backend.takeCommands(); len(commands) > few {
			t.Errorf("%d commands in %v, beginning with %q", len(commands), slowness, commands[:few])
		}
	})
}

// TestCommandsDelayNoPoll: a watcher that gets its connection back has not asked the backend yet.
func TestCommandsDelayNoPoll(t *testing.T) {
	withSelectedInbox(t, "IDLE NOTIFY", func(t *testing.T, r *run, c *client) {
		r.backend.takeCommands()
		for range 4 {
			c.run(`LIST "" *`) // servers need not report changes in its answer
			elapse(pollInterval / 3)
		}
		commands := strings.Join(r.backend.takeCommands(), "\n")
		if polls := strings.Count(commands, "NOOP"); polls != 1 {
			t.Errorf("%d polls, want one:\n%s", polls, commands)
		}
	})
}
