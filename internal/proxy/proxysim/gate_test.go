package proxysim

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

const (
	// slowness is the duration of a slow search, a slow download and a fault of a node.
	slowness = 20 * time.Second
	// A search for slowNeedle takes slowness, and one for shortNeedle calls backend.duringSearch.
	slowNeedle, shortNeedle = "slow-needle", "short-needle"
	// tokenPrefix marks the secrets that a node sends by XOAUTH2.
	tokenPrefix = "token-"
	// brokenUser is a user in whose login the backend hangs up, as Dovecot does if its userdb lacks one.
	brokenUser = "broken"
)

// A gate passes one connection on to the backend's server.
type gate struct {
	backend      *backend
	outer, inner *imaptest.Conn
	fromNode     bool

	mu          sync.Mutex
	greeted     bool
	idling      bool
	account     string // on the backend's server
	mailbox     string // the selected one, or ""
	uidValidity uint32 // of this mailbox; 0 unless the server has opened it
	exists      uint32 // the number of its messages that the server has reported
	uidNext     uint32 // the least UIDNEXT that follows from these reports
	lastTag     string // the connection ends instead of this command
	replies     string // see delayReplies
	stalled     bool   // see stall
	held        string // responses that wait for the end of a stall, or in IDLE for scenario.reportDelay
}

// trace prints a node's traffic, if the flag -trace asks for that.
func (g *gate) trace(direction, text string) {
	if *trace && g.fromNode {
		fmt.Printf("%s %p %s %.150q\n", time.Now().Format("04:05.000"), g, direction, text)
	}
}

// respond passes a response on, without the capabilities that the backend lacks.
func (g *gate) respond(data []byte) {
	s := g.backend.scenario
	text := string(data)
	if g.endsConnection(text) {
		g.outer.Close()
		return
	}
	if g.fromNode && strings.Contains(text, "CAPABILITY ") {
		for _, name := range append([]string{"IMAP4rev2"}, s.hidden...) {
			text = strings.ReplaceAll(text, " "+name+" ", " ")
		}
	}
	g.mu.Lock()
	if !g.greeted && s.dovecot {
		text = strings.Replace(text, "] ", "] Dovecot ", 1)
	}
	if !g.greeted && s.courier {
		text = strings.Replace(text, "] ", "] Courier-IMAP ", 1)
	}
	g.greeted = true
	g.noteOpening(text)
	if g.fromNode {
		text = g.withoutRepeatedExists(text)
		end := g.countMessages(text)
		if end > 0 && s.dovecot && !s.lacks("QRESYNC") {
			text = g.withHighestModSeq(text, end)
		}
	}
	if g.fromNode && s.delaysReplies {
		text = g.delayReplies(text)
	}
	late := g.stalled || g.idling && s.reportDelay > 0
	if late {
		if g.held == "" && !g.stalled {
			time.AfterFunc(s.reportDelay, g.sendHeld)
		}
		g.held += text
	}
	g.idling = g.idling || strings.Contains(text, "+ idling")
	g.mu.Unlock()
	if !late {
		g.send(text)
	}
}

// delayedReply matches the replies that Dovecot sends only after further commands.
var delayedReply = regexp.MustCompile(`(?m)^s\d+ OK (\[HIGHESTMODSEQ \d+\] )?(UID (FETCH|STORE|MOVE|SEARCH) completed|moved)\r\n`)

// delayReplies returns text without such replies. They follow when the server has nothing to do. mu is held.
func (g *gate) delayReplies(text string) string {
	if !strings.Contains(text, " OK ") { // much faster for large messages
		return text
	}
	replies := strings.Join(delayedReply.FindAllString(text, -1), "")
	if replies != "" && g.replies == "" {
		time.AfterFunc(time.Microsecond, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.send(g.replies)
			g.replies = ""
		})
	}
	g.replies += replies
	return delayedReply.ReplaceAllString(text, "")
}

func (g *gate) send(text string) {
	g.trace("<", text)
	g.backend.octets.Add(int64(len(text)))
	_, _ = io.WriteString(g.outer, text) // run notices the end of the connection
}

func (g *gate) sendHeld() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flush()
}

// endIdle sends the held responses, and holds no further ones.
func (g *gate) endIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.idling = false
	g.flush()
}

// flush sends the held responses. mu is held.
func (g *gate) flush() {
	if g.held != "" {
		g.send(g.held)
		g.held = ""
	}
}

// commandLine matches the first line of a command, but not the lines of an uploaded message.
var commandLine = regexp.MustCompile(`^(?:\w{1,20} )?([A-Z]{2,}(?: .*)?)\r\n$`)

// run passes commands on until the connection ends.
func (g *gate) run() {
	b := g.backend
	defer g.inner.HangUp()
	defer b.locked(func() { delete(b.gates, g) })
	lines := bufio.NewReaderSize(g.outer, 16<<10)
	for {
		pipelined := lines.Buffered() > 0
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		g.trace(">", line)
		if match := commandLine.FindStringSubmatch(line); match != nil {
			b.locked(func() { b.commands = append(b.commands, match[1]) })
		}
		if !pipelined {
			elapse(b.delay())
		}
		if b.intercepts(g, line) {
			return
		}
		line = b.rewritten(g, line)
		if meanwhile := b.dueStall(g); meanwhile != nil {
			g.stall(line, meanwhile)
		} else {
			g.pass(line)
		}
	}
}

// stall passes a line on, and calls meanwhile after the backend has run it, but before the answer is
// sent.
func (g *gate) stall(line string, meanwhile func()) {
	g.mu.Lock()
	g.stalled = true
	g.mu.Unlock()

	g.pass(line)
	elapse(time.Microsecond) // fake time passes only when the backend has nothing to do
	meanwhile()

	g.mu.Lock()
	defer g.mu.Unlock()
	g.stalled = false
	g.flush()
}

// pass passes one line on, or answers it.
func (g *gate) pass(line string) {
	b := g.backend
	tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
	name, _, _ := strings.Cut(command, " ")
	if commandLine.MatchString(line) {
		b.runBefore(name)
		if words := strings.Fields(command); name == "UID" && len(words) > 1 {
			b.runBefore("UID " + words[1])
		}
		g.noteSelection(name, command)
		g.checkSelection(tag)
	}
	var refusal string
	switch {
	case tag == "DONE":
		g.endIdle()
	case name == "LOGIN" && strings.Contains(command, brokenUser):
		g.outer.Close()
		return
	case name == "LOGIN" || name == "AUTHENTICATE":
		line, refusal = g.logIn(tag, command)
	case strings.Contains(command, slowNeedle):
		elapse(slowness)
	case strings.Contains(command, shortNeedle):
		var change func()
		b.locked(func() { change, b.duringSearch = b.duringSearch, nil })
		if change != nil {
			change()
		}
	case g.fromNode:
		b.locked(func() {
			refusal = b.refuseNext[name]
			delete(b.refuseNext, name)
			if b.refusedPrefix != "" && strings.HasPrefix(command, b.refusedPrefix) {
				refusal = "NO [NOPERM] Permission denied"
			}
		})
	}
	if refusal != "" {
		g.send(tag + " " + refusal + "\r\n")
	} else {
		g.inner.Send(line)
	}
}

var secretText = regexp.MustCompile(`(` + tokenPrefix + `)?secret\d+`)

// logIn returns the command that opens the mail of the secret's owner, or else the refusal.
func (g *gate) logIn(tag, command string) (line, refusal string) {
	if encoded, isToken := strings.CutPrefix(command, "AUTHENTICATE XOAUTH2 "); isToken {
		decoded, _ := base64.StdEncoding.DecodeString(encoded) // a wrong one has no secret
		command = string(decoded)
	}
	b := g.backend
	elapse(b.scenario.loginDelay)
	b.mu.Lock()
	defer b.mu.Unlock()
	text := secretText.FindString(command)
	shown, valid := b.secrets[text]
	switch {
	case text == "" && strings.Contains(b.scenario.refusal, "UNAVAILABLE"): // it has not checked the secret
		return "", b.scenario.refusal
	case text == "":
		b.failedLogins++
		return "", b.scenario.refusal
	case !valid:
		b.failedLogins++
		return "", "NO [AUTHENTICATIONFAILED] Authentication failed."
	case g.fromNode && b.scenario.limit > 0 && b.connections(shown.user) >= b.scenario.limit:
		return "", "NO [UNAVAILABLE] Maximum number of connections from user+IP exceeded"
	case shown.kind == oneTime:
		delete(b.secrets, shown.text)
	}
	b.logins++
	g.account = shown.account() // before the first response that needs it
	if _, open := b.gates[g]; open {
		b.gates[g] = shown.user
	}
	return fmt.Sprintf("%s LOGIN %s any\r\n", tag, shown.account()), ""
}
