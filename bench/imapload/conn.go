package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"
)

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

func quote(s string) string { return `"` + escaper.Replace(s) + `"` }

// conn is one IMAP connection. Only close is safe for concurrent use.
type conn struct {
	nc      net.Conn
	br      *bufio.Reader // nil while nothing is buffered (see park)
	line    []byte        // the last response
	tag     int
	idleTag string
	timeout time.Duration
	renew   time.Time // when the deadline of nc must be set again
	in      int64     // IMAP bytes read

	messages int // in the selected mailbox

	asked   bool // the server was asked for its capabilities
	litPlus int  // largest literal that may be sent without waiting for "+"
	several bool // one APPEND may add several messages (RFC 3502)
}

var readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 16<<10) }}

func (c *conn) close() { c.nc.Close() }

// deadline gives the next command at least the time c.timeout. Setting a deadline takes time, so it
// is not done for each command.
func (c *conn) deadline() {
	if now := time.Now(); now.After(c.renew) {
		c.nc.SetDeadline(now.Add(c.timeout + c.timeout/10))
		c.renew = now.Add(c.timeout / 10)
	}
}

// park releases the read buffer, so that an idle connection needs little memory.
func (c *conn) park() {
	if c.br != nil && c.br.Buffered() == 0 {
		c.br.Reset(nil)
		readers.Put(c.br)
		c.br = nil
		c.line = nil
	}
}

// read returns the next complete response without its CRLF. The result is valid until the next
// call. Literals are left out, although their bytes count in c.in: the text that follows a literal
// in the response directly follows its {n} in the result.
func (c *conn) read() ([]byte, error) {
	if c.br == nil {
		c.br = readers.Get().(*bufio.Reader)
		c.br.Reset(c.nc)
	}
	c.line = c.line[:0]
	for {
		part, err := c.br.ReadSlice('\n')
		c.in += int64(len(part))
		c.line = append(c.line, part...)
		if err == bufio.ErrBufferFull {
			continue
		}
		if err != nil {
			return nil, err
		}
		c.line = bytes.TrimRight(c.line, "\r\n")
		n, ok := literal(c.line)
		if !ok {
			c.track()
			return c.line, nil
		}
		m, err := io.CopyN(io.Discard, c.br, n)
		c.in += m
		if err != nil {
			return nil, err
		}
	}
}

// track updates c.messages if the last response is EXISTS or EXPUNGE.
func (c *conn) track() {
	if len(c.line) == 0 || !bytes.ContainsRune([]byte("SsEe"), rune(c.line[len(c.line)-1])) {
		return // without parsing the many FETCH responses, which end in ")"
	}
	switch n, what := numbered(c.line); what {
	case "EXISTS":
		c.messages = n
	case "EXPUNGE":
		c.messages--
	}
}

// literal returns n if line ends in {n}. Free text that ends in {n} would count as a literal too,
// but the measured servers send no such text.
func literal(line []byte) (int64, bool) {
	if len(line) < 3 || line[len(line)-1] != '}' {
		return 0, false
	}
	i := bytes.LastIndexByte(line, '{')
	if i < 0 {
		return 0, false
	}
	n, err := strconv.ParseInt(string(line[i+1:len(line)-1]), 10, 63)
	return n, err == nil && n >= 0
}

func (c *conn) write(s ...string) error {
	_, err := c.nc.Write([]byte(strings.Join(s, "")))
	return err
}

func (c *conn) nextTag() string {
	c.tag++
	return "a" + strconv.Itoa(c.tag)
}

// finish reads up to the tagged response, and passes each response before it to the function each.
func (c *conn) finish(tag string, each func(line []byte)) error {
	for {
		line, err := c.read()
		if err != nil {
			return err
		}
		if len(line) > len(tag) && string(line[:len(tag)]) == tag && line[len(tag)] == ' ' {
			if rest := line[len(tag)+1:]; !bytes.HasPrefix(rest, []byte("OK")) {
				return fmt.Errorf("server: %s", rest)
			}
			return nil
		}
		if each != nil {
			each(line)
		}
	}
}

// cmd sends one command and reads up to its tagged response.
func (c *conn) cmd(text string, each func(line []byte)) error {
	c.deadline()
	tag := c.nextTag()
	if err := c.write(tag, " ", text, "\r\n"); err != nil {
		return err
	}
	return c.finish(tag, each)
}

// waitPlus reads up to the continuation request ("+") for the command with this tag.
func (c *conn) waitPlus(tag string) error {
	for {
		line, err := c.read()
		if err != nil {
			return err
		}
		line = append([]byte(nil), line...)
		if len(line) > 0 && line[0] == '+' {
			return nil
		}
		if bytes.HasPrefix(line, []byte(tag+" ")) {
			return fmt.Errorf("server: %s", line)
		}
	}
}

func (c *conn) idle() error {
	c.deadline()
	c.idleTag = c.nextTag()
	if err := c.write(c.idleTag, " IDLE\r\n"); err != nil {
		return err
	}
	return c.waitPlus(c.idleTag)
}

func (c *conn) done(each func(line []byte)) error {
	c.deadline()
	if err := c.write("DONE\r\n"); err != nil {
		return err
	}
	return c.finish(c.idleTag, each)
}

// selectBox selects a mailbox and returns its message count.
func (c *conn) selectBox(box string) (int, error) {
	c.messages = -1
	err := c.cmd("SELECT "+quote(box), nil)
	if err == nil && c.messages < 0 {
		err = errors.New("no EXISTS in the response to SELECT")
	}
	return c.messages, err
}

// ensureBox creates a mailbox unless it exists.
func (c *conn) ensureBox(box string) {
	if !strings.EqualFold(box, "INBOX") {
		c.cmd("CREATE "+quote(box), nil)
	}
}

// append adds messages: with one command, if the server allows that (MULTIAPPEND). It does not wait
// for the continuation request if the server has LITERAL+, or LITERAL- and the message is small.
func (c *conn) append(box string, msgs ...string) error {
	if err := c.ask(); err != nil {
		return err
	}
	if len(msgs) > 1 && !c.several {
		for _, msg := range msgs {
			if err := c.append(box, msg); err != nil {
				return err
			}
		}
		return nil
	}
	c.deadline()
	tag := c.nextTag()
	unsent := []string{tag + " APPEND " + quote(box)}
	for _, msg := range msgs {
		head := " {" + strconv.Itoa(len(msg))
		if len(msg) <= c.litPlus {
			unsent = append(unsent, head, "+}\r\n", msg)
			continue
		}
		if err := c.write(append(unsent, head, "}\r\n")...); err != nil {
			return err
		}
		if err := c.waitPlus(tag); err != nil {
			return err
		}
		unsent = []string{msg}
	}
	if err := c.write(append(unsent, "\r\n")...); err != nil {
		return err
	}
	return c.finish(tag, nil)
}

// ask asks the server once for its capabilities.
func (c *conn) ask() error {
	if c.asked {
		return nil
	}
	c.asked = true
	return c.cmd("CAPABILITY", func(line []byte) {
		for w := range strings.FieldsSeq(string(line)) {
			switch w {
			case "LITERAL+":
				c.litPlus = 1 << 30
			case "LITERAL-":
				c.litPlus = max(c.litPlus, 4096)
			case "MULTIAPPEND":
				c.several = true
			}
		}
	})
}

// numbered splits "* 12 EXISTS ..." into 12 and "EXISTS".
func numbered(line []byte) (int, string) {
	rest, ok := bytes.CutPrefix(line, []byte("* "))
	if !ok {
		return 0, ""
	}
	num, rest, ok := bytes.Cut(rest, []byte(" "))
	if !ok {
		return 0, ""
	}
	n, err := strconv.Atoi(string(num))
	if err != nil {
		return 0, ""
	}
	what, _, _ := bytes.Cut(rest, []byte(" "))
	return n, strings.ToUpper(string(what))
}
