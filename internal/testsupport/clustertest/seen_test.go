package clustertest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// A seenClient is an IMAP client of a user who has opened a mailbox of alice.
type seenClient struct {
	t        *testing.T
	user     string
	conn     *imaptest.Conn
	picture  imaptest.Picture
	buf      string
	tags     int
	idle     string // tag of the IDLE in progress
	validity string // UIDVALIDITY
	log      []string
}

func newSeenClient(t *testing.T, in *instance, user string, qresync bool) *seenClient {
	c := &seenClient{t: t, user: user, conn: in.listener.Connect()}
	c.picture.QResync = qresync
	c.picture.Complain = func(line, why string) {
		t.Fatalf("%s: %s: %s\n%s", c.user, line, why, strings.Join(c.log, "\n"))
	}
	c.say("LOGIN " + user + " x")
	if qresync {
		c.say("ENABLE QRESYNC")
	}
	c.open()
	return c
}

// box returns the name of the mailbox for the client's user.
func (c *seenClient) box() string {
	if c.user == "alice" {
		return "Work"
	}
	return `"Other Users/alice/Work"`
}

// open selects the mailbox. A client that knows it resynchronises.
func (c *seenClient) open() {
	resync := c.picture.QResync && c.picture.ModSeq > 0
	if resync {
		c.say("FETCH 1:* (UID FLAGS)") // Resynced needs the UIDs of all messages but the newest
	} else {
		c.picture.Forget()
	}
	c.picture.Select()
	if !resync {
		c.say("SELECT " + c.box())
		c.say("FETCH 1:* (UID FLAGS)")
		return
	}
	before := len(c.log)
	c.say(fmt.Sprintf("SELECT %s (QRESYNC (%s %d))", c.box(), c.validity, c.picture.ModSeq))
	if slices.ContainsFunc(c.log[before:], func(line string) bool { return strings.Contains(line, "[NOMODSEQ]") }) {
		c.picture.Forget() // \Seen is private now, so the mailbox has no mod-sequences any more
		c.open()
		return
	}
	c.picture.Resynced()
}

// say sends a command and handles the responses up to the tagged one, which it returns.
func (c *seenClient) say(command string) string {
	c.t.Helper()
	c.hear("")
	if c.idle != "" {
		c.conn.Send("DONE\r\n")
		c.hear(c.idle)
		c.idle = ""
	}
	c.tags++
	tag := "t" + strconv.Itoa(c.tags)
	c.log = append(c.log, "> "+command)
	c.conn.Send(tag + " " + command + "\r\n")
	c.picture.Removing = !byNumber(command)
	if command == "IDLE" {
		c.idle = tag
		return ""
	}
	return c.hear(tag)
}

// hear handles responses until the one with the given tag, or all that have arrived.
func (c *seenClient) hear(tag string) string {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		synctest.Wait()
		c.buf += c.conn.Received()
		for {
			line, rest, ok := strings.Cut(c.buf, "\r\n")
			if !ok {
				break
			}
			c.buf = rest
			c.log = append(c.log, "< "+line)
			if _, after, ok := strings.Cut(line, "[UIDVALIDITY "); ok {
				c.validity, _, _ = strings.Cut(after, "]")
			}
			if tag != "" && strings.HasPrefix(line, tag+" ") {
				c.picture.Answered(line)
				if !strings.HasPrefix(line, tag+" OK") && !strings.Contains(line, "EXPUNGEISSUED") && !strings.Contains(line, "no message has this number") {
					c.t.Fatalf("%s: %s\n%s", c.user, line, strings.Join(c.log, "\n"))
				}
				return line
			}
			c.picture.Hear(line)
		}
		if tag == "" {
			return ""
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("%s: no answer\n%s", c.user, strings.Join(c.log, "\n"))
		}
	}
}

// act sends a random command.
func (c *seenClient) act(r *rand.Rand) {
	n := strconv.Itoa(1 + r.IntN(max(1, len(c.picture.UIDs))))
	if len(c.picture.UIDs) == 0 {
		n = "*"
	}
	flag := pick(r, `\Seen`, `\Seen`, `\Seen`, `\Flagged`, `\Seen \Flagged`)
	switch what := r.IntN(20); {
	case what < 3 || n == "*":
		c.say("APPEND " + c.box() + " (" + flag + ") {8+}\r\nA: b\r\n\r\n")
	case what < 10:
		c.say("STORE " + n + " " + pick(r, "+", "-", "") + "FLAGS (" + flag + ")")
	case what < 12:
		c.say("FETCH " + n + " (UID BODY[])")
	case what == 12:
		c.say("STORE " + n + ` +FLAGS (\Deleted)`)
		c.say("EXPUNGE")
	case what == 13:
		c.say("COPY " + n + " " + c.box())
	case what == 14:
		c.say("FETCH 1:* (UID FLAGS)")
	case what == 15:
		c.open()
	case what < 18:
		c.say("NOOP")
	default:
		c.say("IDLE")
	}
}

// TestPrivateSeen lets several clients of three users change a mailbox with a private \Seen, on two
// nodes whose links fail at random. In the end, each client must have exactly the flags that a new
// client of the same user gets.
func TestPrivateSeen(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testPrivateSeen(t, seed) })
		})
	}
}

func testPrivateSeen(t *testing.T, seed uint64) {
	r := newRandom(seed, "private seen")
	w := memory.New(memory.Options{Seed: seed})
	network := NewNetwork(seed, Quality{MinDelay: 100 * time.Microsecond, MaxDelay: 20 * time.Millisecond, Drop: 0.2, Repeat: 0.2, Late: 0.2, LateDelay: 300 * time.Millisecond},
		20*time.Millisecond, 2*time.Second, nil)
	one, stop := startSharing(t, w, network, 1)
	defer stop()
	two, stop := startSharing(t, w, network, 2)
	defer stop()
	nodes := []*instance{one, two}
	users := []string{"alice", "bob", "carol"}
	for _, name := range users {
		if _, err := one.store.AddUser(t.Context(), mailbox.User{Name: name}, nil); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(5 * time.Second) // the nodes find each other
	owner, err := one.store.User(t.Context(), "alice")
	if err != nil {
		t.Fatal(err)
	}
	box, err := one.store.Create(t.Context(), owner.Account, "Work", nil)
	if err != nil {
		t.Fatal(err)
	}
	private := false
	change := func(n *instance) {
		private = !private
		if err := n.store.SetPrivateSeen(t.Context(), box.ID, private); err != nil {
			t.Fatal(err)
		}
	}
	change(one)
	if err := one.store.ChangeRights(t.Context(), mailbox.RightsChange{Mailbox: box.ID, Owner: owner.Account, To: mailbox.Grantee{Group: mailbox.Anyone},
		Add: mailbox.AllRights}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(5 * time.Second) // both nodes learn of the rights
	var clients []*seenClient
	for i := range 6 {
		clients = append(clients, newSeenClient(t, nodes[i/3], users[i%3], r.IntN(2) == 0))
	}
	for step := range 150 {
		switch n := r.IntN(25); {
		case step < 60 && n == 0, step == 60 && !private:
			change(nodes[r.IntN(2)])
		case step == 80: // from now on, the clients learn of most changes only by notifications
			for _, c := range clients {
				c.say("FETCH 1:* (UID FLAGS)")
			}
		case n < 3:
			network.Cut("n1", "n2", r.IntN(2) == 0)
			network.Cut("n2", "n1", r.IntN(2) == 0)
		}
		clients[r.IntN(len(clients))].act(r)
		time.Sleep(between(r, 0, 20*time.Millisecond))
	}
	network.Cut("n1", "n2", false)
	network.Cut("n2", "n1", false)
	time.Sleep(10 * time.Second)
	for i, c := range clients {
		c.say("NOOP")
		now := newSeenClient(t, nodes[r.IntN(2)], c.user, false)
		if len(now.picture.UIDs) != len(c.picture.UIDs) {
			t.Fatalf("client %d of %s counts %d messages, want %d", i, c.user, len(c.picture.UIDs), len(now.picture.UIDs))
		}
		unseen := 0
		for _, uid := range now.picture.UIDs {
			want := now.picture.Flags[uid]
			if got, known := c.picture.Flags[uid]; known && got != want {
				t.Errorf("client %d of %s has the flags (%s) of UID %d, want (%s); private: %v\n%s", i, c.user, got, uid, want, private, strings.Join(c.log, "\n"))
			}
			if !slices.Contains(strings.Fields(want), `\Seen`) {
				unseen++
			}
		}
		now.say("STATUS " + now.box() + " (UNSEEN)")
		if want := fmt.Sprintf("(UNSEEN %d)", unseen); !strings.Contains(strings.Join(now.log, "\n"), want) {
			t.Errorf("%s: %s, want %s", c.user, now.log[len(now.log)-2], want)
		}
		now.conn.HangUp()
	}
}
