package imaprelay

import (
	"bytes"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
)

// An effect describes the changes of mailboxes by a successful command. It is read from the command's name
// and first arguments.
type effect struct {
	mailbox string // the mailbox among the arguments, as sent; empty: none, or too long
	does    action
	next    argument
}

// action is a set of things that a command does.
type action uint8

const (
	changesSelected action = 1 << iota
	changesNamed
	selects
	unselects
	readOnly
)

// argument is the part of a command that is still of interest.
type argument uint8

const (
	noArgument   argument = iota
	nameFirst             // a mailbox, as the first argument
	nameAfterSet          // a mailbox after a set of messages
	nameLiteral           // the literal with the mailbox's name
	fetchItems
)

// maxMailboxName is the size of the longest name that is read from a literal, in bytes.
const maxMailboxName = lineTail

// effectOf returns the effect of a command, whose name comes without UID.
func effectOf(name string) effect {
	switch name {
	case "SELECT":
		return effect{does: selects, next: nameFirst}
	case "EXAMINE":
		return effect{does: selects | readOnly, next: nameFirst}
	case "UNSELECT":
		return effect{does: unselects}
	case "CLOSE":
		return effect{does: changesSelected | unselects}
	case "STORE", "EXPUNGE":
		return effect{does: changesSelected}
	case "APPEND", "DELETE", "RENAME":
		return effect{does: changesNamed, next: nameFirst}
	case "COPY":
		return effect{does: changesNamed, next: nameAfterSet}
	case "MOVE", "REPLACE":
		return effect{does: changesSelected | changesNamed, next: nameAfterSet}
	case "FETCH":
		return effect{next: fetchItems}
	}
	return effect{}
}

// readFirst reads the arguments in the first piece of the command.
func (e *effect) readFirst(arguments []byte, p piece) {
	switch {
	case e.next == nameFirst:
		e.readName(arguments, p)
	case p.endsLine:
		e.readAfterSet(arguments, p)
	}
}

// readMore reads a later piece of the command.
func (e *effect) readMore(p piece) {
	switch {
	case e.next == nameLiteral && p.isLiteral:
		e.mailbox += string(p.data)
	case e.next == nameLiteral:
		e.next = noArgument
	case p.endsLine:
		e.readAfterSet(p.text(), p)
	}
}

// readAfterSet reads the end of the first line. text begins with a set of messages, or within it.
func (e *effect) readAfterSet(text []byte, p piece) {
	_, rest := cutWord(text)
	switch e.next {
	case nameAfterSet:
		e.readName(rest, p)
	case fetchItems:
		if setsSeen(rest) {
			e.does |= changesSelected
		}
		e.next = noArgument
	}
}

// readName reads the mailbox at the start of text, which reaches to the end of p.
func (e *effect) readName(text []byte, p piece) {
	e.next = noArgument
	switch {
	case bytes.HasPrefix(text, []byte(`"`)):
		e.mailbox = unquote(text[1:])
	case bytes.HasPrefix(text, []byte("{")):
		if h, found := p.header(); found && h.size <= maxMailboxName {
			e.next = nameLiteral
		}
	default:
		name, _ := cutWord(text)
		e.mailbox = string(name)
	}
}

// unquote returns the content of a quoted string. text begins after its first quote.
func unquote(text []byte) string {
	var content []byte
	for i := 0; i < len(text) && text[i] != '"'; i++ {
		if text[i] == '\\' && i+1 < len(text) {
			i++
		}
		content = append(content, text[i])
	}
	return string(content)
}

// setsSeen reports whether one of the items of a FETCH sets \Seen (RFC 3501 §6.4.5, RFC 9051 §6.4.5).
func setsSeen(items []byte) bool {
	for item := range bytes.FieldsFuncSeq(items, func(r rune) bool { return r == ' ' || r == '(' || r == ')' }) {
		name, _, hasSection := bytes.Cut(item, []byte("["))
		if hasSection && (is(name, "BODY") || is(name, "BINARY")) || is(name, "RFC822") || is(name, "RFC822.TEXT") {
			return true
		}
	}
	return false
}

// mailboxName returns the name of the command's mailbox in the same form for all clients. Some send
// UTF-8, and others modified UTF-7.
func (e *effect) mailboxName() string {
	name, isUTF7 := wire.DecodeUTF7(e.mailbox)
	if !isUTF7 {
		name = e.mailbox
	}
	return mailbox.CanonicalName(name)
}

// apply carries out the effect of a command that got this status and response code.
func (m *Machine) apply(e *effect, status string, code []byte) {
	if e.does&selects != 0 {
		m.applySelect(e, status, code)
		return
	}
	if status != "OK" {
		return
	}
	if e.does&changesSelected != 0 && m.selected != nil && !m.selected.readOnly {
		m.observer.Changed(m.selected.Mailbox)
	}
	if e.does&changesNamed != 0 && e.mailbox != "" {
		m.observer.Changed(Mailbox{Name: e.mailboxName()})
	}
	if e.does&unselects != 0 {
		m.selected = nil
	}
}

func (m *Machine) applySelect(e *effect, status string, code []byte) {
	switch status {
	case "OK":
		m.opening.Name = e.mailboxName()
		m.selected = &selection{Mailbox: m.opening, readOnly: e.does&readOnly != 0 || is(code, "READ-ONLY")}
	case "NO":
		m.selected = nil // RFC 9051 §6.3.2
	}
	m.opening = Mailbox{}
}
