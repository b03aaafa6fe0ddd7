// Package table reads small tables that people write by hand or save from a spreadsheet. They may
// be in UTF-8 or UTF-16, have any line ends, and have semicolons, tabs or commas between the
// columns. They may contain empty rows and comments.
package table

import (
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// Delimiters are the possible separators of columns.
var Delimiters = [...]byte{';', '\t', ','}

// Blank reports whether a line has no content. This includes lines with only delimiters, which are
// the empty rows of a spreadsheet, and comments, which begin with "#". A cell with "#" or "#N/A" is
// no comment: spreadsheets number their rows below "#", and show failed formulas as "#N/A". The
// fence of a code block in Markdown, which a pasted list may have, is no content either.
func Blank(line string) bool {
	if strings.HasPrefix(line, "```") && fence().MatchString(line) {
		return true
	}
	line = strings.TrimFunc(line, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(";,\"", r) })
	if line == "" || line[0] != '#' {
		return line == ""
	}
	end := strings.IndexAny(line, ";,\t\"")
	return end < 0 || line[:end] != "#" && !formulaError().MatchString(line[:end])
}

var fence = lazy.Regexp("^```+[a-z]*\\s*$")

// A Field is the content of one column in a line.
type Field struct {
	Text   string
	Quoted bool
}

// ErrUnclosed means that the closing quote of a field is not in the same line.
var ErrUnclosed = errors.New("closing quote missing")

// Split splits a line into fields. A field is quoted only if it begins with a quote, since
// passwords may contain quotes. Spaces around the quotes are ignored. Empty fields at the end of the
// line are left out. Split does not check the encoding, see CheckText.
func Split(line string, delimiter byte) ([]Field, error) {
	var fields []Field
	for {
		field, rest, more, err := cutField(line, delimiter)
		if err != nil {
			return nil, err
		}
		fields = append(fields, field)
		if !more {
			break
		}
		line = rest
	}
	for len(fields) > 0 && strings.TrimSpace(fields[len(fields)-1].Text) == "" {
		fields = fields[:len(fields)-1]
	}
	return fields, nil
}

// cutField returns the first field of a line. If a delimiter follows it, more is true and rest is
// the text after the delimiter.
func cutField(line string, delimiter byte) (field Field, rest string, more bool, err error) {
	quoted, isQuoted := strings.CutPrefix(strings.TrimLeft(line, " "), `"`)
	if !isQuoted {
		field.Text, rest, more = strings.Cut(line, string(delimiter))
		return field, rest, more, nil
	}
	field.Quoted = true
	field.Text, rest, err = unquote(quoted)
	if err != nil {
		return Field{}, "", false, err
	}
	rest = strings.TrimLeft(rest, " ")
	if rest == "" {
		return field, "", false, nil
	}
	if rest[0] != delimiter {
		return Field{}, "", false, errors.New("text after a quoted field: write quotes within the field twice")
	}
	return field, rest[1:], true, nil
}

// CheckText returns an error if a line is not text in UTF-8.
func CheckText(line string) error {
	if !utf8.ValidString(line) {
		return errors.New(`not UTF-8: save the list as "CSV UTF-8"`)
	}
	if strings.ContainsRune(line, 0) {
		return errors.New("zero byte: the list must be a text file")
	}
	return nil
}

// unquote reads a quoted field. s begins after the opening quote.
func unquote(s string) (text, rest string, err error) {
	var b strings.Builder
	for {
		part, after, ok := strings.Cut(s, `"`)
		if !ok {
			return "", "", ErrUnclosed
		}
		b.WriteString(part)
		if !strings.HasPrefix(after, `"`) {
			return b.String(), after, nil
		}
		b.WriteByte('"')
		s = after[1:]
	}
}

// Password returns the text of a field that has a password. If the text is not quoted and has a
// space at its beginning or end, Password returns an error, because the space may be a mistake.
func (f Field) Password() (string, error) {
	if !f.Quoted && strings.TrimSpace(f.Text) != f.Text {
		return "", errors.New("the password begins or ends with a space: put it in quotes, with or without the space")
	}
	return f.Text, nil
}
