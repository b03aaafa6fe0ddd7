package durable_test

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// These environment variables make the test binary a child process. The first one has the place of
// the store: "FOLDER" for SQLite, "FOLDER URL" for PostgreSQL. The second one has the node's name.
const (
	childStore = "STARLING_TEST_DURABLE_STORE"
	childNode  = "STARLING_TEST_DURABLE_NODE"
)

// openStore opens the store of child processes.
func openStore(ctx context.Context, where string, publish mailstore.Publish) (mailstore.Store, error) {
	if dir, url, ok := strings.Cut(where, " "); ok {
		return openPostgres(ctx, url, dir, publish)
	}
	return sqlite.Open(ctx, sqlite.Options{Dir: where, Publish: publish})
}

// child writes to all mailboxes and serves a group, until it is killed. It reports each event
// before the event counts as handled.
func child(ctx context.Context, where, node string) error {
	bus := eventbus.New(eventbus.Options{})
	s, err := openStore(ctx, where, bus.Publish)
	if err != nil {
		return err
	}
	o := brief
	o.Sources, o.Node, o.Bus = s.GroupSources(), node, bus
	err = durable.New(o).Serve(durable.Group{Name: "killed", Handle: func(_ context.Context, d durable.Delivery) error {
		var b strings.Builder
		for _, e := range d.Events {
			fmt.Fprintln(&b, "handled", e.Mailbox, e.Change.Prev, e.Change.ModSeq, d.Fence, node)
		}
		_, err := os.Stdout.WriteString(b.String())
		return err
	}})
	if err != nil {
		return err
	}
	u, err := s.User(ctx, "ada")
	if err != nil {
		return err
	}
	boxes, err := s.List(ctx, u.Account)
	if err != nil {
		return err
	}
	fmt.Println("ready")
	var writers sync.WaitGroup
	for i := range 4 {
		writers.Go(func() {
			for n := i; ; n++ {
				c, err := write(ctx, s, boxes[n%len(boxes)].ID)
				if err != nil {
					fmt.Fprintln(os.Stderr, err)
					return
				}
				fmt.Println("written", c.Mailbox, c.Prev, c.ModSeq, 0, node)
			}
		})
	}
	writers.Wait()
	return nil
}

// write adds a message.
func write(ctx context.Context, s mailstore.Store, box mailbox.ID) (*mailbox.Change, error) {
	d, err := s.Receive(ctx, strings.NewReader("Subject: durable\r\n\r\n"), 1<<20)
	if err != nil {
		return nil, err
	}
	defer d.Discard()
	a, err := s.Append(ctx, box, []mailstore.Incoming{{Draft: d}})
	return a.Change, err
}

// A report is one line of a child's output. A line that the kill has cut off is ignored.
type report struct {
	what, box    string
	prev, modseq mailbox.ModSeq
	fence        int64
	node         string
}

// start starts a child, which sends its reports to c until it is killed.
func start(t *testing.T, where, node string, c chan<- report) (kill func()) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childStore+"="+where, childNode+"="+node)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	// The first line need not be "ready": the group may report an event of an earlier child before it.
	output := bufio.NewReader(out)
	if _, err := output.Peek(1); err != nil {
		cmd.Wait()
		t.Fatal("the child said nothing")
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		lines := bufio.NewScanner(output)
		for lines.Scan() {
			var r report
			if n, _ := fmt.Sscan(lines.Text(), &r.what, &r.box, &r.prev, &r.modseq, &r.fence, &r.node); n == 6 {
				c <- r
			}
		}
		cmd.Wait()
	}()
	return sync.OnceFunc(func() {
		cmd.Process.Kill()
		<-ended
	})
}

// prepare creates a user with two mailboxes, and the group. It returns the ModSeqs of the
// mailboxes.
func prepare(t *testing.T, where string) map[string]mailbox.ModSeq {
	t.Helper()
	s, err := openStore(t.Context(), where, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	sources := s.GroupSources()
	if len(sources) == 0 {
		t.Skip("the store does not support durable groups")
	}
	if _, err := s.AddUser(t.Context(), mailbox.User{Name: "ada"}, []mailstore.NewMailbox{{Name: "other"}}); err != nil {
		t.Fatal(err)
	}
	l, err := sources[0].LeaseGroup(t.Context(), "killed", "test", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if err := sources[0].ReleaseGroup(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	return modseqs(t, s)
}

func modseqs(t *testing.T, s mailstore.Store) map[string]mailbox.ModSeq {
	t.Helper()
	u, err := s.User(t.Context(), "ada")
	if err != nil {
		t.Fatal(err)
	}
	boxes, err := s.List(t.Context(), u.Account)
	if err != nil {
		t.Fatal(err)
	}
	m := make(map[string]mailbox.ModSeq)
	for _, b := range boxes {
		m[b.ID.String()] = b.ModSeq
	}
	return m
}

// follows reports whether a change from prev is the next one after last. If a kill has cut a commit in two, the
// store makes its mod-sequences jump.
func follows(prev, last mailbox.ModSeq) bool {
	const jump = 1 << 32
	return prev >= last && (prev-last)%jump == 0
}

// verify handles the rest of the events. Then every change of the store must have been handled, in
// order, although some may have been handled twice.
func verify(t *testing.T, where, node string, since map[string]mailbox.ModSeq, reports []report) {
	t.Helper()
	bus := eventbus.New(eventbus.Options{})
	s, err := openStore(t.Context(), where, bus.Publish)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c := make(chan report, 1000)
	o := brief
	o.Sources, o.Node, o.Bus = s.GroupSources(), node, bus
	r := durable.New(o)
	defer r.Close(context.Background())
	err = r.Serve(durable.Group{Name: "killed", Handle: func(_ context.Context, d durable.Delivery) error {
		for _, e := range d.Events {
			c <- report{"handled", e.Mailbox.String(), e.Change.Prev, e.Change.ModSeq, d.Fence, node}
		}
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	// Changes that were handled before the last kill are not delivered again. Therefore one more
	// change in each mailbox shows that all earlier changes were handled.
	u, err := s.User(t.Context(), "ada")
	if err != nil {
		t.Fatal(err)
	}
	boxes, err := s.List(t.Context(), u.Account)
	if err != nil {
		t.Fatal(err)
	}
	last := make(map[string]mailbox.ModSeq)
	for _, b := range boxes {
		change, err := write(t.Context(), s, b.ID)
		if err != nil {
			t.Fatal(err)
		}
		last[b.ID.String()] = change.ModSeq
	}
	for missing := len(last); missing > 0; {
		select {
		case r := <-c:
			reports = append(reports, r)
			if r.modseq == last[r.box] {
				missing--
			}
		case <-time.After(time.Minute):
			t.Fatal("the last change was not handled")
		}
	}
	// The reports of several processes arrive in any order. The numbers of their leases give the
	// right order.
	slices.SortStableFunc(reports, func(a, b report) int { return cmp.Compare(a.fence, b.fence) })
	handled, repeated := 0, 0
	for _, r := range reports {
		switch {
		case r.what != "handled":
		case follows(r.prev, since[r.box]):
			since[r.box] = r.modseq
			handled++
		case r.prev > since[r.box]:
			t.Fatalf("change %d was handled after %d", r.modseq, since[r.box])
		default:
			repeated++
		}
	}
	for box, m := range last {
		if since[box] != m {
			t.Errorf("mailbox %s: handled up to %d of %d", box, since[box], m)
		}
	}
	for _, r := range reports {
		if r.what == "written" && r.modseq > last[r.box] {
			t.Errorf("acknowledged change %d is lost", r.modseq)
		}
	}
	t.Logf("%d changes handled, %d of them repeated", handled, repeated)
}

// TestKillSQLite kills the process at random points of a write or of the group's work. The group
// handles every committed change.
func TestKillSQLite(t *testing.T) {
	dir := t.TempDir()
	since := prepare(t, dir)
	c := make(chan report, 1<<16)
	var reports []report
	for range 3 {
		kill := start(t, dir, "only", c)
		reports = append(reports, <-c)
		moment := time.NewTimer(rand.N(300 * time.Millisecond))
		for going := true; going; {
			select {
			case r := <-c:
				reports = append(reports, r)
			case <-moment.C:
				going = false
			}
		}
		kill()
	}
	verify(t, dir, "only", since, append(reports, rest(c)...))
}

// rest returns the reports that wait in c.
func rest(c <-chan report) (list []report) {
	for len(c) > 0 {
		list = append(list, <-c)
	}
	return list
}

// TestKillHolder uses three processes with one PostgreSQL, and kills the process that has the
// group's lease during its work. Another process takes over, and no event is skipped.
func TestKillHolder(t *testing.T) {
	where := t.TempDir() + " " + database(t)
	since := prepare(t, where)
	c := make(chan report, 1<<16)
	kill := make(map[string]func())
	for i := range 3 {
		node := fmt.Sprint("node", i)
		kill[node] = start(t, where, node, c)
		defer kill[node]()
	}
	var reports []report
	// handler waits until events are handled by a node other than the given one, and returns the
	// name of the handling node.
	handler := func(last string) string {
		t.Helper()
		late := time.After(time.Minute)
		for {
			select {
			case r := <-c:
				reports = append(reports, r)
				if r.what == "handled" && r.node != last {
					return r.node
				}
			case <-late:
				t.Fatalf("no node has taken over from %q", last)
			}
		}
	}
	first := handler("")
	kill[first]()
	kill[handler(first)]()
	for _, k := range kill {
		k()
	}
	verify(t, where, "last", since, append(reports, rest(c)...))
}
