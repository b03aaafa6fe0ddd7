package tracing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A Tap turns the bytes of one connection into lines, and gives them to the traces that want them.
// Its methods never wait for a trace. Any goroutine may call them, also on a nil Tap.
//
// A new Tap does not know where in the protocol its connection is. It hides the bytes of each
// direction until it learns of a boundary, by BeginCommand or Resume.
type Tap struct {
	hub     *Hub
	name    string
	subject atomic.Pointer[subject] // changed with mu held
	request atomic.Pointer[request] // nil between commands

	mu                  sync.Mutex
	commands, responses stream
	fromMemory          bool     // of the responses that are being written
	introduced          []string // IDs of the traces that have got lines
	// backlog has the latest lines of a client without a login, for the traces that turn out to
	// want them when the client names a user.
	backlog     []Line
	backlogSize int
}

// maxBacklog limits Tap.backlog, in bytes. It suffices for a greeting, STARTTLS, ID and a login.
const maxBacklog = 8 << 10

func newTap(h *Hub, id Identity, c Conn) *Tap {
	side := "client"
	if id.ToServer {
		side = "server"
	}
	t := &Tap{hub: h, name: fmt.Sprintf("%s-%d", side, h.taps.Add(1))}
	s := &subject{Identity: id}
	s.session, s.peer = c.Label()
	t.subject.Store(s)
	var g grammar
	switch id.Protocol {
	case IMAP:
		g = &imapGrammar{toServer: id.ToServer}
	case POP3:
		g = &pop3Grammar{}
	case ManageSieve:
		g = &sieveGrammar{}
	default:
		g = &smtpGrammar{commands: &t.commands, needsLogin: id.Protocol != LMTP}
	}
	t.commands = stream{tap: t, kind: Command, grammar: g}
	t.responses = stream{tap: t, kind: Response, grammar: g}
	return t
}

// identify updates the Tap after a login, or when it works for another client.
func (t *Tap) identify(id Identity, c Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.subject.Load()
	s := &subject{Identity: id, claimed: before.claimed}
	s.session, s.peer = c.Label()
	t.subject.Store(s)
	if before.anonymous() && !s.anonymous() {
		t.emit(Line{Kind: Event, Text: "logged in as " + s.userText()})
		t.backlog, t.backlogSize = nil, 0
	}
}

// Commands takes bytes that the client of the connection has sent.
func (t *Tap) Commands(p []byte) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.commands.write(p)
}

// Responses takes bytes that the server of the connection has sent.
func (t *Tap) Responses(p []byte) { t.responsesFrom(p, false) }

// ProxiedResponses is Responses for a user of a backend. It marks the lines if they answer a
// command for which AskServer was not called.
func (t *Tap) ProxiedResponses(p []byte) {
	if t == nil {
		return
	}
	r := t.request.Load()
	t.responsesFrom(p, r != nil && !r.askedServer.Load())
}

func (t *Tap) responsesFrom(p []byte, memory bool) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fromMemory = memory
	t.responses.write(p)
}

// BeginCommand says that the next byte from the client begins a command, even in the middle of a
// literal. Only the parser knows this, because the literal may have been refused.
func (t *Tap) BeginCommand() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.commands.restart()
	t.request.Store(&request{tap: t})
}

// BeginPipelined is BeginCommand while earlier commands have no answer yet.
func (t *Tap) BeginPipelined() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	g, isIMAP := t.commands.grammar.(*imapGrammar)
	mayEcho := isIMAP && g.errorsMayEcho(true)
	t.commands.restart()
	if mayEcho {
		g.earlierMayEcho = true
	}
}

// EndCommand says that further responses do not answer the last command.
func (t *Tap) EndCommand() {
	if t != nil {
		t.request.Store(nil)
	}
}

// Resume says that the next byte in each of these directions begins a command or response. It has
// no effect on a direction whose state is known.
func (t *Tap) Resume(directions ...Kind) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range []*stream{&t.commands, &t.responses} {
		if s.state == unknown && slices.Contains(directions, s.kind) {
			s.restart()
		}
	}
}

// Connected says that the connection is new.
func (t *Tap) Connected() {
	t.Resume(Command, Response)
	t.Event("connected")
}

// Event adds a line about the connection. The text must not contain secrets.
func (t *Tap) Event(text string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.emit(Line{Kind: Event, Text: text[:min(len(text), maxLine)]})
}

// Failed adds the cause of a command's failure, unless the cause may repeat a secret argument.
func (t *Tap) Failed(cause error) {
	if t == nil {
		return
	}
	t.mu.Lock()
	g, isIMAP := t.commands.grammar.(*imapGrammar)
	mayEcho := isIMAP && g.errorsMayEcho(t.subject.Load().LoggedIn)
	t.mu.Unlock()
	if !mayEcho {
		t.Event("failed: " + cause.Error())
	}
}

// Closed says that the connection has ended, and why.
func (t *Tap) Closed(reason string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	t.commands.interrupt()
	t.responses.interrupt()
	t.mu.Unlock()
	t.Event("closed: " + reason)
}

// masterSeparator joins the names of a user and a master user, unless the backend has another one.
const masterSeparator = "*"

// LoginAttempt says that the client tries to log in as user, perhaps to act for identity. Both are
// as the client has written them. Traces of these users show the connection from its start.
func (t *Tap) LoginAttempt(user, identity string) {
	if t == nil {
		return
	}
	names := t.normalized(user, identity)
	for _, running := range t.hub.traces() {
		owner, _, _ := strings.Cut(user, cmp.Or(running.Account.MasterSeparator, masterSeparator))
		names = append(names, t.normalized(owner)...)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.claim(names)
	text := "login attempt as " + nameText(user)
	if identity != "" && identity != user {
		text += " for " + nameText(identity)
	}
	t.emit(Line{Kind: Event, Text: text})
}

// LoginFailed is LoginAttempt for a trace that has started during the attempt. Refusals take
// seconds, so this is common with a client that keeps trying.
func (t *Tap) LoginFailed(user, identity string) {
	if t != nil && t.subject.Load().claimed == nil {
		t.LoginAttempt(user, identity)
	}
}

// nameText quotes a name that a client has written. After a space, a confused client may have added
// the password.
func nameText(written string) string {
	end := strings.IndexFunc(written, func(r rune) bool { return r <= ' ' })
	if end >= 0 {
		return fmt.Sprintf("%.64q %s", written[:end], hidden)
	}
	return fmt.Sprintf("%.64q", written)
}

// MalformedLogin is LoginAttempt for a command that could not be parsed. The name is not shown,
// because the client may have left it out, or joined it with the password.
func (t *Tap) MalformedLogin(user string) {
	if t == nil {
		return
	}
	names := t.normalized(user)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.claim(names)
}

func (t *Tap) normalized(written ...string) (names []string) {
	for _, w := range written {
		name, err := t.hub.normalize(w)
		if err == nil {
			names = append(names, name)
		}
	}
	return names
}

// Recipient says that the current mail is for the user with this normalised name.
func (t *Tap) Recipient(name string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	claimed := t.subject.Load().claimed
	traced := slices.ContainsFunc(t.hub.traces(), func(running *trace) bool { return running.hasName(name) })
	if traced && !slices.Contains(claimed, name) {
		t.claim(append(slices.Clone(claimed), name))
		t.emit(Line{Kind: Event, Text: "mail for " + name})
	}
}

// EndMail says that the following lines do not concern the recipients so far.
func (t *Tap) EndMail() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.claim(nil)
	t.backlog, t.backlogSize = nil, 0
	// A trace that wants the next mail needs the backlog again.
	s := t.subject.Load()
	for _, running := range t.hub.traces() {
		if !running.wants(s) {
			t.introduced = slices.DeleteFunc(t.introduced, func(id string) bool { return id == running.id })
		}
	}
}

func (t *Tap) claim(names []string) {
	s := *t.subject.Load()
	s.claimed = names
	t.subject.Store(&s)
}

// wantsContent reports whether a trace shows the literals and messages of the connection.
func (t *Tap) wantsContent() bool {
	s := t.subject.Load()
	return slices.ContainsFunc(t.hub.traces(), func(running *trace) bool { return running.Content && running.wants(s) })
}

// emit completes a line and gives it to the traces. It needs t.mu.
func (t *Tap) emit(l Line) {
	s := t.subject.Load()
	l.Time = time.Now()
	l.Connection, l.Protocol, l.Session = t.name, s.Protocol, s.session
	if s.For != nil {
		l.Session = s.For.subject.Load().session
	}
	l.Memory = l.Kind == Response && t.fromMemory
	l.Text, l.brief = hideURLAuth(l.Text), hideURLAuth(l.brief)
	for _, running := range t.hub.traces() {
		if running.wants(s) {
			t.introduce(running, s, l)
			running.add(l)
		}
	}
	if s.anonymous() && !l.Content {
		t.remember(l)
	}
}

// introduce describes the connection and adds the backlog, before a trace gets its first line.
func (t *Tap) introduce(to *trace, s *subject, first Line) {
	if slices.Contains(t.introduced, to.id) {
		return
	}
	if len(t.introduced) >= maxTraces {
		t.introduced = slices.DeleteFunc(t.introduced, func(id string) bool {
			return !slices.ContainsFunc(t.hub.traces(), func(running *trace) bool { return running.id == id })
		})
	}
	t.introduced = append(t.introduced, to.id)
	if len(t.backlog) > 0 {
		first = t.backlog[0]
	}
	to.add(Line{
		Time:       first.Time,
		Kind:       Event,
		Connection: t.name,
		Session:    first.Session,
		Protocol:   s.Protocol,
		Text:       s.describe(),
	})
	for _, l := range t.backlog {
		to.add(l)
	}
}

func (t *Tap) remember(l Line) {
	t.backlog = append(t.backlog, l)
	t.backlogSize += l.size()
	for t.backlogSize > maxBacklog {
		t.backlogSize -= t.backlog[0].size()
		t.backlog = slices.Delete(t.backlog, 0, 1)
	}
}

func (s *subject) describe() string {
	direction := "from"
	if s.ToServer {
		direction = "to"
	}
	text := fmt.Sprintf("%s connection %s %s", s.Protocol, direction, s.peer)
	if s.User != "" {
		text += ", user " + s.userText()
	}
	return text
}

func (s *subject) userText() string {
	if s.Agent == "" {
		return s.User
	}
	return s.User + " (by " + s.Agent + ")"
}
