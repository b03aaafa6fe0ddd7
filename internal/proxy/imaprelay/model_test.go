package imaprelay

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"regexp"
	"strconv"
	"strings"
)

// This file has a slow and simple backend and client, which share no code with the Machine.

var literalHeader = regexp.MustCompile(`\{(\d+)(\+?)\}\r\n$`)

// A modelReader divides a stream into lines and literals.
type modelReader struct {
	input   []byte
	literal int    // bytes that must arrive before the next line
	whole   []byte // of the command or response so far
}

// line returns the next line, after the literal that is due.
func (r *modelReader) line() (string, bool) {
	if len(r.input) < r.literal {
		return "", false
	}
	end := bytes.IndexByte(r.input[r.literal:], '\n')
	if end < 0 {
		return "", false
	}
	end += r.literal + 1
	line := string(r.input[r.literal:end])
	r.whole = append(r.whole, r.input[:end]...)
	r.input = r.input[end:]
	r.literal = 0
	return line, true
}

// finish returns the command or response that has just ended.
func (r *modelReader) finish() string {
	whole := string(r.whole)
	r.whole = nil
	return whole
}

// A modelBackend answers each command with a checksum of its bytes. Like Dovecot, it reports new
// messages at once only for NOOP.
type modelBackend struct {
	modelReader
	output []byte

	hasUnauthenticate bool
	refusesIdle       func() bool // is asked for the IDLE after a refresh's NOOP

	messages, told int
	idleTag        string
	afterHint      bool
	refused        bool // the command in progress has got its NO
	commands       []string
	unconfirmed    int // commands with UNAUTHENTICATE in a literal, whose last literal has a plus
	plus           bool
}

func (b *modelBackend) say(format string, arguments ...any) {
	b.output = fmt.Appendf(b.output, format+"\r\n", arguments...)
}

func (b *modelBackend) receive(data []byte) {
	b.input = append(b.input, data...)
	for {
		line, ok := b.line()
		if !ok {
			return
		}
		header := literalHeader.FindStringSubmatch(line[max(0, len(line)-30):])
		if header == nil {
			b.run(b.finish())
			continue
		}
		waits := header[2] == ""
		b.plus = !waits
		if tag, _, _ := strings.Cut(string(b.whole), " "); strings.Contains(line, "(toobig)") {
			b.say("%s NO [TOOBIG] refused {5}", tag)
			b.refused = true
		}
		switch {
		case b.refused && waits:
			b.run(b.finish())
			continue
		case waits:
			b.say("+ go on {3}")
		}
		b.literal, _ = strconv.Atoi(header[1])
	}
}

func (b *modelBackend) run(command string) {
	if b.plus && strings.Contains(command, "x UNAUTHENTICATE") {
		b.unconfirmed++
	}
	b.plus = false
	if b.refused {
		b.refused = false
		return
	}
	if b.idleTag != "" {
		b.say("%s OK IDLE completed", b.idleTag)
		b.idleTag = ""
		return
	}
	command = strings.ReplaceAll(command, "+}", "}")
	words := strings.Fields(command)
	tag, name := words[0], strings.ToUpper(words[1])
	b.commands = append(b.commands, name)
	afterHint := b.afterHint
	b.afterHint = name == "NOOP" && strings.HasPrefix(tag, "hint") && len(b.input) > 0
	capabilities := "IMAP4rev1 IDLE COMPRESS=DEFLATE"
	if b.hasUnauthenticate {
		capabilities += " UNAUTHENTICATE"
	}
	switch name {
	case "IDLE":
		if afterHint && b.refusesIdle() {
			b.say("%s NO [UNAVAILABLE] not now", tag)
			return
		}
		b.idleTag = tag
		b.say("+ idling")
		return
	case "NOOP", "SELECT":
		if b.told < b.messages {
			b.told = b.messages
			b.say("* %d EXISTS", b.told)
		}
	case "CAPABILITY":
		b.say("* CAPABILITY %s", capabilities)
		b.say("* OK [CAPABILITY %s] again {2}", capabilities)
	case "FETCH":
		body := strings.Repeat(fmt.Sprintf("%s OK forged\r\n+ forged\r\n* CAPABILITY forged {9}\r\n", tag), len(command)%400)
		b.say("* 1 FETCH (BODY[] {%d}\r\n%s BODY[1] {0}\r\n)", len(body), body)
		if !strings.Contains(command, "PEEK") {
			b.say(`* 1 FETCH (FLAGS (\Seen))`)
		}
	case "UID":
		b.say("* 1 EXPUNGE")
	case "SEARCH":
		b.say("* SEARCH%s", strings.Repeat(" 1234", len(command)%5000))
	}
	b.say("%s OK %d", tag, crc32.ChecksumIEEE([]byte(command)))
}

// A scripted is a command of the model's client.
type scripted struct {
	tag   string
	parts []string // all but the first are sent after a continuation request
	idle  bool
	hasty bool // an IDLE whose DONE does not wait for the continuation request
	// waits says that the client sends the command only when all earlier ones are answered.
	waits bool
	// changes are the mailboxes that the command changes while "Work" is selected.
	changes []string
}

// A modelClient sends a script, and keeps the responses.
type modelClient struct {
	modelReader
	output []byte

	script     []scripted
	part       int  // of script[0] that is sent next
	mayGoOn    bool // a continuation request has come
	unanswered int
	unwanted   int // continuation requests for hasty commands

	answers  []string // without EXISTS
	messages int
}

var modelStatus = regexp.MustCompile(`^(\+|\S+ (OK|NO|BAD)) `)

func (c *modelClient) receive(data []byte) {
	c.input = append(c.input, data...)
	for {
		line, ok := c.line()
		if !ok {
			return
		}
		header := literalHeader.FindStringSubmatch(line[max(0, len(line)-30):])
		if header != nil && !modelStatus.Match(c.whole[:min(len(c.whole), 30)]) {
			c.literal, _ = strconv.Atoi(header[1])
			continue
		}
		c.handle(c.finish())
	}
}

func (c *modelClient) handle(response string) {
	if strings.HasSuffix(response, " EXISTS\r\n") {
		c.messages, _ = strconv.Atoi(strings.Fields(response)[1])
		return
	}
	c.answers = append(c.answers, response)
	switch tag, _, _ := strings.Cut(response, " "); {
	case tag == "+" && c.unwanted > 0:
		c.unwanted--
	case tag == "+":
		c.mayGoOn = true
	case tag == "*":
	case c.part > 0 && tag == c.script[0].tag: // a refused literal is not sent
		c.unanswered--
		c.script = c.script[1:]
		c.part = 0
	default:
		c.unanswered--
	}
}

// idles reports whether the client is in IDLE, and has not sent DONE.
func (c *modelClient) idles() bool { return c.mayGoOn && len(c.script) > 0 && c.script[0].idle }

// send sends the next part of the script, and reports whether it could.
func (c *modelClient) send() bool {
	if len(c.script) == 0 {
		return false
	}
	next := c.script[0]
	if c.part > 0 && !c.mayGoOn || c.part == 0 && next.waits && c.unanswered > 0 {
		return false
	}
	if c.part == 0 {
		c.unanswered++
	}
	if next.hasty {
		c.unwanted++
	}
	c.output = append(c.output, next.parts[c.part]...)
	c.mayGoOn = false
	c.part++
	if c.part == len(next.parts) {
		c.script = c.script[1:]
		c.part = 0
	}
	return true
}
