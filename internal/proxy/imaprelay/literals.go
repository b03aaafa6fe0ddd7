package imaprelay

import (
	"bytes"
	"crypto/rand"
	"slices"
)

// This file keeps UNAUTHENTICATE from a backend that has it. Such a backend may refuse a command, and
// then read the command's literal as further commands. So it must confirm each literal, with one
// exception: a small APPEND passes at once if it is harmless when read as commands.
//
// Even a harmless literal can provoke answers with the tags of later commands. So after the refusal of
// an unconfirmed APPEND, the Machine no longer believes that a literal is refused. It first waits for
// the answer to a command of its own, the barrier.
//
// With any backend, a barrier also follows a command with a line break in its arguments. A response may repeat
// them, and its further lines must not count as answers to later commands.

// maxUnconfirmed is the size of the largest literal that is collected and scanned, in bytes.
const maxUnconfirmed = 256 << 10

// A verdict says how a command passes.
type verdict uint8

const (
	needsConfirmation verdict = iota // if it has a literal
	needsMoreInput
	passesUnconfirmed
)

// judge examines a command. p is its first piece, and in is the input from p on. Only an APPEND
// with a single message can pass unconfirmed, so each message of a MULTIAPPEND waits.
func judge(p piece, in []byte) verdict {
	h, announces := p.header()
	if !announces || h.synchronizing || h.size > maxUnconfirmed {
		return needsConfirmation
	}
	// Other commands may be answered with OK although the backend has not read their literal.
	_, name, arguments := parseCommand(p.text())
	if !is(name, "APPEND") || hasWord(arguments, func(word []byte) bool { return is(word, "CATENATE") }) {
		return needsConfirmation
	}
	const end = "\r\n"
	rest := in[len(p.data):]
	size := int(h.size)
	switch {
	case len(rest) <= size, string(rest[size:]) == end[:1]:
		return needsMoreInput
	case bytes.HasPrefix(rest[size:], []byte(end)) && isHarmless(rest[:size]):
		return passesUnconfirmed
	}
	return needsConfirmation
}

// isHarmless reports whether a backend that reads the text as commands keeps its login, asks for
// nothing, and reads the next line as a command.
func isHarmless(text []byte) bool { return !hasWord(text, changesStream) && !hasHeader(text) }

// changesStream reports whether a command ends the login, or changes the meaning of the input after it.
func changesStream(name []byte) bool {
	for _, keyword := range [...]string{unauthenticate, "AUTHENTICATE", "COMPRESS", "IDLE", "STARTTLS"} {
		if is(name, keyword) {
			return true
		}
	}
	return false
}

// hasWord reports whether the text has a matching word, of the characters of commands' names.
func hasWord(text []byte, matches func(word []byte) bool) bool {
	start := 0
	for i, c := range text {
		if isNameChar(rune(c)) {
			continue
		}
		if i > start && matches(text[start:i]) {
			return true
		}
		start = i + 1
	}
	return start < len(text) && matches(text[start:])
}

// hasHeader reports whether a lenient backend might find the header of a literal in the text.
func hasHeader(text []byte) bool {
	for {
		_, rest, _ := bytes.Cut(text, []byte("{"))
		text = bytes.TrimLeft(rest, " \t-")
		if len(text) == 0 {
			return false
		}
		if bytes.IndexByte([]byte("0123456789+}"), text[0]) >= 0 {
			return true
		}
	}
}

// awaitsUnconfirmed reports whether a command in progress has a literal without a continuation request.
func (m *Machine) awaitsUnconfirmed() bool {
	return slices.ContainsFunc(m.pending, func(c command) bool { return c.unasked })
}

// passBarrier appends the barrier to the output for the backend, if it is due. No input can foresee its
// tag. Its name is unknown, since a valid command might report expunges at a wrong time.
func (m *Machine) passBarrier(out []byte) []byte {
	commandEnded := m.commands.atBoundary() && m.awaited == awaitNothing && !m.isContinuation()
	if m.mayEcho && commandEnded && m.barrier == "" {
		m.mayEcho = false
		m.barrierDue = true
	}
	if !m.barrierDue || m.Idling() {
		return out
	}
	m.barrierDue = false
	m.barrier = rand.Text()
	out = append(out, m.barrier...)
	return append(out, " XBARRIER\r\n"...)
}
