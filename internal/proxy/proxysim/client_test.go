package proxysim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// giveUp is the time after which a client no longer waits for a response.
const giveUp = 90 * time.Second

// A client is one connection of a mail program. One goroutine at a time calls its methods.
type client struct {
	*imaptest.Conn
	tags    int
	arrived chan struct{} // has a value after new input

	mu         sync.Mutex
	lines      []line
	incomplete string           // the beginning of the next line
	picture    imaptest.Picture // the selected mailbox, as the responses show it
	complaints []string         // about responses that do not fit the picture
}

// A line is a response, or a line of a message.
type line struct {
	text string
	at   time.Time
}

func newClient() *client {
	c := &client{Conn: imaptest.NewConn(), arrived: make(chan struct{}, 1)}
	c.Tap = func(data []byte) { c.receive(string(data)) }
	c.Ended = func() { c.receive("") }
	c.picture.Complain = func(line, why string) { c.complaints = append(c.complaints, line+": "+why) }
	c.picture.Select()
	c.picture.Removing = true // all commands use UIDs
	return c
}

func (c *client) receive(data string) {
	c.mu.Lock()
	texts := strings.Split(c.incomplete+data, "\r\n")
	c.incomplete = texts[len(texts)-1]
	for _, text := range texts[:len(texts)-1] {
		c.lines = append(c.lines, line{text, time.Now()})
		c.picture.Hear(text)
	}
	c.mu.Unlock()
	select {
	case c.arrived <- struct{}{}:
	default:
	}
}

// position returns the index of the next line.
func (c *client) position() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.lines)
}

// describe returns the number of messages that the client counts, and its complaints.
func (c *client) describe() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprint(len(c.picture.UIDs), " messages ", c.complaints)
}

// find returns the lines from a position up to the first one that matches, or nil.
func (c *client) find(from int, matches func(text string) bool) []line {
	c.mu.Lock()
	defer c.mu.Unlock()
	lines := c.lines[from:]
	i := slices.IndexFunc(lines, func(l line) bool { return matches(l.text) })
	if i < 0 {
		return nil
	}
	return lines[:i+1]
}

// await is find, but waits for a match until the connection ends or the client gives up.
func (c *client) await(from int, matches func(text string) bool) []line {
	timeout := time.NewTimer(giveUp)
	defer timeout.Stop()
	for {
		closed := c.Closed()
		lines := c.find(from, matches)
		if lines != nil || closed {
			return lines
		}
		select {
		case <-c.arrived:
		case <-timeout.C:
			return nil
		}
	}
}

func (c *client) isClosedWithoutBye() bool {
	return c.Closed() && c.find(0, hasPrefix("* BYE")) == nil
}

func hasPrefix(prefix string) func(text string) bool {
	return func(text string) bool { return strings.HasPrefix(text, prefix) }
}

// A request is a command that was sent.
type request struct {
	tag      string // with the space behind it
	position int
}

func (c *client) send(command string) request {
	c.tags++
	r := request{tag: fmt.Sprintf("t%d ", c.tags), position: c.position()}
	c.Send(r.tag + command + "\r\n")
	return r
}

// run runs a command, and returns the gist of its answer.
func (c *client) run(command string) string { return c.answer(c.send(command)) }

// facts matches the parts of an answer that must not depend on the proxy. Only the last command of a
// run asks for UID and FLAGS.
var facts = regexp.MustCompile(`^(?:Subject: [\w -]+|\* SEARCH[ \d]*|\* \d+ FETCH \(UID \d+ FLAGS \([^)]*\)|\* BYE)`)

var withoutRecent = strings.NewReplacer(` \Recent`, "", `\Recent `, "", `\Recent`, "")

// noAnswer is the result of a command that gets no tagged response.
const noAnswer = "no answer"

// answer waits for a tagged response. It returns its status, and the facts before it.
func (c *client) answer(r request) string {
	lines := c.await(r.position, hasPrefix(r.tag))
	if lines == nil {
		return noAnswer
	}
	var gist []string
	for _, l := range lines {
		if fact := facts.FindString(l.text); fact != "" {
			gist = append(gist, withoutRecent.Replace(fact))
		}
	}
	status := strings.Fields(lines[len(lines)-1].text)[1]
	return strings.Join(append(slices.Compact(gist), status), "; ")
}

// idle begins IDLE.
func (c *client) idle() {
	from := c.position()
	c.Send("idle IDLE\r\n")
	c.await(from, hasPrefix("+ "))
}

// done ends IDLE.
func (c *client) done() {
	from := c.position()
	c.Send("DONE\r\n")
	c.await(from, hasPrefix("idle "))
}
