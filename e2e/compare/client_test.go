//go:build unix

package compare

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// A client is one connection. Like a mail program, it knows the selected mailbox only from the
// responses.
type client struct {
	test *comparison
	name string
	side side
	conn *rawclient.IMAP

	view   []message // by sequence number
	idling bool
	// careless ignores the numbers in responses until the next SELECT or EXAMINE.
	careless bool
}

// A message is an entry of a view. It is zero while the client knows only that the message exists.
type message struct {
	uid   int
	flags string // sorted, in lower case, without \Recent
}

// A reply has the responses to one command.
type reply struct {
	untagged []string
	tagged   string // without the tag; empty if the connection has ended
}

func (r reply) ok() bool { return strings.HasPrefix(r.tagged, "OK") }

// find returns the first group of each match in the untagged responses.
func (r reply) find(pattern *regexp.Regexp) (list []string) {
	for _, response := range r.untagged {
		for _, m := range pattern.FindAllStringSubmatch(response, -1) {
			list = append(list, m[1])
		}
	}
	return list
}

// Servers limit a user's connections for each address. So the nodes, the direct devices and all other
// clients have an address each.
var (
	deviceAddress  = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}
	outsideAddress = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 3)}
)

// dial connects a client. If the server closes the connection at once, its first command shows that.
func (c *comparison) dial(name string, s side, from *net.TCPAddr, address string) *client {
	dialer := net.Dialer{LocalAddr: from, Timeout: responseTimeout}
	conn, err := dialer.Dial("tcp", address)
	c.must(err)
	c.Cleanup(func() { conn.Close() })
	cl := &client{test: c, name: name, side: s, conn: rawclient.NewIMAP(conn)}
	if greeting, ok := cl.read(); ok && !strings.HasPrefix(greeting, "* OK") {
		cl.fail("the greeting is %q", greeting)
	}
	return cl
}

func (c *client) close() { c.conn.Close() }

func (c *client) fail(format string, args ...any) {
	c.test.Fatalf("%s, %v: %s", c.name, c.side, fmt.Sprintf(format, args...))
}

// do runs a command. It ends an IDLE first. IDLE itself returns with OK as soon as it has begun.
func (c *client) do(command string) reply {
	c.send(command)
	return c.receive(command)
}

// send begins a command, whose reply the caller must receive.
func (c *client) send(command string) {
	c.endIdle()
	if line, _, ok := strings.Cut(command, "+}\r\n"); ok && c.test.server.syncLiterals {
		command = line + "}" // receive sends the rest
	}
	c.write("t " + command)
}

func (c *client) write(line string) {
	c.conn.SetWriteDeadline(time.Now().Add(responseTimeout))
	c.conn.WriteLine(line) // if the connection has ended, read reports it
}

// awaitMessages reads responses in IDLE until the client knows n messages.
func (c *client) awaitMessages(n int, deadline time.Time) {
	for len(c.view) < n {
		c.conn.SetReadDeadline(deadline)
		if _, err := c.conn.Reader.Peek(1); err != nil {
			c.fail("IDLE has not reported message %d within %v: %v", n, notificationBound, err)
		}
		response, _ := c.read()
		c.test.note("%-10s %-7v (in IDLE)  ->  %s", c.name, c.side, response)
		c.apply(response)
	}
}

func (c *client) endIdle() {
	if c.idling {
		c.idling = false
		c.write("DONE")
		c.receive("DONE")
	}
}

// must runs a command that must succeed.
func (c *client) must(command string) reply {
	r := c.do(command)
	if !r.ok() {
		c.fail("%.40q is refused: %q", command, r.tagged)
	}
	return r
}

// receive reads the responses to a command that was sent.
func (c *client) receive(command string) (r reply) {
	defer func() {
		line, _, _ := strings.Cut(command, "\r")
		responses := strings.ReplaceAll(strings.Join(append(slices.Clip(r.untagged), r.tagged), " | "), "\r\n", " ")
		c.test.note("%-10s %-7v %s  ->  %.600s", c.name, c.side, line, responses)
	}()
	verb, _, _ := strings.Cut(command, " ")
	opens := verb == "SELECT" || verb == "EXAMINE"
	for {
		response, ok := c.read()
		switch {
		case !ok:
			return r
		case strings.HasPrefix(response, "+") && verb == "IDLE":
			c.idling, r.tagged = true, "OK "+response
			return r
		case strings.HasPrefix(response, "+") && c.test.server.syncLiterals:
			_, mail, _ := strings.Cut(command, "+}\r\n")
			c.write(mail)
			continue
		case strings.HasPrefix(response, "t "):
			r.tagged = response[2:]
			return r
		}
		r.untagged = append(r.untagged, response)
		if opens {
			if m := numbered.FindStringSubmatch(response); m != nil && m[2] == "EXISTS" {
				c.view, c.careless = make([]message, number(m[1])), false
			}
			continue
		}
		if slices.Contains([]string{"FETCH", "STORE", "SEARCH"}, verb) && removal.MatchString(response) {
			c.fail("%q during %s", response, verb) // RFC 9051 §7.5.1
		}
		if !c.careless {
			c.apply(response)
		}
	}
}

var (
	numbered  = regexp.MustCompile(`^\* (\d+) (EXISTS|EXPUNGE|FETCH)`)
	removal   = regexp.MustCompile(`^\* (\d+ EXPUNGE|VANISHED)`)
	uidItem   = regexp.MustCompile(`[( ]UID (\d+)`)
	flagsItem = regexp.MustCompile(`[( ]FLAGS \(([^)]*)\)`)
)

// read returns one response with its literals, or false if the connection has ended.
func (c *client) read() (response string, ok bool) {
	c.conn.SetReadDeadline(time.Now().Add(responseTimeout))
	response, err := c.conn.Response()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.fail("no response within %v", responseTimeout)
	}
	return response, err == nil
}

// apply changes the view by an untagged response, and checks its numbers.
func (c *client) apply(response string) {
	if set, ok := strings.CutPrefix(response, "* VANISHED "); ok {
		c.vanish(set)
		return
	}
	m := numbered.FindStringSubmatch(response)
	if m == nil {
		return
	}
	n := number(m[1])
	switch {
	case m[2] == "EXISTS" && n >= len(c.view):
		c.view = append(c.view, make([]message, n-len(c.view))...)
	case m[2] == "EXISTS" || n < 1 || n > len(c.view):
		c.fail("%q, but the client knows %d messages", response, len(c.view))
	case m[2] == "EXPUNGE":
		c.view = slices.Delete(c.view, n-1, n)
	default:
		known := &c.view[n-1]
		flags := flagsItem.FindStringSubmatch(response)
		if uid := uidItem.FindStringSubmatch(response); uid != nil {
			if known.uid != 0 && known.uid != number(uid[1]) {
				c.fail("%q, but this message has the UID %d", response, known.uid)
			}
			if flags != nil {
				known.uid = number(uid[1])
			}
		}
		if flags != nil && known.uid != 0 {
			known.flags = normalFlags(strings.Fields(flags[1]))
		}
	}
}

// vanish removes messages by their UIDs (RFC 7162 §3.2.10.2). A UID that the client has not fetched
// yet belongs to one of the messages without a UID between its neighbours.
func (c *client) vanish(set string) {
	for _, uid := range expand(set) {
		i := slices.IndexFunc(c.view, func(m message) bool { return m.uid >= uid })
		if i < 0 {
			i = len(c.view)
		}
		if i == len(c.view) || c.view[i].uid != uid {
			i--
			if i < 0 || c.view[i].uid != 0 {
				c.fail("UID %d has vanished, but the client was not told of it", uid)
			}
		}
		c.view = slices.Delete(c.view, i, i+1)
	}
}

// known returns the view as the last command has left it, with the UIDs and flags of new messages.
// Other news in the responses to this FETCH come too late, so they are not in the result.
func (c *client) known() []message {
	list := slices.Clone(c.view)
	var fresh []int
	for i, m := range list {
		if m.uid == 0 {
			fresh = append(fresh, i+1)
		}
	}
	if len(fresh) > 0 {
		c.must("FETCH " + join(fresh) + " (UID FLAGS)")
	}
	for _, n := range fresh {
		list[n-1] = c.view[n-1]
	}
	return list
}

// numbers returns the sequence numbers of messages as a set.
func (c *client) numbers(uids []int) string {
	var list []int
	for _, uid := range uids {
		i := slices.IndexFunc(c.view, func(m message) bool { return m.uid == uid })
		if i < 0 {
			c.fail("UID %d was reported as expunged, but nobody has removed it", uid)
		}
		list = append(list, i+1)
	}
	return join(list)
}

// assume changes flags in the view, as a client does that sends STORE with .SILENT.
func (c *client) assume(uids []int, op, flags string) {
	given := strings.Fields(strings.ToLower(flags))
	for i, m := range c.view {
		if !slices.Contains(uids, m.uid) {
			continue
		}
		list := slices.DeleteFunc(strings.Fields(m.flags), func(f string) bool { return op == "" || slices.Contains(given, f) })
		if op != "-" {
			list = append(list, given...)
		}
		c.view[i].flags = normalFlags(list)
	}
}

func normalFlags(flags []string) string {
	var list []string
	for _, f := range flags {
		f = strings.ToLower(f)
		if f != `\recent` {
			list = append(list, f)
		}
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

// number returns the value of a string of digits, or 0.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}

func join(numbers []int) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", ",")
}

// expand returns the numbers of a set such as 1,3:5.
func expand(set string) (list []int) {
	for part := range strings.SplitSeq(set, ",") {
		first, last, _ := strings.Cut(part, ":")
		for n := number(first); n <= max(number(first), number(last)); n++ {
			list = append(list, n)
		}
	}
	return list
}
