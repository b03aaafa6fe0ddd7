package source

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// The form of an HTTP answer is its type and body without names, tokens and times. The successes of a
// service should have one form, and each kind of error page another. A form only decides when a
// probe is sent, so a wrong guess here refuses nobody.

var (
	wordPattern = regexp.MustCompile(`[\pL\pN_.@%+/-]+`)
	dateWord    = regexp.MustCompile(`^((mon|tues?|wed(nes)?|thu(rs)?|fri|sat(ur)?|sun)(day)?|[ap]m|` +
		`jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|(sep(tem)?|oct(o)?|nov(em)?|dec(em)?)(ber)?)$`)
	// greeting matches a display name, which need not resemble the login's.
	greeting = regexp.MustCompile(`\b((?i:welcome back|welcome|hello|hi|in as))[ ,]+(<[^>]+>)?(\p{Lu}[\pL.'-]* ?)+`)
	// resultKey matches the names of fields that tell the result, and do not describe the user.
	resultKey = regexp.MustCompile(`(?i)(status|result|state|code|error|errno|message|msg|reason|` +
		`success|ok|valid|allowed|auth|authenticated)$`)
	failureWord = regexp.MustCompile(`fail|error|denied|invalid|wrong|unavailable|maintenance|^(no|ko|false|deny|down)$`)
)

const (
	// minTokenLength is the length from which a word without digits counts as a token.
	minTokenLength = 16
	// maxCodeLength is the length up to which a number can be a result code.
	maxCodeLength = 4
	// maxFormDepth is the depth below which JSON does not count.
	maxFormDepth = 8
)

// parseJSON returns the value in a body, whatever type the service claims, or nil.
func parseJSON(body []byte) any {
	const byteOrderMark = "\ufeff"
	var value any
	err := json.Unmarshal(bytes.TrimPrefix(body, []byte(byteOrderMark)), &value)
	if err != nil {
		return nil
	}
	return value
}

// deniesSuccess reports whether a body is a JSON object with "success": false.
func deniesSuccess(body []byte) bool {
	object, _ := parseJSON(body).(map[string]any)
	return object["success"] == false || object["success"] == "false"
}

// formOf returns a digest of the form of an answer to the login of a user.
func formOf(contentType string, body []byte, user string) string {
	m := newMasker(user)
	var form string
	value := parseJSON(body)
	if value != nil {
		form = m.value(value, true, 0)
	} else {
		form = m.text(string(body))
	}
	mediaType, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	return fmt.Sprintf("%x", sha256.Sum256([]byte(mediaType+"\n"+form)))
}

// A masker hides the parts of an answer that differ from login to login.
type masker struct {
	names []string // the parts of the user's name
}

func newMasker(user string) masker {
	user = strings.ToLower(user)
	parts := strings.FieldsFunc(user, func(r rune) bool { return !unicode.IsLetter(r) })
	return masker{names: append(parts, strings.Split(user, "@")...)}
}

// value returns the form of a JSON value. Texts and numbers count only if they tell the result.
func (m masker) value(value any, isResult bool, depth int) string {
	if depth > maxFormDepth {
		return ""
	}
	var members []string
	switch value := value.(type) {
	case map[string]any:
		for key, member := range value {
			if value["success"] == true && !resultKey.MatchString(key) && !hasResult(member) {
				continue // it describes the user
			}
			members = append(members, m.text(key)+":"+m.value(member, resultKey.MatchString(key), depth+1))
		}
	case []any:
		for _, member := range value {
			members = append(members, m.value(member, isResult, depth+1))
		}
	case string, float64:
		if isResult {
			return m.text(fmt.Sprint(value))
		}
		return mask(strings.ToLower(fmt.Sprint(value)))
	default:
		return fmt.Sprint(value)
	}
	slices.Sort(members)
	return "{" + strings.Join(slices.Compact(members), ",") + "}"
}

// hasResult reports whether a JSON value is an object with a field that tells the result.
func hasResult(value any) bool {
	object, _ := value.(map[string]any)
	for key := range object {
		if resultKey.MatchString(key) {
			return true
		}
	}
	return false
}

// text returns the form of plain text or markup.
func (m masker) text(text string) string {
	text = greeting.ReplaceAllString(text, "$1 ")
	words := wordPattern.FindAllString(strings.ToLower(text), -1)
	for i, word := range words {
		word = strings.Trim(word, ".")
		tellsResult := len(words) == 1 || i > 0 && resultKey.MatchString(words[i-1])
		isCode := tellsResult && len(word) <= maxCodeLength
		if slices.Contains(m.names, word) || varies(word) && !isCode {
			word = mask(word)
		}
		words[i] = word
	}
	return strings.Join(slices.Compact(words), " ")
}

// varies reports whether a word looks like an address, a token, or a part of a time.
func varies(word string) bool {
	return len(word) >= minTokenLength || strings.ContainsAny(word, "@0123456789") || dateWord.MatchString(word)
}

// mask returns a placeholder for a text in lower case. It keeps a sign of failure.
func mask(text string) string { return "*" + failureWord.FindString(text) }
