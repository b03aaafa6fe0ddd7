// Package sievewire reads and writes the strings and literals of ManageSieve (RFC 5804 §4).
package sievewire

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"
)

// ErrTooLong means that a literal exceeds a limit. The beginning of the next line is then unknown.
var ErrTooLong = errors.New("a literal is too long")

// A SyntaxError is a violation of the grammar, in words for the client. The next line can be read after it.
type SyntaxError string

func (e SyntaxError) Error() string { return string(e) }

// A Reader splits commands and responses into their words.
type Reader struct {
	In       io.Reader
	ReadLine func() (string, error) // reads a line of limited length from In, without its end

	MaxWords int
	// KeptLiteral is the length in bytes to which a literal is cut.
	KeptLiteral int64
	// MaxSize limits the bytes of the literals and their lines together. Zero means no limit.
	MaxSize int64
	// Lenient lets a backslash escape any character.
	Lenient bool
}

// Words returns the atoms, quoted strings and literals of the command or response that begins with line. It reads
// all literals even after a SyntaxError: the lines of a script must never be taken for commands.
func (r Reader) Words(line string) ([]string, error) {
	var words []string
	var fault error
	var total int64
	for {
		text, digits := CutLiteralHeader(line)
		if fault == nil {
			words, fault = r.appendWords(words, text)
		}
		if digits == "" {
			return words, fault
		}
		size, err := strconv.ParseUint(digits, 10, 32)
		total += int64(len(line)) + int64(size)
		if err != nil || r.MaxSize > 0 && total > r.MaxSize {
			return nil, ErrTooLong
		}
		literal, err := r.readLiteral(int64(size))
		if err != nil {
			return nil, err
		}
		if fault == nil {
			words, fault = r.appendWord(words, literal)
		}
		line, err = r.ReadLine()
		if err != nil {
			return nil, err
		}
	}
}

// CutLiteralHeader removes "{12+}" or "{12}" from the end of a line, and returns its digits, or "". Clients of
// the drafts omit the plus, and do not wait either.
func CutLiteralHeader(line string) (text, digits string) {
	start := strings.LastIndexByte(line, '{')
	if start < 0 || !strings.HasSuffix(line, "}") {
		return line, ""
	}
	digits = strings.TrimSuffix(line[start+1:len(line)-1], "+")
	if !IsNumber(digits) {
		return line, ""
	}
	return line[:start], digits
}

// IsNumber reports whether a word consists of digits.
func IsNumber(word string) bool { return word != "" && strings.Trim(word, "0123456789") == "" }

func (r Reader) readLiteral(size int64) (string, error) {
	kept := min(size, r.KeptLiteral)
	var literal strings.Builder // it grows with the data, so that a header alone takes no memory
	if _, err := io.CopyN(&literal, r.In, kept); err != nil {
		return "", err
	}
	_, err := io.CopyN(io.Discard, r.In, size-kept)
	return literal.String(), err
}

// appendWords appends the atoms and quoted strings of a line.
func (r Reader) appendWords(words []string, line string) (_ []string, fault error) {
	for {
		line = strings.TrimLeft(line, " ")
		if line == "" {
			return words, nil
		}
		var word string
		if line[0] == '"' {
			word, line, fault = r.cutQuoted(line)
		} else {
			word, line, _ = strings.Cut(line, " ")
		}
		if fault == nil {
			words, fault = r.appendWord(words, word)
		}
		if fault != nil {
			return nil, fault
		}
	}
}

func (r Reader) appendWord(words []string, word string) ([]string, error) {
	if len(words) == r.MaxWords {
		return nil, SyntaxError("The command has too many arguments")
	}
	return append(words, word), nil
}

// cutQuoted returns the content of the quoted string with which line begins, and the rest.
func (r Reader) cutQuoted(line string) (content, rest string, fault error) {
	var text strings.Builder
	for i := 1; i < len(line); i++ {
		if line[i] == '"' {
			return text.String(), line[i+1:], nil
		}
		if line[i] == '\\' {
			i++
			if i == len(line) || !r.Lenient && line[i] != '"' && line[i] != '\\' {
				return "", "", SyntaxError("In a quoted string, only a quote or a backslash may follow a backslash")
			}
		}
		text.WriteByte(line[i])
	}
	return "", "", SyntaxError("A quoted string has no end")
}

// maxQuoted is the length of the longest quoted string, without its quotes.
const maxQuoted = 1024

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\r", " ", "\n", " ")

// Quote returns a quoted string, in which line breaks have become spaces.
func Quote(text string) string { return `"` + escaper.Replace(text) + `"` }

// String returns a server's string. It is quoted if possible, because Net_Sieve understands no literals as names.
func String(text string) string {
	quoted := Quote(text)
	if len(quoted) > maxQuoted+len(`""`) || strings.ContainsAny(text, "\r\n\x00") || !utf8.ValidString(text) {
		return Literal(text)
	}
	return quoted
}

// Literal returns a server's literal.
func Literal(text string) string { return fmt.Sprintf("{%d}\r\n%s", len(text), text) }
