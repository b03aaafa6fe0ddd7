package transfer

import (
	"bytes"
	"encoding/hex"
	"strings"
)

// A morkRow is a row of a Mork database: it maps the names of columns to values.
type morkRow map[string]string

// A morkReader reads Mork, the text format of Thunderbird's index files (.msf). A later part of a
// file may change rows of an earlier part.
type morkReader struct {
	text    []byte
	columns map[string]string // names by id
	atoms   map[string]string // values by id
	scope   string            // scope of rows that do not name their scope
	want    string            // readMork returns only rows of this scope
	rows    map[string]morkRow
}

// readMork returns the rows of one scope, by their IDs. It ignores unknown syntax.
func readMork(text []byte, scope string) map[string]morkRow {
	m := morkReader{
		text:    text,
		columns: make(map[string]string),
		atoms:   make(map[string]string),
		want:    scope,
		rows:    make(map[string]morkRow),
	}
	for len(m.text) > 0 {
		switch c := m.next(); c {
		case '/':
			m.until("\n")
		case '<':
			m.dict()
		case '[':
			m.row()
		case '{':
			if head := m.until("{}[ \n"); strings.HasPrefix(head, "(") { // properties of the table
				m.until("}")
			} else if _, scope, ok := strings.Cut(head, ":"); ok {
				m.scope = m.column(scope)
			}
		}
	}
	return m.rows
}

func (m *morkReader) next() byte {
	if len(m.text) == 0 {
		return 0
	}
	c := m.text[0]
	m.text = m.text[1:]
	return c
}

// until returns the text up to the next of the delimiters, without surrounding spaces.
func (m *morkReader) until(delimiters string) string {
	i := bytes.IndexAny(m.text, delimiters)
	if i < 0 {
		i = len(m.text)
	}
	s := string(bytes.TrimSpace(m.text[:i]))
	m.text = m.text[i:]
	return s
}

// value reads the value of a cell or an alias, up to its ")".
func (m *morkReader) value() string {
	var b []byte
	for {
		switch c := m.next(); {
		case c == 0 && len(m.text) == 0, c == ')':
			return string(b)
		case c == '\\': // escapes the next byte, or continues the line
			c = m.next()
			if c == '\r' {
				c = m.next()
			}
			if c != '\n' {
				b = append(b, c)
			}
		case c == '$' && len(m.text) >= 2:
			if octet, err := hex.DecodeString(string(m.text[:2])); err == nil {
				b = append(b, octet...)
				m.text = m.text[2:]
			}
		default:
			b = append(b, c)
		}
	}
}

// dict reads a dictionary such as "< <(a=c)> (80=name)...>". With "<(a=c)>" it defines the names of
// columns, otherwise values.
func (m *morkReader) dict() {
	into := m.atoms
	for {
		switch m.next() {
		case 0, '>':
			return
		case '/':
			m.until("\n")
		case '<':
			if strings.Contains(m.until(">"), "a=c") {
				into = m.columns
			}
			m.next()
		case '(':
			id := m.until("=)")
			if m.next() == '=' {
				into[id] = m.value()
			}
		}
	}
}

// column returns the name of a column. The text is a reference such as "^80", or the name itself.
func (m *morkReader) column(s string) string {
	if number, ok := strings.CutPrefix(s, "^"); ok {
		return m.columns[number]
	}
	return s
}

// row reads a row such as "[5:^80(^88=1)(^B1^90)]". If a "-" precedes the ID, the row loses its
// earlier values.
func (m *morkReader) row() {
	id, scope, ok := strings.Cut(m.until("(]["), ":")
	scope = m.column(scope)
	if !ok {
		scope = m.scope
	}
	id, emptied := strings.CutPrefix(id, "-")
	kept := scope == m.want
	if kept && (emptied || m.rows[id] == nil) {
		m.rows[id] = make(morkRow)
	}
	for {
		switch m.next() {
		case 0, ']':
			return
		case '(':
			if len(m.text) == 0 {
				return
			}
			first := m.text[:1]
			m.text = m.text[1:]
			name := m.column(string(first) + m.until("^=)"))
			value := ""
			switch m.next() {
			case '=':
				value = m.value()
			case '^':
				value = m.atoms[m.until(")")]
				m.next()
			}
			if kept {
				m.rows[id][name] = value
			}
		}
	}
}
