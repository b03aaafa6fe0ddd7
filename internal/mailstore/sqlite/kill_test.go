package sqlite

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/goroutines"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// killDir names the environment variable that makes the test binary a child process of TestKill.
const killDir = "STARLING_TEST_KILL_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(killDir); dir != "" {
		if err := killedChild(dir, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goroutines.RunTests(m)
}

// TestKill tests promise P2 of docs/internals/architecture.md. A child process appends, flags, moves and
// expunges in many goroutines, and reports each step before it begins and after its
// acknowledgement. It is killed at a random moment, many times. All acknowledged changes must be
// there, no UID may ever name another message, and Check may find only leftover blobs.
func TestKill(t *testing.T) {
	const rounds = 5
	dir := t.TempDir()
	k := &killed{mails: make(map[string]*fate), uids: make(map[string]string)}
	s := open(t, Options{Dir: dir, Inline: 2000})
	a, inbox := account(t, s, "ada")
	other, err := s.Create(t.Context(), a, "other", nil)
	if err != nil {
		t.Fatal(err)
	}
	boxes := []mailbox.ID{inbox, other.ID}
	for round := range rounds {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		k.run(t, dir, round)
		s = open(t, Options{Dir: dir, Inline: 2000})
		k.verify(t, s, a, boxes)
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	t.Logf("%d messages, %d acknowledged steps", len(k.mails), k.acknowledged)
}

// killed records the reports of the child processes in the parent process.
type killed struct {
	mails        map[string]*fate  // by token
	uids         map[string]string // "box uid" -> token; entries are never removed
	acknowledged int
}

// A fate is the acknowledged state of a message, and the step that has begun but was not
// acknowledged, if there is one.
type fate struct {
	box, uid string // "" while it is in no mailbox
	seen     bool
	begun    string // "", or the step
	to       string // destination of the append or move that began
}

// run starts a child on the data directory and kills it.
func (k *killed) run(t *testing.T, dir string, round int) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), killDir+"="+dir, fmt.Sprintf("STARLING_TEST_KILL_ROUND=%d", round))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	if !lines.Scan() { // "ready"
		t.Fatal("the child said nothing")
	}
	kill := time.AfterFunc(time.Duration(rand.IntN(400_000))*time.Microsecond, func() { cmd.Process.Kill() })
	defer kill.Stop()
	for lines.Scan() {
		k.note(t, strings.Fields(lines.Text()))
	}
	cmd.Wait()
}

// note records a report: "begin STEP TOKEN BOX" or "done STEP TOKEN BOX UID". The kill may have cut
// off the last line.
func (k *killed) note(t *testing.T, f []string) {
	switch {
	case len(f) == 4 && f[0] == "begin":
		m := k.mails[f[2]]
		if m == nil {
			m = &fate{}
			k.mails[f[2]] = m
		}
		m.begun, m.to = f[1], f[3]
	case len(f) == 6 && f[0] == "done" && f[5] == ".":
		m := k.mails[f[2]]
		m.begun = ""
		k.acknowledged++
		switch f[1] {
		case "append", "move":
			m.box, m.uid = f[3], f[4]
			k.announce(t, m.box, m.uid, f[2])
		case "flag":
			m.seen = true
		case "expunge":
			m.box, m.uid = "", ""
		}
	}
}

// announce records the UID of a message that a client has seen.
func (k *killed) announce(t *testing.T, box, uid, token string) {
	key := box + " " + uid
	if old, ok := k.uids[key]; ok && old != token {
		t.Errorf("mailbox and UID %s named message %s before, and now message %s", key, old, token)
	}
	k.uids[key] = token
}

// verify compares the store with the acknowledged changes.
func (k *killed) verify(t *testing.T, s *Store, a mailbox.AccountID, boxes []mailbox.ID) {
	type place struct {
		box, uid string
		seen     bool
	}
	have := make(map[string]place)
	for _, box := range boxes {
		var p mailstore.Page
		if err := s.Page(context.Background(), box, imap.UIDSet{{Start: 1, Stop: maxUID}}, mailstore.FieldFlags|mailstore.FieldStructure, 1<<20, &p); err != nil {
			t.Fatal(err)
		}
		snap, err := s.Snapshot(context.Background(), box)
		if err != nil {
			t.Fatal(err)
		}
		for key := range k.uids {
			if b, uid, _ := strings.Cut(key, " "); b == box.String() && number32(uid) >= snap.Counts.UIDNext {
				t.Errorf("UIDNEXT is %d, but clients already know UID %s", snap.Counts.UIDNext, uid)
			}
		}
		for _, r := range p.Rows {
			text := string(body(t, s, box, r.UID))
			token := text[strings.LastIndex(text, "\n")+1:]
			if _, twice := have[token]; twice {
				t.Errorf("message %s is there twice", token)
			}
			have[token] = place{box.String(), fmt.Sprint(uint32(r.UID)), r.Flags.System&mailbox.Seen != 0}
			k.announce(t, box.String(), fmt.Sprint(uint32(r.UID)), token)
		}
	}
	for token, m := range k.mails {
		p, there := have[token]
		was := m.box != "" && there && p.box == m.box && p.uid == m.uid && p.seen == m.seen
		ok := was || m.box == "" && !there
		switch m.begun { // the unacknowledged step may have happened
		case "append":
			ok = ok || there && p.box == m.to
		case "flag":
			ok = ok || there && p.box == m.box && p.uid == m.uid && p.seen
		case "move":
			ok = ok || there && p.box == m.to && p.seen == m.seen
		case "expunge":
			ok = ok || !there || p.box == m.box && p.uid == m.uid // the message may still be there: the child sets \Deleted first
		}
		if !ok {
			t.Errorf("message %s: acknowledged %+v, found %+v %v", token, *m, p, there)
		}
		// The next child begins from the state found here.
		*m = fate{box: p.box, uid: p.uid, seen: p.seen}
	}
	for token := range have {
		if k.mails[token] == nil {
			t.Errorf("message %q was never begun", token)
		}
	}
	for _, f := range check(t, s, true) {
		if !strings.Contains(f.What, "blob") || !f.Repaired { // a blob whose append was not committed
			t.Errorf("check: %+v", f)
		}
	}
	if was, is, err := s.RecountQuota(context.Background(), a, false); err != nil || was != is {
		t.Errorf("quota %+v, counted %+v, %v", was, is, err)
	}
}

func number32(s string) imap.UID {
	var n uint32
	fmt.Sscan(s, &n)
	return imap.UID(n)
}

// killedChild changes a data directory until it is killed.
func killedChild(dir string, out io.Writer) error {
	ctx := context.Background()
	// With a small reserve SQLite's log stays small, so there are many checkpoints.
	o := Options{Dir: dir, Inline: 2000, Reserve: 1 << 20, MaintainEvery: 20 * time.Millisecond, DeletedRetention: time.Second}
	if round, _ := strconv.Atoi(os.Getenv("STARLING_TEST_KILL_ROUND")); round%2 == 1 {
		o.largeCopy = 1
	}
	s, err := Open(ctx, o)
	if err != nil {
		return err
	}
	u, err := s.User(ctx, "ada")
	if err != nil {
		return err
	}
	list, err := s.List(ctx, u.Account)
	if err != nil {
		return err
	}
	c := &child{s: s, out: out}
	c.say("ready")
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for n := 0; ; n++ {
				token := fmt.Sprintf("%s-%d-%d", os.Getenv("STARLING_TEST_KILL_ROUND"), w, n)
				if err := c.life(ctx, token, list[(w+n)%2].ID, list[(w+n+1)%2].ID, n); err != nil {
					c.say("failed %v", err)
					return
				}
			}
		})
	}
	wg.Wait()
	return nil
}

// A child reports its steps to the parent process. It writes each line in one call, so that lines
// of different goroutines do not mix.
type child struct {
	s   *Store
	mu  sync.Mutex
	out io.Writer
}

func (c *child) say(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.out, format+"\n", args...)
}

// life appends a message and changes it.
func (c *child) life(ctx context.Context, token string, box, other mailbox.ID, n int) error {
	size := []int{300, 300, 300, 6000}[n%4] // sometimes large enough for a blob
	d, err := c.s.Receive(ctx, strings.NewReader(string(mail(n, size))+token), 1<<20)
	if err != nil {
		return err
	}
	c.say("begin append %s %s", token, box)
	out, err := c.s.Append(ctx, box, []mailstore.Incoming{{Draft: d}})
	d.Discard()
	if err != nil {
		return err
	}
	uid := out.Change.Added
	c.say("done append %s %s %s .", token, box, uid)
	if n%2 == 0 {
		c.say("begin flag %s %s", token, box)
		if _, err := c.s.UpdateFlags(ctx, box, uid, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen)}); err != nil {
			return err
		}
		c.say("done flag %s %s %s .", token, box, uid)
	}
	if n%3 == 0 {
		c.say("begin move %s %s", token, other)
		out, err := c.s.Move(ctx, box, other, uid)
		if err != nil {
			return err
		}
		box, uid = other, out.Dest
		c.say("done move %s %s %s .", token, box, uid)
	}
	if n%4 != 1 {
		c.say("begin expunge %s %s", token, box)
		if _, err := c.s.UpdateFlags(ctx, box, uid, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
			return err
		}
		if _, err := c.s.Expunge(ctx, box, uid); err != nil {
			return err
		}
		c.say("done expunge %s %s %s .", token, box, uid)
	}
	return nil
}
