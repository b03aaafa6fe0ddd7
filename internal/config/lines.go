package config

import (
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// lines maps each key of a TOML document to its line. A key is a path such as
// "tls.certificates[0].cert".
type lines map[string]int

// parts matches the parts of a TOML document. Up to two quotes may come before the closing quotes
// of a multi-line string.
var parts = lazy.Regexp(strings.Join([]string{
	`"""(?s:\\.|[^\\])*?"""+`, // a multi-line string
	`'''(?s:.)*?'''+`,         // a multi-line literal string
	`"(?:\\.|[^\\"\n])*"`,     // a string
	`'[^'\n]*'`,               // a literal string
	`#[^\n]*`,                 // a comment
	`[ \t\r]+`,                // spaces
	`[^ \t\r\n#=,.\[\]{}"']+`, // other text
	`(?s:.)`,                  // a line end or punctuation
}, "|"))

// A part of a document, except comments and spaces.
type part struct {
	text string
	line int
}

// indexLines finds the lines of all keys. The document should be valid TOML. For an invalid
// document, the result is arbitrary, but the function still returns.
func indexLines(doc string) lines {
	s := scanner{found: lines{}, tables: map[string]int{}}
	line := 1
	for _, text := range parts().FindAllString(doc, -1) {
		if !strings.ContainsAny(text[:1], " \t\r#") {
			s.rest = append(s.rest, part{text, line})
		}
		line += strings.Count(text, "\n")
	}
	s.document()
	return s.found
}

// repeatedTable returns the table whose header is in a line, and the line in which it has begun before. That
// is 0 if the line has no header, or the table's first one.
func repeatedTable(doc string, line int) (table string, first int) {
	all := strings.SplitAfter(doc, "\n")
	if line < 1 || line > len(all) || !strings.HasPrefix(strings.TrimSpace(all[line-1]), "[") {
		return "", 0
	}
	before := indexLines(strings.Join(all[:line-1], ""))
	for key, at := range indexLines(strings.Join(all[:line], "")) {
		if at == line && before[key] > 0 {
			return key, before[key]
		}
	}
	return "", 0
}

// A scanner records the line of each key in a document.
type scanner struct {
	rest   []part // not read yet
	depth  int
	found  lines
	tables map[string]int // arrays of tables: number of tables so far
}

func (s *scanner) document() {
	table := ""
	for len(s.rest) > 0 {
		switch line := s.rest[0].line; {
		case s.skip("\n"):
		case s.skip("["):
			list := s.skip("[")
			table = s.array(s.key())
			if list {
				n := s.tables[table]
				s.tables[table] = n + 1
				if n == 0 {
					s.found[table] = line
				}
				table += "[" + strconv.Itoa(n) + "]"
			}
			s.found[table] = line
			for !s.skip("\n") && len(s.rest) > 0 {
				s.rest = s.rest[1:]
			}
		default:
			s.pair(table)
		}
	}
}

// array returns the path of a table with these names. If a name belongs to an array of tables, the
// path leads into its last table. For a.b this is "a[1].b" if a has two tables. The last name never
// gets an index.
func (s *scanner) array(names []string) string {
	path := ""
	for i, name := range names {
		path = join(path, name)
		if n := s.tables[path]; n > 0 && i < len(names)-1 {
			path += "[" + strconv.Itoa(n-1) + "]"
		}
	}
	return path
}

// pair reads "key = value".
func (s *scanner) pair(table string) {
	line, path := s.rest[0].line, table
	for _, name := range s.key() {
		path = join(path, name)
		if _, ok := s.found[path]; !ok {
			s.found[path] = line
		}
	}
	if s.skip("=") {
		s.value(path)
	}
}

// key reads a key, which may consist of several names with dots between them, some of them in
// quotes.
func (s *scanner) key() (names []string) {
	for len(s.rest) > 0 {
		name := s.rest[0].text
		s.rest = s.rest[1:]
		if text, err := strconv.Unquote(name); err == nil && name[0] == '"' {
			name = text
		}
		names = append(names, strings.Trim(name, "'"))
		if !s.skip(".") {
			break
		}
	}
	return names
}

func (s *scanner) value(path string) {
	s.depth++
	defer func() { s.depth-- }()
	if s.depth > maxNesting {
		s.rest = nil
	}
	switch {
	case s.skip("["):
		for i := 0; !s.end("]"); i++ {
			element := path + "[" + strconv.Itoa(i) + "]"
			s.found[element] = s.rest[0].line
			s.value(element)
		}
	case s.skip("{"):
		for !s.end("}") {
			s.pair(path)
		}
	default: // a value without keys
		for len(s.rest) > 0 {
			s.rest = s.rest[1:]
			if len(s.rest) > 0 && strings.Contains("\n,]}", s.rest[0].text) {
				return
			}
		}
	}
}

// end skips a comma and line ends between the elements of an array or inline table. It reports
// whether the last element was read.
func (s *scanner) end(closing string) bool {
	for s.skip("\n") || s.skip(",") {
	}
	return s.skip(closing) || len(s.rest) == 0
}

func (s *scanner) skip(text string) bool {
	if len(s.rest) == 0 || s.rest[0].text != text {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}
