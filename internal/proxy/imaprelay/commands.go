package imaprelay

import (
	"bytes"
	"strings"
)

const (
	// maxPending limits the commands in progress. Further ones wait.
	maxPending = 256
	// maxTag is the size of the longest tag, as in package imapwire.
	maxTag = 256
	// maxCommandName is the number of bytes of a command's name that count.
	maxCommandName = 64
)

// A command is one that the backend has yet to answer.
type command struct {
	Start
	tag  string
	name string // empty for an IDLE that the client has ended
	effect
	arguments arguments
	// unasked means that it has a literal without a continuation request. Some servers send one anyway.
	unasked  bool
	complete bool // its last line was passed on
	ending   bool // see EndDownload
}

// FromClient takes the client's next input, which may be empty, and appends the output for the
// backend to out. After an error the session must end.
func (m *Machine) FromClient(out, in []byte) ([]byte, error) {
	in = m.commands.join(in)
	m.holds = false
	m.holdsOwn = false
	m.progressed = false
	m.collecting = false
	for {
		if len(in) > 0 {
			out = m.passBarrier(out)
		}
		if m.awaited != awaitNothing || m.barrier != "" {
			m.holds = len(in) > 0
			break
		}
		p, complete := m.commands.peek(in)
		if !complete {
			break
		}
		how := needsConfirmation
		if m.strict && p.first && !m.isContinuation() {
			how = judge(p, in)
		}
		confirms := m.strict && how == needsConfirmation
		if m.mustWait(p, confirms) {
			m.holds = true
			break
		}
		if how == needsMoreInput {
			m.collecting = true
			break
		}
		if p.first && !m.isContinuation() {
			admitted := m.beginCommand(p)
			if !admitted {
				m.holds = true
				break
			}
		}
		var err error
		out, err = m.passCommand(out, p, confirms)
		if err != nil {
			return out, err
		}
		in = in[len(p.data):]
	}
	m.commands.keep(in)
	return out, nil
}

// mustWait reports whether a piece must wait for responses, or for the node. confirms means that
// the backend must confirm the piece's literal, if it announces one.
func (m *Machine) mustWait(p piece, confirms bool) bool {
	if p.first && m.isContinuation() {
		return m.idle.holdsBack(p)
	}
	earlier := len(m.pending)
	_, requests := p.header()
	if p.first {
		_, name, _ := parseCommand(p.text())
		m.holdsOwn = m.isOwn(name)
		if m.holdsOwn || m.stopped || earlier >= maxPending {
			return true
		}
		requests = requests || is(name, "IDLE")
	} else if m.sending {
		earlier--
	}
	// An earlier command might get a continuation request that seems to be for this one.
	return confirms && requests && earlier > 0
}

// isContinuation reports whether the client's next line belongs to a command in progress.
func (m *Machine) isContinuation() bool { return m.asked || m.Idling() }

// isOwn reports whether the node answers the command with this name. It also refuses the lines that
// are no command, since a lenient backend might find one in them.
func (m *Machine) isOwn(name []byte) bool {
	return len(name) == 0 || is(name, "COMPRESS") || is(name, unauthenticate) || m.offer.ApplePush && is(name, applePush)
}

// passCommand handles one piece of the client's input.
func (m *Machine) passCommand(out []byte, p piece, confirms bool) ([]byte, error) {
	if p.first && m.isContinuation() {
		return m.passContinuation(out, p)
	}
	if m.strict && !p.isLiteral && bytes.IndexByte(p.text(), '\r') >= 0 {
		return out, ErrAmbiguous // it may end the line for the backend
	}
	if !p.first && m.sending {
		m.current().readMore(p)
	}
	if m.sending {
		m.noteArguments(p)
	}
	m.observer.Consumed(p.data, p.first)
	m.commands.take(p)

	h, announces := p.header()
	if m.sending && p.endsLine && !announces {
		m.current().complete = true
	}
	if m.discarding {
		m.discard(p, h, announces)
		return out, nil
	}
	switch {
	case p.endsLine && m.sending && m.current().name == "IDLE":
		if announces {
			return out, ErrAmbiguous
		}
		m.awaited = awaitIdle
	case !announces:
	case h.synchronizing:
		m.await(awaitLiteral, h.size)
	case confirms:
		m.await(awaitHiddenLiteral, h.size)
		out = append(out, bytes.TrimSuffix(p.text(), []byte("+}"))...)
		return append(out, "}\r\n"...), nil
	default:
		m.commands.expectLiteral(h.size)
		if m.sending {
			m.current().unasked = true
		}
	}
	return append(out, p.data...), nil
}

// noteArguments adds a piece to the arguments of the current command.
func (m *Machine) noteArguments(p piece) {
	c := m.current()
	c.arguments.add(p, &c.effect)
	if p.endsLine && c.arguments.mayEchoLines() {
		m.mayEcho = true
	}
}

// current returns the command that the client has sent last. It needs m.sending.
func (m *Machine) current() *command { return &m.pending[len(m.pending)-1] }

// beginCommand adds a pending command, if the Observer admits it.
func (m *Machine) beginCommand(p piece) (admitted bool) {
	tag, word, arguments := parseCommand(p.text())
	name := upper(word)
	kind := name
	if name == "UID" {
		word, arguments = cutName(arguments)
		kind = upper(word)
		name += " " + kind
	}
	if !m.observer.Admits(name) {
		return false
	}
	c := command{tag: string(tag), name: name, effect: effectOf(kind), Start: m.observer.Began(name, p.data)}
	c.readFirst(arguments, p)
	m.pending = append(m.pending, c)
	m.sending = true
	switch name {
	case "NOOP", "SELECT", "EXAMINE":
		m.idle.stale = false // the answer has all changes so far
	case "LOGOUT":
		m.loggedOut = true
	}
	return true
}

// await holds the client's input until the backend has accepted or refused a literal.
func (m *Machine) await(request awaited, size int64) {
	m.awaited = request
	m.announced = size
	if !m.sending {
		m.refuseAwaited() // the backend has answered before the end of the command
	}
}

// refuseAwaited ends the wait for a continuation request that will not come.
func (m *Machine) refuseAwaited() {
	if m.doubtful && m.awaited != awaitNothing {
		m.barrierDue = true
	}
	if m.awaited == awaitHiddenLiteral {
		m.commands.expectLiteral(m.announced)
		m.discarding = true
	}
	m.awaited = awaitNothing
}

// discard follows a refused command to its end.
func (m *Machine) discard(p piece, h header, announces bool) {
	switch {
	case announces && !h.synchronizing:
		m.commands.expectLiteral(h.size)
	case p.endsLine:
		m.discarding = false
	}
}

// passContinuation handles DONE, or another line for which the backend has asked.
func (m *Machine) passContinuation(out []byte, p piece) ([]byte, error) {
	done := is(p.text(), "DONE")
	if !done && (m.strict || !p.endsLine || hasWord(p.text(), m.isOwn)) {
		return out, ErrAmbiguous // the backend might run it as a command
	}
	m.observer.Consumed(p.data, !m.asked)
	m.commands.take(p)
	if m.asked {
		m.asked = false
		return append(out, p.data...), nil
	}
	return m.endIdle(out, p, done), nil
}

// parseCommand divides the first line of a command. The name is empty if the line is malformed.
func parseCommand(text []byte) (tag, name, arguments []byte) {
	tag, rest := cutWord(text)
	if len(tag) == 0 || len(tag) > maxTag || bytes.ContainsFunc(tag, isNoTagChar) {
		return nil, nil, nil
	}
	name, arguments = cutName(rest)
	return tag, name, arguments
}

// cutName returns the name of a command at the start of text, and its arguments.
func cutName(text []byte) (name, arguments []byte) {
	end := 0
	for end < min(len(text), maxCommandName) && isNameChar(rune(text[end])) {
		end++
	}
	return text[:end], bytes.TrimPrefix(text[end:], []byte(" "))
}

func isNameChar(r rune) bool {
	return 'A' <= r && r <= 'Z' || 'a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '-'
}

// isNoTagChar follows RFC 9051 §9.
func isNoTagChar(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`(){%*"\+`, r) }

func upper(word []byte) string { return strings.ToUpper(string(word)) }
