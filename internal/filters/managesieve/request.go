package managesieve

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/sieve"
)

const (
	// maxLine limits a line without its literal. Some clients send short scripts as quoted strings.
	maxLine = 16 << 10
	// maxLiteral is the length to which a literal is cut. That suffices to refuse it as too large.
	maxLiteral = sieve.MaxScriptSize + 1
	// maxWords is the length of the longest command: its name and two arguments.
	maxWords = 3
)

// After these errors, the beginning of the next command is unknown.
var (
	errLongLine    = errors.New("a line is too long")
	errLongLiteral = errors.New("a literal is too long")
)

// A request is one command of a client (RFC 5804 §4).
type request struct {
	// words are the name and the arguments, without quotes. An empty line has none.
	words []string
	// fault is the first violation of the grammar, or "".
	fault string
}

// readRequest reads a command with all its literals, even if it is malformed: the lines of a script
// must never be taken for commands. The buffer of r limits the length of a line.
func readRequest(r *bufio.Reader) (request, error) {
	var req request
	for {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return request{}, errLongLine
		}
		if err != nil {
			return request{}, err
		}
		text, digits := cutLiteralHeader(string(bytes.TrimRight(line, "\r\n")))
		req.addWords(text)
		if digits == "" {
			return req, nil
		}
		literal, err := readLiteral(r, digits)
		if err != nil {
			return request{}, err
		}
		req.add(literal)
	}
}

// cutLiteralHeader removes "{12+}" from the end of a line, and returns its digits, or "". Clients of
// the drafts omit the plus, and do not wait either.
func cutLiteralHeader(line string) (text, digits string) {
	start := strings.LastIndexByte(line, '{')
	if start < 0 || !strings.HasSuffix(line, "}") {
		return line, ""
	}
	digits = strings.TrimSuffix(line[start+1:len(line)-1], "+")
	if !isNumber(digits) {
		return line, ""
	}
	return line[:start], digits
}

func isNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// readLiteral returns at most maxLiteral bytes of a literal, and skips the rest.
func readLiteral(r io.Reader, digits string) (string, error) {
	size, err := strconv.ParseUint(digits, 10, 32)
	if err != nil {
		return "", errLongLiteral
	}
	kept := min(int64(size), maxLiteral)
	var literal strings.Builder // it grows with the data, so that a header alone takes no memory
	if _, err := io.CopyN(&literal, r, kept); err != nil {
		return "", err
	}
	_, err = io.CopyN(io.Discard, r, int64(size)-kept)
	return literal.String(), err
}

// addWords adds the atoms and quoted strings of a line.
func (r *request) addWords(line string) {
	for r.fault == "" {
		line = strings.TrimLeft(line, " ")
		if line == "" {
			return
		}
		var word string
		if line[0] == '"' {
			word, line, r.fault = cutQuoted(line)
		} else {
			word, line, _ = strings.Cut(line, " ")
		}
		r.add(word)
	}
}

func (r *request) add(word string) {
	switch {
	case r.fault != "":
	case len(r.words) == maxWords:
		r.fault = "The command has too many arguments"
	default:
		r.words = append(r.words, word)
	}
}

// cutQuoted returns the content of the quoted string with which line begins, and the rest.
func cutQuoted(line string) (content, rest, fault string) {
	var text strings.Builder
	for i := 1; i < len(line); i++ {
		if line[i] == '"' {
			return text.String(), line[i+1:], ""
		}
		if line[i] == '\\' {
			i++
			if i == len(line) || line[i] != '"' && line[i] != '\\' {
				return "", "", "In a quoted string, only a quote or a backslash may follow a backslash"
			}
		}
		text.WriteByte(line[i])
	}
	return "", "", "A quoted string has no end"
}
