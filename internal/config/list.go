package config

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/base/lazy"
)

var (
	// quoteOrComment matches an item in quotes, or else a comment.
	quoteOrComment = lazy.Regexp(`(?m)"[^"\n]*"|\B'[^'\n]*'|(^|[ \t])#.*`)
	// yamlList matches a text whose lines all begin with a dash, and yamlDash these dashes.
	yamlList = lazy.Regexp(`^(-[ \t]+\S.*(\n\s*|$))+$`)
	yamlDash = lazy.Regexp(`(?m)^[ \t]*-[ \t]+`)
	// assignment matches the beginning of a line in a file for env or a shell, but not base64's
	// padding.
	assignment = lazy.Regexp(`^((export\s+)?[A-Z_][A-Z0-9_]*=[^=\s,;]|\w+=[*\[])`)
	// gluedComment matches a # in a domain. Before the @ it can be part of a name.
	gluedComment = lazy.Regexp(`@[^@]*#[^@]*$`)
	// invisible removes the characters without width that come with text from web pages.
	invisible = strings.NewReplacer("\u200b", "", "\u200e", "", "\u200f", "", "\u2060", "", "\ufeff", "", "\u00ad", "")
)

var errKeyName = errors.New("the value must have only the items, not the name of the key")

const (
	listSeparators = ",;\n"
	// curlyQuotes come from word processors. They are never part of a name.
	curlyQuotes = "“”„‘’"
	listForms   = `write the list as a, b or as ["a", "b"]`
)

// parseList reads a list from the environment or a file. Its items are separated by commas,
// semicolons, line ends or spaces, and may be in quotes. The list may be in brackets, as in TOML
// and JSON, or have a dash before each line, as in YAML.
//
// If hasSpaces is set, items may contain spaces. Then spaces separate items only if nothing else
// does.
func parseList(text string, hasSpaces bool) ([]string, error) {
	text = removeComments(invisible.Replace(text))
	if assignment().MatchString(text) {
		return nil, fmt.Errorf("%w; %s", errKeyName, listForms)
	}
	isYAML := yamlList().MatchString(text)
	if isYAML {
		text = yamlDash().ReplaceAllString(text, "")
	}
	text, inBrackets := cutBrackets(text)
	unquoted := quoteOrComment().ReplaceAllString(text, "")
	keepSpaces := hasSpaces && (isYAML || inBrackets || strings.ContainsAny(unquoted, listSeparators))
	items, err := splitItems(text, keepSpaces)
	if err != nil {
		return nil, fmt.Errorf("%w; %s", err, listForms)
	}
	// Files for Docker and systemd may leave the quotes around the whole value in place.
	wholeInQuotes := len(items) == 1 && !inBrackets && !isYAML && isQuote(text[0])
	if wholeInQuotes && (!hasSpaces || strings.ContainsAny(items[0], listSeparators+`"`)) {
		return parseList(items[0], hasSpaces)
	}
	return items, nil
}

func isQuote(c byte) bool { return c == '"' || c == '\'' }

// removeComments removes the comments outside of quotes, and the spaces around the text.
func removeComments(text string) string {
	text = quoteOrComment().ReplaceAllStringFunc(text, func(match string) string {
		if isQuote(match[0]) {
			return match
		}
		return ""
	})
	return strings.TrimSpace(text)
}

// cutBrackets removes the brackets around a whole list. It leaves those of items, such as in
// "[::1]:7946" and "[Gmail]/Spam".
func cutBrackets(text string) (inner string, found bool) {
	for _, pair := range []string{"[]", "()", "{}"} {
		if len(text) < 2 || text[0] != pair[0] || text[len(text)-1] != pair[1] {
			continue
		}
		inner = text[1 : len(text)-1]
		if address, err := netip.ParseAddr(inner); err == nil && address.Is6() {
			return text, false
		}
		if balanced(inner) {
			return inner, true
		}
	}
	return text, false
}

// balanced reports whether each bracket in a text is opened before it is closed, and is closed.
func balanced(text string) bool {
	depth := 0
	for _, r := range text {
		switch r {
		case '[', '(', '{':
			depth++
		case ']', ')', '}':
			depth--
		}
		if depth < 0 {
			return false
		}
	}
	return depth == 0
}

// splitItems returns the items of a list without brackets.
func splitItems(text string, keepSpaces bool) ([]string, error) {
	isGap := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(listSeparators, r) }
	endsItem := isGap
	if keepSpaces {
		endsItem = func(r rune) bool { return strings.ContainsRune(listSeparators, r) }
	}
	var items []string
	for {
		text = strings.TrimLeftFunc(text, isGap)
		if text == "" {
			return items, nil
		}
		item, rest, err := cutItem(text, endsItem)
		if err != nil {
			return nil, err
		}
		if next, _ := utf8.DecodeRuneInString(rest); rest != "" && !isGap(next) {
			return nil, fmt.Errorf("a comma is missing after %q", item)
		}
		items = append(items, item)
		text = rest
	}
}

// cutItem returns the item at the beginning of text, and the text after it.
func cutItem(text string, endsItem func(rune) bool) (item, rest string, err error) {
	switch text[0] {
	case '"':
		quoted, err := strconv.QuotedPrefix(text)
		if err != nil {
			return "", "", errors.New("a quote is not closed in its line, or has an invalid escape")
		}
		item, err = strconv.Unquote(quoted)
		return item, text[len(quoted):], err
	case '\'':
		item, rest, closed := strings.Cut(text[1:], "'")
		if !closed {
			return "", "", errors.New("a quote is not closed")
		}
		return item, rest, nil
	}
	end := strings.IndexFunc(text, endsItem)
	if end < 0 {
		end = len(text)
	}
	item = strings.TrimSpace(text[:end])
	return item, text[end:], checkUnquoted(item)
}

// checkUnquoted returns an error for an item that is probably a piece of another notation.
func checkUnquoted(item string) error {
	switch {
	case strings.ContainsAny(item, `"`+curlyQuotes), strings.HasSuffix(item, "'"):
		return fmt.Errorf("%q contains a stray quote", item)
	case !balanced(item), strings.HasPrefix(item, "<"):
		return fmt.Errorf("%q contains a stray bracket", item)
	case item == "=":
		return errKeyName
	case gluedComment().MatchString(item):
		return fmt.Errorf("%q needs a space before its comment", item)
	}
	return nil
}
