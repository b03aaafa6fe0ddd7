package probe

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A fakeMail is the mail that several fake nodes show.
type fakeMail struct {
	mu      sync.Mutex
	boxes   map[string]*fakeBox
	uid     int
	made    int // number of mailboxes created
	deleted int // number of mailboxes deleted
}

// counted reports whether n mailboxes were created, and all of them deleted.
func (m *fakeMail) counted(n int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.made == n && m.deleted == n
}

// A fakeBox is one mailbox.
type fakeBox struct {
	messages []*fakeMessage
	conns    []*fakeConn // connections that have it selected
}

// names returns the names of all mailboxes.
func (m *fakeMail) names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.boxes))
}

type fakeMessage struct {
	uid     int
	id      string
	deleted bool
}

// A fakeNode is a server with faults.
type fakeNode struct {
	mail   *fakeMail
	addr   string
	idles  bool
	silent string // a word of the responses that it withholds, such as EXISTS
	stale  bool   // it reports another message before the probe's
	lags   bool   // a search finds a message only after its second report, made during the first search
	dies   string // a command at which it closes the connection, or telling
	hangs  string // a command that it never answers
	bye    string // its BYE when it closes the connection

	mu     sync.Mutex
	away   bool   // it closes each connection immediately
	refuse string // a command that it refuses
	with   string // the text of the refusal
	conns  []net.Conn
	dials  int
}

// refusing makes a node refuse a command from now on. With an empty command, the node refuses none.
func (n *fakeNode) refusing(command, with string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refuse, n.with = command, with
}

// refusal returns the answer to a refused command, or nothing.
func (n *fakeNode) refusal(command string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.refuse == "" || !strings.HasPrefix(command, n.refuse) {
		return ""
	}
	return "NO " + n.with
}

// leave ends all connections. The node accepts no new ones until back is called.
func (n *fakeNode) leave() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.away = true
	for _, c := range n.conns {
		c.Close()
	}
	n.conns = nil
}

func (n *fakeNode) back() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.away = false
}

// tries returns the number of connections so far.
func (n *fakeNode) tries() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials
}

// admit reports whether to serve a connection.
func (n *fakeNode) admit(nc net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dials++
	if !n.away {
		n.conns = append(n.conns, nc)
	}
	return !n.away
}

// telling is a value of fakeNode.dies: the node closes the connection instead of sending a report
// in IDLE.
const telling = "telling"

// start serves until the test ends, and returns the Node for a probe.
func (n *fakeNode) start(t *testing.T) Node {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.addr = l.Addr().String()
	var conns sync.WaitGroup
	conns.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			conns.Go(func() {
				defer nc.Close()
				if !n.admit(nc) {
					return
				}
				(&fakeConn{node: n, w: nc, r: bufio.NewReader(nc)}).serve()
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		conns.Wait() // the probe has closed all its connections
	})
	return Node{Name: n.addr, Addr: n.addr, Security: Plain}
}

type fakeConn struct {
	node    *fakeNode
	w       net.Conn
	r       *bufio.Reader
	box     *fakeBox // the selected mailbox, or nil
	pending []string // guarded by mail.mu, as is idling
	idling  bool

	searched string // the last Message-ID, on a node that lags
}

// tell sends a response to a connection: immediately if the connection is in IDLE, otherwise during
// the next command. The caller holds the lock.
func (c *fakeConn) tell(line string) {
	if c.node.silent != "" && strings.Contains(line, c.node.silent) {
		return
	}
	c.pending = append(c.pending, line)
	if c.idling && c.node.dies == telling {
		c.w.Close()
	}
	if c.idling {
		c.flush()
	}
}

func (c *fakeConn) flush() {
	for _, line := range c.pending {
		fmt.Fprintf(c.w, "* %s\r\n", line)
	}
	c.pending = nil
}

func (b *fakeBox) tell(format string, args ...any) {
	for _, c := range b.conns {
		c.tell(fmt.Sprintf(format, args...))
	}
}

// number returns the sequence number of the first message with a property, or 0.
func (b *fakeBox) number(is func(*fakeMessage) bool) int {
	return slices.IndexFunc(b.messages, is) + 1
}

var (
	literalSize = regexp.MustCompile(`\{(\d+)\}$`)
	messageID   = regexp.MustCompile(`<[a-z2-7]{26}@probe\.invalid>`)
)

// serve answers the commands of a probe.
func (c *fakeConn) serve() {
	m := c.node.mail
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		c.unselect()
	}()
	fmt.Fprint(c.w, "* OK [CAPABILITY IMAP4rev1 "+c.node.caps()+"] here\r\n")
	for {
		line, err := c.r.ReadString('\n')
		if err != nil {
			return
		}
		tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		if d := c.node.dies; d != "" && strings.HasPrefix(command, d) {
			if c.node.bye != "" {
				fmt.Fprintf(c.w, "* BYE %s\r\n", c.node.bye)
			}
			return
		}
		if h := c.node.hangs; h != "" && strings.HasPrefix(command, h) {
			io.Copy(io.Discard, c.r)
			return
		}
		status := c.node.refusal(command)
		if status == "" {
			status = c.answer(tag, command)
		}
		if status == "" {
			return
		}
		m.mu.Lock()
		c.flush()
		fmt.Fprintf(c.w, "%s %s\r\n", tag, status)
		m.mu.Unlock()
	}
}

func (n *fakeNode) caps() string {
	if n.idles {
		return "IDLE"
	}
	return "X-NONE"
}

// add creates a mailbox. The caller holds the lock.
func (m *fakeMail) add(name string) {
	m.boxes[name] = new(fakeBox)
	m.made++
}

// remove deletes a mailbox and ends the connections that have it selected, as Starling does. The
// caller holds the lock.
func (m *fakeMail) remove(name string) {
	for _, c := range m.boxes[name].conns {
		c.w.Close()
	}
	delete(m.boxes, name)
	m.deleted++
}

// unselect leaves the selected mailbox. The caller holds the lock.
func (c *fakeConn) unselect() {
	if c.box != nil {
		c.box.conns = slices.DeleteFunc(c.box.conns, func(o *fakeConn) bool { return o == c })
		c.box = nil
	}
}

func unquote(s string) string { return strings.Trim(s, `"`) }

// answer runs a command and returns its status, or nothing to end the connection.
func (c *fakeConn) answer(tag, command string) string {
	m := c.node.mail
	m.mu.Lock()
	defer m.mu.Unlock()
	switch name, rest, _ := strings.Cut(command, " "); name {
	case "CAPABILITY":
		fmt.Fprintf(c.w, "* CAPABILITY IMAP4rev1 %s\r\n", c.node.caps())
	case "LOGIN":
		if !strings.Contains(rest, `"secret"`) {
			return "NO [AUTHENTICATIONFAILED] no such user or password"
		}
	case "CREATE":
		if m.boxes[unquote(rest)] != nil {
			return "NO it is there already"
		}
		m.add(unquote(rest))
	case "DELETE":
		if m.boxes[unquote(rest)] == nil {
			return "NO [NONEXISTENT] there is none"
		}
		m.remove(unquote(rest))
	case "LIST":
		_, pattern, _ := strings.Cut(rest, " ")
		for name := range m.boxes {
			if strings.HasPrefix(name, strings.TrimSuffix(unquote(pattern), "*")) {
				fmt.Fprintf(c.w, "* LIST () NIL %q\r\n", name)
			}
		}
	case "CLOSE":
		c.unselect()
	case "SELECT":
		c.unselect()
		b := m.boxes[unquote(rest)]
		if b == nil {
			return "NO [NONEXISTENT] there is none"
		}
		c.box, b.conns, c.pending = b, append(b.conns, c), nil
		fmt.Fprintf(c.w, "* %d EXISTS\r\n", len(b.messages))
	case "APPEND":
		return c.appendMessage(rest)
	case "SEARCH":
		id := messageID.FindString(rest)
		if c.node.lags && c.searched != id {
			c.searched = id
			c.tell(fmt.Sprintf("%d EXISTS", len(c.box.messages)))
			break
		}
		if n := c.box.number(func(x *fakeMessage) bool { return x.id == id }); n > 0 {
			fmt.Fprintf(c.w, "* SEARCH %d\r\n", n)
		}
	case "UID":
		return c.uid(rest)
	case "EXPUNGE":
		for {
			n := c.box.number(func(x *fakeMessage) bool { return x.deleted })
			if n == 0 {
				break
			}
			c.box.messages = slices.Delete(c.box.messages, n-1, n)
			c.box.tell("%d EXPUNGE", n)
		}
	case "IDLE":
		return c.idle()
	case "LOGOUT":
		fmt.Fprintf(c.w, "* BYE good-bye\r\n%s OK done\r\n", tag)
		return ""
	}
	return "OK done"
}

func (c *fakeConn) appendMessage(rest string) string {
	m := c.node.mail
	size := literalSize.FindStringSubmatch(rest)
	if size == nil {
		return "BAD no literal"
	}
	name, _, _ := strings.Cut(rest, " ")
	b := m.boxes[unquote(name)]
	if b == nil {
		return "NO [TRYCREATE] there is none"
	}
	var n int
	fmt.Sscan(size[1], &n)
	fmt.Fprint(c.w, "+ go on\r\n")
	text := make([]byte, n+2)
	if _, err := io.ReadFull(c.r, text); err != nil {
		return ""
	}
	add := func(id string) {
		m.uid++
		b.messages = append(b.messages, &fakeMessage{uid: m.uid, id: id})
		b.tell("%d EXISTS", len(b.messages))
	}
	if c.node.stale {
		add("<another@example.org>")
	}
	add(messageID.FindString(string(text)))
	return "OK appended"
}

func (c *fakeConn) uid(rest string) string {
	b := c.box
	name, rest, _ := strings.Cut(rest, " ")
	if name == "SEARCH" {
		id := messageID.FindString(rest)
		for _, x := range b.messages {
			if x.id == id {
				fmt.Fprintf(c.w, "* SEARCH %d\r\n", x.uid)
			}
		}
		return "OK done"
	}
	var uid int
	fmt.Sscan(rest, &uid)
	n := b.number(func(x *fakeMessage) bool { return x.uid == uid })
	if n == 0 {
		return "OK nothing"
	}
	flag := `\Flagged`
	if strings.Contains(rest, `\Deleted`) {
		flag = `\Flagged \Deleted`
		b.messages[n-1].deleted = true
	}
	b.tell(`%d FETCH (FLAGS (%s))`, n, flag)
	if c.node.stale && b.messages[n-1].deleted { // the number of the probe's message falls before it is expunged
		b.messages = b.messages[1:]
		b.tell("1 EXPUNGE")
	}
	return "OK done"
}

// idle waits for DONE. The caller holds the lock, which is released while waiting.
func (c *fakeConn) idle() string {
	m := c.node.mail
	c.idling = true
	c.flush()
	fmt.Fprint(c.w, "+ idling\r\n")
	m.mu.Unlock()
	_, err := c.r.ReadString('\n')
	m.mu.Lock()
	c.idling = false
	if err != nil {
		return ""
	}
	return "OK done"
}
