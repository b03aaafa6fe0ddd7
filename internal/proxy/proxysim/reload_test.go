package proxysim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// reload changes a setting for which the node's clients must log in again.
func (n *node) reload() {
	server := n.serverOptions()
	server.Revision = "reloaded"
	n.store.SetServers([]upstream.ServerOptions{server})
}

// TestReloadDuringSlowCommand: a write gets its answer and its event, and the user can log in again afterwards.
func TestReloadDuringSlowCommand(t *testing.T) {
	const remove = `UID STORE 2 +FLAGS.SILENT (\Deleted)`
	for name, test := range map[string]struct {
		hidden   string
		commands []string
		slow     string // the backend's command during which the reload comes
		takes    time.Duration
		want     string
	}{
		"upload":        {"", []string{smallUpload}, "APPEND", 20 * time.Second, "OK, event"},
		"emulated MOVE": {"MOVE", []string{"UID MOVE 2 Work"}, "UID COPY", 28 * time.Second, "OK, event"},
		"move by COPY":  {"", []string{"UID COPY 2 Work", remove, "EXPUNGE", smallUpload}, "UID COPY", 28 * time.Second, "OK, OK, OK, no answer, event"},
		"busy client":   {"", []string{smallUpload, "NOOP", smallUpload}, "APPEND", 10 * time.Second, "OK, OK, OK, event"},
		"hanging write": {"", []string{"UID COPY 2 Work"}, "UID COPY", 50 * time.Second, "no answer"},
		"hanging read":  {"", []string{"UID SEARCH TEXT x"}, "UID SEARCH", 20 * time.Second, "no answer"},
	} {
		withSelectedInbox(t, test.hidden, func(t *testing.T, r *run, c *client) {
			r.cluster.locked(func() { r.cluster.webhook = nil })
			r.backend.locked(func() {
				r.backend.beforeCommand = map[string]func(){test.slow: func() {
					r.cluster.nodes[0].reload()
					elapse(test.takes)
				}}
			})
			var got []string
			for _, command := range test.commands {
				got = append(got, c.run(command))
			}
			began := time.Now()
			login := r.dial(0).run("LOGIN ada secret0")
			if took := time.Since(began); login != "OK" || took > 3*time.Second {
				t.Errorf("%s: the next login got %q after %v", name, login, took)
			}
			elapse(time.Minute)
			r.cluster.locked(func() {
				if slices.ContainsFunc(r.cluster.webhook, func(e mailbox.Event) bool { return e.Kind == mailbox.EventChanged }) {
					got = append(got, "event")
				}
			})
			if text := strings.Join(got, ", "); text != test.want || !c.Closed() {
				t.Errorf("%s: got %q, closed: %t; want %q", name, text, c.Closed(), test.want)
			}
		})
	}
}
