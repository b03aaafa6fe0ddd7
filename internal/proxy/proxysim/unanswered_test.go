package proxysim

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const smallUpload = "APPEND INBOX {13+}\r\nSubject: hi\r\n"

// withSelectedInbox calls f in a bubble, with the only client of a node.
func withSelectedInbox(t *testing.T, hidden string, f func(t *testing.T, r *run, c *client)) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := &scenario{
			nodes:     1,
			dovecot:   true,
			hidden:    strings.Fields("OBJECTID " + hidden),
			roundTrip: time.Millisecond,
			clients:   []profile{{phone, 0, "INBOX"}, {phone, 0, "Work"}},
		}
		r := newRun(t, s, true)
		c := r.dial(0)
		c.run("LOGIN ada secret0")
		c.run("SELECT INBOX")
		elapse(time.Second)
		f(t, r, c)
	})
}

// TestPipelineBeforeHangUp: writes take effect although the client does not wait for their answers. But nothing
// is marked as read or removed for a download that it cannot get.
func TestPipelineBeforeHangUp(t *testing.T) {
	const remove = `UID STORE 2 +FLAGS (\Deleted)`
	for name, test := range map[string]struct {
		pipeline []string
		run      int // the number of commands that take effect
	}{
		"uploads":                  {[]string{smallUpload, smallUpload, smallUpload}, 3},
		"more than a buffer":       {slices.Repeat([]string{smallUpload}, 120), 120},
		"a move by COPY":           {[]string{"UID COPY 2 Work", remove, "EXPUNGE", "COPY 1 Work", smallUpload}, 5},
		"two mailboxes":            {[]string{remove, "CLOSE", "SELECT Work", "MOVE 2 INBOX", "UNSELECT", smallUpload}, 6},
		"folders":                  {[]string{"CREATE A", "SUBSCRIBE A", "RENAME A B", "DELETE Work", "UNSUBSCRIBE A", smallUpload}, 6},
		"a download":               {[]string{"UID FETCH 2 BODY.PEEK[]", remove, "EXPUNGE"}, 0},
		"a download after a write": {[]string{smallUpload, "UID FETCH 2 BODY[]", remove, "EXPUNGE"}, 1},
	} {
		stateAfter := func(session func(*client)) (state []string) {
			withSelectedInbox(t, "", func(_ *testing.T, r *run, c *client) {
				session(c)
				c.HangUp()
				elapse(time.Minute)
				state = (&writeRun{run: r, admin: r.writers[phone.account()]}).state()
			})
			return state
		}
		want := stateAfter(func(c *client) {
			for _, command := range test.pipeline[:test.run] {
				c.run(command)
			}
		})
		got := stateAfter(func(c *client) {
			for _, command := range test.pipeline {
				c.send(command)
			}
		})
		if !slices.Equal(got, want) {
			t.Errorf("%s: got\n%.300q\nwant\n%.300q", name, got, want)
		}
	}
}

// TestBackendHangsAfterWrite: the client gets OK for an acknowledged write before it would give up and repeat it.
func TestBackendHangsAfterWrite(t *testing.T) {
	const limit = 31 * time.Second
	for backend, hidden := range backendKinds {
		for _, command := range []string{smallUpload, "UID COPY 2 INBOX"} {
			withSelectedInbox(t, hidden, func(t *testing.T, r *run, c *client) {
				hangLater := func() {
					for _, name := range []string{"UID", "FETCH", "NOOP", "SELECT", "EXAMINE", "STATUS"} {
						r.backend.locked(func() { r.backend.beforeCommand[name] = func() { elapse(55 * time.Second) } })
					}
				}
				r.backend.locked(func() { r.backend.beforeCommand[strings.Fields(command)[0]] = hangLater })
				began := time.Now()
				status := lastStatus(c.run(command))
				if took := time.Since(began); status != "OK" || took > limit {
					t.Errorf("%s, %q: got %s after %v", backend, command, status, took)
				}

				r.backend.locked(func() { clear(r.backend.beforeCommand) })
				elapse(time.Minute)
				if got := c.run("UID SEARCH ALL"); !strings.Contains(got, "* SEARCH 1 2 3") {
					t.Errorf("%s, %q: afterwards got %s", backend, command, got)
				}
			})
		}
	}
}
