//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// kinds are upstreams with different capabilities.
var kinds = []struct {
	name       string
	capability string
}{{"all", ""}, {"no IDLE", dovecot.NoIdle}, {"plain", dovecot.Plain}}

// TestProxyChanges checks that clients on all nodes learn of changes with the right numbers, for
// upstreams with any capabilities. The changes are made directly at the upstream, by its own tools
// and by another client, and through one node.
func TestProxyChanges(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			f := startProxies(t, 3, dovecot.Config{Capability: kind.capability}, nil, map[string]any{"poll_min": "100ms", "poll_max": "500ms"})
			var clients []*rawConn
			for _, n := range f.nodes {
				clients = append(clients, idling(t, n, false))
			}
			told := func(prefix, part string) {
				t.Helper()
				for _, c := range clients {
					c.hear(t, prefix, part)
				}
			}
			other := f.direct(t)
			f.doveadm(t, mail("by doveadm"), "save", user)
			told("* 1 EXISTS", "")
			open(t, other, "INBOX")
			second := store(t, other, "INBOX", mail("by another client"))
			told("* 2 EXISTS", "")
			addFlag(t, other, second.UID, imap.FlagFlagged)
			told("* 2 FETCH", `\Flagged`)
			f.doveadm(t, "", "flags add", user, `\Answered`, "mailbox", "INBOX", "uid", "1")
			told("* 1 FETCH", `\Answered`)
			f.doveadm(t, "", "expunge", user, "mailbox", "INBOX", "uid", "1")
			told("* 1 EXPUNGE", "")

			through := login(t, f.nodes[1], nil)
			third := store(t, through, "INBOX", mail("through a node"))
			told("* 2 EXISTS", "")
			if third.UID == 0 || third.UIDValidity != second.UIDValidity {
				t.Errorf("APPENDUID: %+v", third)
			}
			open(t, through, "INBOX")
			addFlag(t, through, third.UID, "$through")
			told("* 2 FETCH", "$through")
			addFlag(t, through, second.UID, imap.FlagDeleted)
			told("* 1 FETCH", `\Deleted`)
			if err := through.UIDExpunge(imap.UIDSetNum(second.UID)).Close(); err != nil {
				t.Fatalf("EXPUNGE: %v", err)
			}
			told("* 1 EXPUNGE", "")

			// The mailbox becomes empty, and then gets a new message.
			f.doveadm(t, "", "expunge", user, "mailbox", "INBOX", "all")
			told("* 1 EXPUNGE", "")
			f.doveadm(t, mail("the last"), "save", user)
			told("* 1 EXISTS", "")

			// All nodes must show the same mailbox, also in STATUS. For STATUS a node may use a
			// connection to the upstream that it opened before the changes.
			for i, n := range f.nodes {
				c := login(t, n, nil)
				status, err := c.Status("INBOX", &imap.StatusOptions{NumMessages: true, UIDNext: true}).Wait()
				if err != nil || *status.NumMessages != 1 || status.UIDNext != third.UID+2 {
					t.Errorf("STATUS on node %d: %+v, %v", i+1, status, err)
				}
			}
			want := flagsBySubject(t, f.direct(t), "INBOX")
			for i, n := range f.nodes {
				if got := flagsBySubject(t, login(t, n, nil), "INBOX"); fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("node %d has %v, the upstream %v", i+1, got, want)
				}
			}
		})
	}
}

// TestProxyOutage stops the upstream and starts it again. Meanwhile sessions continue and commands
// fail with UNAVAILABLE. Afterwards the sessions learn of the changes made during the outage.
func TestProxyOutage(t *testing.T) {
	t.Parallel()
	f := startProxies(t, 2, dovecot.Config{}, map[string]any{"backoff_min": "50ms", "backoff_max": "200ms"}, nil)
	first := store(t, f.direct(t), "INBOX", mail("first")).UID
	idle := idling(t, f.nodes[0], false)
	session := login(t, f.nodes[1], nil)
	open(t, session, "INBOX")
	if err := f.upstream.Stop(dovecot.StopTime); err != nil {
		t.Fatal(err)
	}
	within(t, soon, "commands are refused", func() bool {
		_, err := session.Status("INBOX", &imap.StatusOptions{NumMessages: true}).Wait()
		return unavailable(err)
	})
	if err := session.Store(imap.UIDSetNum(first), &imap.StoreFlags{Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagSeen}}, nil).Close(); !unavailable(err) {
		t.Errorf("STORE without the upstream: %v", err)
	}
	_, err := session.Fetch(imap.UIDSetNum(first), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{{Peek: true}}}).Collect()
	if !unavailable(err) {
		t.Errorf("FETCH without the upstream: %v", err)
	}
	if err := session.Noop().Wait(); !unavailable(err) {
		t.Errorf("NOOP without the upstream: %v", err)
	}
	// Change the mail while the upstream is down.
	box := f.upstream.Mail("ada")
	all, err := filepath.Glob(filepath.Join(box, "*", "*.*.*"))
	if err != nil || len(all) != 1 {
		t.Fatal(all, err)
	}
	if err := errors.Join(os.Remove(all[0]), os.WriteFile(filepath.Join(box, "new", "1.second.example"), []byte(mail("second")), 0o644)); err != nil {
		t.Fatal(err)
	}
	if err := f.upstream.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	idle.hear(t, "* 1 EXPUNGE", "")
	idle.hear(t, "* 1 EXISTS", "")
	within(t, soon, "commands work again", func() bool {
		_, err := session.Status("INBOX", &imap.StatusOptions{NumMessages: true}).Wait()
		return err == nil
	})
	within(t, soon, "the other session sees the changes", func() bool {
		if err := session.Noop().Wait(); err != nil {
			t.Fatal(err)
		}
		uids := uidsOf(t, session)
		return len(uids) == 1 && uids[0] > first
	})
}

func unavailable(err error) bool {
	no, ok := errors.AsType[*imap.Error](err)
	return ok && no.Type == imap.StatusResponseTypeNo && no.Code == imap.ResponseCodeUnavailable
}

// TestProxyLeaderKilled kills each of three nodes in turn, and with them the leader of each
// mailbox. Meanwhile clients change mail through all nodes and directly. Afterwards all clients
// must show the contents of the upstream, and no acknowledged change may be lost.
func TestProxyLeaderKilled(t *testing.T) {
	for _, kind := range kinds {
		if kind.name == "no IDLE" {
			continue
		}
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			f := startProxies(t, 3, dovecot.Config{Capability: kind.capability, Format: "sdbox"}, nil, map[string]any{"poll_min": "100ms", "poll_max": "500ms"})
			f.doveadm(t, "", "mailbox create", user, "Archive")
			f.doveadm(t, "", "mailbox status", user, "messages", "INBOX") // creates INBOX: if two clients open it first at the same time, Dovecot refuses one
			s := (&storm{nodes: f.nodes, beside: []string{f.upstream.IMAP}, modest: kind.capability == dovecot.Plain, truth: f.truth, repair: 2 * time.Second}).begin(t)
			for began := time.Now(); ; {
				for i, n := range f.nodes {
					s.startLoad(t)
					s.awaitOperations(t, 50)
					killed(t, s, n)
					s.endLoad(t)
					s.settle(t, time.Now())
					for _, n := range f.nodes {
						awaitStreams(t, n, 2)
					}
					t.Logf("node %d was killed; so far: %v", i+1, s.ledger)
				}
				if time.Since(began) > soak() {
					break
				}
			}
		})
	}
}

// TestProxyTakeover kills the node that watches a mailbox. Clients on the two others must still
// learn of a change made directly at the upstream. The log shows the delay, which includes half a
// second until Dovecot sends its notification.
func TestProxyTakeover(t *testing.T) {
	t.Parallel()
	f := startProxies(t, 3, dovecot.Config{}, nil, nil)
	other := f.direct(t)
	for i, n := range f.nodes {
		var clients []*rawConn
		for _, survivor := range slices.Delete(slices.Clone(f.nodes), i, i+1) {
			clients = append(clients, idling(t, survivor, false))
		}
		n.Kill()
		since := time.Now()
		store(t, other, "INBOX", mail(fmt.Sprint("node ", i+1, " is dead")))
		for _, c := range clients {
			c.hear(t, fmt.Sprintf("* %d EXISTS", i+1), "")
		}
		t.Logf("notified %v after node %d was killed", time.Since(since).Round(time.Millisecond), i+1)
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, n := range f.nodes {
			awaitStreams(t, n, 2)
		}
	}
}

// killed kills a node, continues the load without it, and starts it again.
func killed(t *testing.T, s *storm, n *node.Node) {
	t.Helper()
	n.Kill()
	s.awaitOperations(t, 100)
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.awaitOperations(t, 50)
}
