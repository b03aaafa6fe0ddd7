package imaprelay

import (
	"bytes"
	"slices"
)

// A hint wakes the user's other devices, so it needs a change. Commands that often change nothing
// count only if their responses report a change. In doubt, a command counts.

// report is a set of things that the backend has reported while a command was in progress.
type report uint8

const (
	reportsFetch report = 1 << iota
	reportsSeen
	reportsDeleted
	reportsRemoval // EXPUNGE, VANISHED, or the COPYUID of a MOVE
	reportsMatch   // of a search
)

// maxMarked limits Machine.marked. Changes in a forgotten mailbox reach other devices by the backend.
const maxMarked = 16

// noteData reads the first piece of an untagged response that is no status response. word and text
// follow the asterisk.
func (m *Machine) noteData(word, text []byte) {
	name, _ := cutWord(text) // after a number
	m.inFetch = is(name, "FETCH") || is(name, "UIDFETCH")
	switch {
	case m.inFetch:
		m.noteReport(reportsFetch)
	case is(name, "EXPUNGE"), is(word, "VANISHED"):
		m.noteReport(reportsRemoval)
	case is(word, "SEARCH") && len(text) > 0, is(word, "ESEARCH"):
		m.noteReport(reportsMatch)
	}
}

// noteFlags reads a piece of a FETCH response, other than a literal.
func (m *Machine) noteFlags(p piece) {
	mayBeDivided := !p.endsLine
	if mayBeDivided || hasFlag(p.data, `\Seen`) {
		m.noteReport(reportsSeen)
	}
	if mayBeDivided || hasFlag(p.data, `\Deleted`) {
		m.noteReport(reportsDeleted)
		m.mark(m.Selected().Name)
	}
}

// noteReport gives a report to all commands in progress, since a response does not name its command.
func (m *Machine) noteReport(r report) {
	for i := range m.pending {
		m.pending[i].reported |= r
	}
}

// hasFlag reports whether the text contains a system flag, in any letter case.
func hasFlag(text []byte, flag string) bool {
	for {
		start := bytes.IndexByte(text, '\\')
		if start < 0 || len(text)-start < len(flag) {
			return false
		}
		if is(text[start:start+len(flag)], flag) {
			return true
		}
		text = text[start+1:]
	}
}

// mark notes that a mailbox has messages with \Deleted.
func (m *Machine) mark(name string) {
	if name == "" || slices.Contains(m.marked, name) {
		return
	}
	if len(m.marked) == maxMarked {
		m.marked = slices.Delete(m.marked, 0, 1)
	}
	m.marked = append(m.marked, name)
}

// apply carries out the effect of a command that got this status and response code.
func (m *Machine) apply(e *effect, status string, code []byte) {
	if e.does&selects != 0 {
		m.applySelect(e, status, code)
		return
	}
	m.applyMarks(e)
	changed := status == "OK"
	if e.needs != 0 {
		changed = e.reported&e.needs != 0 // also after NO: it may have failed half way
	}
	if changed && e.does&changesSelected != 0 && m.selectedIsWritable() {
		m.observer.Changed(m.selected.Mailbox)
	}
	if changed && e.does&changesNamed != 0 && e.mailbox != "" {
		m.observer.Changed(Mailbox{Name: e.mailboxName()})
	}
	if status != "OK" {
		return
	}
	if e.does&expungesSilently != 0 {
		m.applyClose()
	}
	if e.does&unselects != 0 {
		m.selected = nil
	}
}

func (m *Machine) selectedIsWritable() bool { return m.selected != nil && !m.selected.readOnly }

// applyMarks notes the mailboxes in which a command has set or found \Deleted.
func (m *Machine) applyMarks(e *effect) {
	selected := m.Selected().Name
	switch {
	case e.does&copiesFlags != 0 && slices.Contains(m.marked, selected):
		m.mark(e.mailboxName())
	case !e.namesDeleted:
	case e.does&changesNamed != 0:
		m.mark(e.mailboxName())
	case e.does&changesSelected != 0, e.reported&reportsMatch != 0:
		m.mark(selected)
	}
}

// applyClose follows CLOSE, which reports no expunges (RFC 9051 §6.4.1).
func (m *Machine) applyClose() {
	i := slices.Index(m.marked, m.Selected().Name)
	if i < 0 || !m.selectedIsWritable() {
		return
	}
	m.marked = slices.Delete(m.marked, i, i+1)
	m.observer.Changed(m.selected.Mailbox)
}

func (m *Machine) applySelect(e *effect, status string, code []byte) {
	switch status {
	case "OK":
		m.opening.Name = e.mailboxName()
		m.selected = &selection{Mailbox: m.opening, readOnly: e.does&readOnly != 0 || is(code, "READ-ONLY")}
		if e.reported&reportsDeleted != 0 { // with QRESYNC
			m.mark(m.opening.Name)
		}
	case "NO":
		m.selected = nil // RFC 9051 §6.3.2
	}
	m.opening = Mailbox{}
}
