//go:build unix

package e2e

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/mailbox"
)

// Soak returns the time for which tests of clusters under load repeat their steps; 0 means once. It
// comes from the environment, for example STARLING_SOAK=5m. The -timeout of go test must be longer.
func Soak() time.Duration {
	d, _ := time.ParseDuration(os.Getenv("STARLING_SOAK"))
	return d
}

// A Storm is a cluster under load. Watchers on every node follow every mailbox in IDLE, some with
// QRESYNC and some without. They know only the responses that they receive.
type Storm struct {
	Nodes    []*node.Node
	Beside   []string // host:port of other servers for the same mail
	Modest   bool     // no client uses QRESYNC, and the backend has no MOVE
	Truth    func(t *testing.T) map[string][]entry
	Ledger   *ledger
	load     *load // nil: there is no load now
	Watchers []*watcher
	Repair   time.Duration
}

type watcher struct {
	*mirror
	name, box string
}

// StormSettings returns settings for nodes that use a database and serve many clients of one user.
// Some clients are on other machines.
func StormSettings(t *testing.T, dsn string) node.Settings {
	return node.Settings{
		"store": {"kind": "postgres", "postgres": map[string]any{"dsn": dsn, "connections": 4, "blobs": t.TempDir()}},
		"imap":  {"plaintext_auth": "always", "max_per_user": 1000},
		"lmtp":  {"trusted": []string{"127.0.0.0/8", "198.18.0.0/15"}},
		"auth":  {"argon2_memory": "8KiB", "argon2_time": 1},
	}
}

// NewStorm starts a storm on nodes with a database, and returns when the mailboxes have some
// messages and all watchers idle.
func NewStorm(t *testing.T, nodes []*node.Node, db *pgtest.Server, repair time.Duration) *Storm {
	t.Helper()
	return (&Storm{Nodes: nodes, Truth: inDatabase(db), Repair: repair}).Begin(t)
}

// Begin is like NewStorm for any kind of store.
func (s *Storm) Begin(t *testing.T) *Storm {
	t.Helper()
	s.Ledger = newLedger()
	s.Ledger.halves = s.Modest
	for i, n := range s.Nodes {
		s.Watch(t, n, fmt.Sprint("node ", i+1))
	}
	s.StartLoad(t)
	s.AwaitOperations(t, 50)
	s.EndLoad(t)
	s.Settle(t, time.Now())
	return s
}

// Watch starts watchers for every mailbox on a node.
func (s *Storm) Watch(t *testing.T, n *node.Node, name string) {
	for _, box := range loadBoxes {
		for _, qresync := range []bool{false, true} {
			if qresync && s.Modest {
				continue
			}
			w := &watcher{box: box, name: fmt.Sprintf("%s, %s, QRESYNC %v", name, box, qresync)}
			w.mirror = watch(n.IMAP, box, qresync)
			t.Cleanup(w.close)
			s.Watchers = append(s.Watchers, w)
		}
	}
}

func (s *Storm) StartLoad(t *testing.T) {
	t.Helper()
	s.load = startLoad(context.WithoutCancel(t.Context()), s.Nodes, s.Beside, s.Ledger)
	t.Cleanup(func() { // if the test ends early
		if s.load != nil {
			s.load.end()
		}
	})
}

// AwaitOperations waits until n more operations were acknowledged.
func (s *Storm) AwaitOperations(t *testing.T, n int) {
	t.Helper()
	n += s.Ledger.acknowledged()
	Within(t, Soon, "more operations", func() bool { return s.Ledger.acknowledged() >= n })
}

func (s *Storm) EndLoad(t *testing.T) {
	t.Helper()
	for _, fault := range s.load.end() {
		t.Error(fault)
	}
	s.load = nil
}

// Settle waits until every watcher shows the contents of the store, and compares them with the
// ledger. whole is the time at which the network began to work again. The load must
// have ended.
func (s *Storm) Settle(t *testing.T, whole time.Time) {
	t.Helper()
	s.AwaitWatchers(t, whole)
	if faults := s.Ledger.audit(s.found(t)); len(faults) > 0 {
		t.Errorf("acknowledged changes and mailboxes differ:\n%s", strings.Join(faults[:min(len(faults), 20)], "\n"))
	}
}

// AwaitWatchers waits until every watcher shows the contents of the store.
func (s *Storm) AwaitWatchers(t *testing.T, whole time.Time) {
	t.Helper()
	// The log has the exact delay. The limit of the test is wide, as the machine may be busy.
	limit := 10*s.Repair + Soon
	truth := s.Truth(t)
	end := time.After(limit)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	last := "any"
	for _, w := range s.Watchers {
		for !w.shows(truth[w.box]) {
			if err := w.err(); err != nil {
				t.Fatalf("%s: %v", w.name, err)
			}
			last = w.name
			select {
			case <-tick.C:
			case <-end:
				t.Fatalf("%s: wrong after %v; the store has\n%v\nthe client has\n%v", w.name, limit, truth[w.box], w)
			}
		}
	}
	t.Logf("all clients are right %v after the repair of the network (repair_interval %v), the last on %s", time.Since(whole).Round(time.Millisecond), s.Repair, last)
	// After a watcher has shown the right contents, it must not receive further changes.
	for _, w := range s.Watchers {
		if err := w.err(); err != nil || !w.shows(truth[w.box]) {
			t.Errorf("%s: was right, but changed again: %v\n%v", w.name, err, w)
		}
	}
}

// inDatabase returns a function that reads the contents of all mailboxes from the database, not
// through a node.
func inDatabase(server *pgtest.Server) func(t *testing.T) map[string][]entry {
	return func(t *testing.T) map[string][]entry {
		t.Helper()
		db, err := pgx.Connect(t.Context(), server.URL("postgres"))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close(context.Background())
		rows, err := db.Query(t.Context(), `SELECT b.name, m.uid, m.flags, m.keywords FROM mailboxes b JOIN messages m USING (account, box) ORDER BY m.uid`)
		if err != nil {
			t.Fatal(err)
		}
		truth := map[string][]entry{}
		var box, words string
		var uid int64
		var system int16
		_, err = pgx.ForEachRow(rows, []any{&box, &uid, &system, &words}, func() error {
			flags := mailbox.Flags{System: mailbox.SystemFlags(system), Keywords: words}
			truth[box] = append(truth[box], entry{imap.UID(uid), string(flags.Append(nil))})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return truth
	}
}

var letterID = regexp.MustCompile(`^letter-\d+`)

// found returns the letters in all mailboxes, read through different nodes.
func (s *Storm) found(t *testing.T) map[string][]found {
	t.Helper()
	all := map[string][]found{}
	for i, box := range loadBoxes {
		c, err := imapclient.DialInsecure(s.Nodes[i%len(s.Nodes)].IMAP, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.Login(User, Password).Wait(); err != nil {
			t.Fatal(err)
		}
		if Select(t, c, box).NumMessages == 0 {
			continue
		}
		list, err := c.Fetch(imap.SeqSet{{Start: 1}}, &imap.FetchOptions{UID: true, Flags: true, Envelope: true}).Collect()
		if err != nil {
			t.Fatalf("FETCH: %v", err)
		}
		for _, m := range list {
			id := letterID.FindString(m.Envelope.MessageID)
			all[id] = append(all[id], found{box, m.UID, m.Flags})
		}
	}
	return all
}
