package config

import (
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/base/textfile"
)

// Limits for a document. The TOML parser needs time and memory for the whole path of each key, so
// the size alone would bound neither.
const (
	maxDocument = 64 << 20 // in bytes
	maxNesting  = 16       // arrays, inline tables and parts of dotted keys within each other
	maxKeySize  = 128      // in bytes
	maxTables   = 20_000
	maxKeys     = 250_000   // parts of keys, and lists
	maxElements = 1_000_000 // of all lists
	maxTokens   = 5_000_000 // strings, comments and all other characters but spaces
	maxFaults   = 1000      // further ones are not reported
)

// readDocument returns the text of a configuration file.
func readDocument(path string) (string, error) { return textfile.ReadAtMost(path, maxDocument) }

// checkLimits returns the first place at which a document exceeds a limit, or nil. It takes linear
// time for any text, and leaves all other faults to the parser.
func checkLimits(file, doc string) *Fault {
	if len(doc) > maxDocument {
		return &Fault{File: file, Problem: fmt.Sprintf("the configuration is larger than %v", Size(maxDocument))}
	}
	var s limitScanner
	for i := 0; i < len(doc); {
		token := doc[i : i+tokenLen(doc[i:])]
		if problem := s.add(token); problem != "" {
			return &Fault{File: file, Line: 1 + strings.Count(doc[:i], "\n"), Problem: problem}
		}
		i += len(token)
	}
	return nil
}

// tokenLen returns the length of the comment or string with which a text begins, otherwise 1.
func tokenLen(text string) int {
	switch text[0] {
	case '#':
		comment, _, _ := strings.Cut(text, "\n")
		return len(comment)
	case '"', '\'':
		return stringLen(text)
	}
	return 1
}

// stringLen returns the length of the string with which a text begins. Without its closing quote, a
// string ends with its line, and a multi-line string with the text.
func stringLen(text string) int {
	quote := text[:1]
	multiLine := strings.HasPrefix(text, strings.Repeat(quote, 3))
	if multiLine {
		quote = text[:3]
	}
	for i := len(quote); i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote[0] == '"':
			i++
		case text[i] == '\n' && !multiLine:
			return i
		case strings.HasPrefix(text[i:], quote) && multiLine: // further quotes belong to the content
			return len(text) - len(strings.TrimLeft(text[i:], quote[:1]))
		case strings.HasPrefix(text[i:], quote):
			return i + 1
		}
	}
	return len(text)
}

// A limitScanner measures a document token by token.
type limitScanner struct {
	outer    []int // the value of depth before each open bracket
	depth    int   // of the innermost bracket
	dots     int   // in the present key, or the key of the present value
	keySize  int   // of the text since the last delimiter
	inValue  bool  // after an equals sign
	inHeader bool
	tables   int
	keys     int
	elements int
	tokens   int
}

// add returns the problem of the document, if it exceeds a limit with this token.
func (s *limitScanner) add(token string) (problem string) {
	endsKey := token == "=" || token == "]" && s.inHeader
	if endsKey && s.keySize > maxKeySize {
		return fmt.Sprintf("a key is longer than %d bytes", maxKeySize)
	}
	s.count(token)
	switch token[0] {
	case ' ', '\t', '#':
	case '[', '{':
		s.open(token)
	case ']', '}':
		if last := len(s.outer) - 1; last >= 0 {
			s.depth, s.outer = s.outer[last], s.outer[:last]
		}
		s.dots, s.keySize = 0, 0
	case '=':
		s.inValue, s.keySize = true, 0
	case '\n', ',':
		s.dots, s.keySize = 0, 0
		if len(s.outer) == 0 {
			s.inValue, s.inHeader = false, false
		}
	case '.':
		s.dots++
	default:
		s.keySize += len(token)
	}
	switch {
	case s.depth+s.dots > maxNesting:
		return fmt.Sprintf("keys or values are nested more than %d levels deep (text with dots needs quotes)", maxNesting)
	case s.keys > maxKeys:
		return fmt.Sprintf("the configuration has more than %d keys", maxKeys)
	case s.elements > maxElements:
		return fmt.Sprintf("the lists of the configuration have more than %d elements", maxElements)
	case s.tokens > maxTokens:
		return fmt.Sprintf("the configuration has more than %d characters outside of strings and comments", maxTokens)
	case s.tables > maxTables:
		return fmt.Sprintf("the configuration has more than %d tables", maxTables)
	}
	return ""
}

func (s *limitScanner) count(token string) {
	switch token {
	case " ", "\t":
		return
	case "=", ".", "[":
		s.keys++
	case ",":
		s.elements++
	}
	s.tokens++
}

func (s *limitScanner) open(bracket string) {
	beginsHeader := len(s.outer) == 0 && !s.inValue
	if beginsHeader || bracket == "{" {
		s.tables++
	}
	s.inHeader = s.inHeader || beginsHeader
	s.outer = append(s.outer, s.depth)
	s.depth += s.dots + 1
	s.dots, s.keySize = 0, 0
}
