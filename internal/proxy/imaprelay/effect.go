package imaprelay

import (
	"bytes"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// An effect describes the changes of mailboxes by a successful command. It is read from the command's name
// and first arguments.
type effect struct {
	mailbox string // the mailbox among the arguments, as sent; empty: none, or too long
	does    action
	next    argument

	needs        report // one of these shows a change; 0: OK shows it
	reported     report
	namesDeleted bool // the arguments have the flag \Deleted, or the search key
	download     bool // see IsDownload
}

// action is a set of things that a command does.
type action uint8

const (
	changesSelected action = 1 << iota
	changesNamed
	selects
	unselects
	readOnly
	expungesSilently
	copiesFlags
	setsFlags
)

// argument is the part of a command that is still of interest.
type argument uint8

const (
	noArgument   argument = iota
	nameFirst             // a mailbox, as the first argument
	nameAfterSet          // a mailbox after a set of messages
	nameLiteral           // the literal with the mailbox's name
	fetchItems
	storeItem
	searchKeys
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
	case "STATUS":
		return effect{next: nameFirst}
	case "UNSELECT":
		return effect{does: unselects}
	case "CLOSE":
		return effect{does: expungesSilently | unselects}
	case "STORE":
		return effect{does: changesSelected | setsFlags, next: storeItem}
	case "EXPUNGE":
		return effect{does: changesSelected, needs: reportsRemoval}
	case "APPEND":
		return effect{does: changesNamed | setsFlags, next: nameFirst}
	case "DELETE", "RENAME":
		return effect{does: changesNamed, next: nameFirst}
	case "COPY":
		return effect{does: changesNamed | copiesFlags, next: nameAfterSet}
	case "MOVE":
		return effect{does: changesSelected | changesNamed | copiesFlags, next: nameAfterSet, needs: reportsRemoval}
	case "REPLACE":
		return effect{does: changesSelected | changesNamed | setsFlags, next: nameAfterSet}
	case "FETCH":
		return effect{next: fetchItems, needs: reportsSeen}
	case "SEARCH":
		return effect{next: searchKeys}
	}
	return effect{}
}

// readFirst reads the arguments in the first piece of the command.
func (e *effect) readFirst(arguments []byte, p piece) {
	e.readDeleted(p)
	switch {
	case e.next == nameFirst:
		e.readName(arguments, p)
	case p.endsLine:
		e.readAfterSet(arguments, p)
	}
}

// readMore reads a later piece of the command.
func (e *effect) readMore(p piece) {
	e.readDeleted(p)
	switch {
	case e.next == nameLiteral && p.isLiteral:
		e.mailbox += string(p.data)
	case e.next == nameLiteral:
		e.next = noArgument
	case p.endsLine:
		e.readAfterSet(p.text(), p)
	}
}

// readDeleted looks for \Deleted in a piece of the command.
func (e *effect) readDeleted(p piece) {
	switch {
	case p.isLiteral || e.namesDeleted:
	case e.does&setsFlags != 0:
		e.namesDeleted = hasFlag(p.data, `\Deleted`)
	case e.next == searchKeys:
		e.namesDeleted = searchesDeleted(p.text())
	}
}

// readAfterSet reads the end of the first line. text begins with a set of messages, or within it.
func (e *effect) readAfterSet(text []byte, p piece) {
	_, rest := cutWord(text)
	switch e.next {
	case nameAfterSet:
		e.readName(rest, p)
	case fetchItems:
		e.download = IsDownload(rest)
		if setsSeen(rest) {
			e.does |= changesSelected
		}
		e.next = noArgument
	case storeItem:
		if reportsFlags(rest) {
			e.needs = reportsFetch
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
	for item := range bytes.FieldsFuncSeq(items, isSeparator) {
		name, _, hasSection := bytes.Cut(item, []byte("["))
		if hasSection && (is(name, "BODY") || is(name, "BINARY")) || is(name, "RFC822") || is(name, "RFC822.TEXT") {
			return true
		}
	}
	return false
}

// reportsFlags reports whether a STORE with these arguments is answered with the flags that it has
// changed (RFC 9051 §6.4.6).
func reportsFlags(arguments []byte) bool {
	for word := range bytes.FieldsFuncSeq(arguments, isSeparator) {
		item, _, silent := bytes.Cut(bytes.TrimLeft(word, "+-"), []byte("."))
		if is(item, "FLAGS") {
			return !silent
		}
	}
	return false
}

// searchesDeleted reports whether the keys of a search ask for messages with \Deleted.
func searchesDeleted(keys []byte) bool {
	negated := false
	for word := range bytes.FieldsFuncSeq(keys, isSeparator) {
		if is(word, "DELETED") && !negated {
			return true
		}
		negated = is(word, "NOT")
	}
	return false
}

func isSeparator(r rune) bool { return r == ' ' || r == '(' || r == ')' }

// mailboxName returns the name of the command's mailbox in the same form for all clients. Some send
// UTF-8, and others modified UTF-7.
func (e *effect) mailboxName() string {
	name, isUTF7 := imapwire.DecodeUTF7(e.mailbox)
	if !isUTF7 {
		name = e.mailbox
	}
	return mailbox.CanonicalName(name)
}

// uploads reports whether the command is APPEND or REPLACE.
func (e *effect) uploads() bool { return e.does&changesNamed != 0 && e.does&setsFlags != 0 }
