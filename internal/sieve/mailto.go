package sieve

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// A mailto has the parts of a mailto URI that a notification uses (RFC 6068, RFC 5436 §2).
type mailto struct {
	to, cc        []string
	subject, body string
}

// A uriField is a header field of a mailto URI, or its path as the field "to".
type uriField struct {
	name  string // in lower case
	value string // percent-encoded
}

// splitMailto returns the fields of a URI.
func splitMailto(uri string) ([]uriField, error) {
	scheme, rest, hasScheme := strings.Cut(uri, ":")
	if !hasScheme || lower(scheme) != "mailto" {
		return nil, fmt.Errorf(`the notification method %.80q does not begin with "mailto:"`, uri)
	}
	path, query, _ := strings.Cut(rest, "?")
	fields := []uriField{{name: "to", value: path}}
	for field := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(field, "=")
		fields = append(fields, uriField{name: lower(unescape(name)), value: value})
	}
	return fields, nil
}

// unescape decodes percent-encoding. Text that a script has not encoded stays as it is.
func unescape(text string) string {
	decoded, err := url.PathUnescape(text)
	if err != nil {
		return text
	}
	return decoded
}

// newMailto checks the fields of a URI. It ignores those that a notification does not use.
func newMailto(fields []uriField) (mailto, error) {
	m := mailtoTexts(fields)
	for _, f := range fields {
		var err error
		switch f.name {
		case "to":
			m.to, err = appendRecipients(m.to, f.value)
		case "cc":
			m.cc, err = appendRecipients(m.cc, f.value)
		}
		if err != nil {
			return mailto{}, err
		}
	}
	if len(m.to)+len(m.cc) == 0 {
		return mailto{}, errNoRecipient
	}
	return m, nil
}

var errNoRecipient = errors.New("the mailto URI has no recipient")

// mailtoTexts returns the subject and the body of a URI. The first field of each name counts.
func mailtoTexts(fields []uriField) mailto {
	var m mailto
	for _, f := range fields {
		switch {
		case f.name == "subject" && m.subject == "":
			m.subject = unescape(f.value)
		case f.name == "body" && m.body == "":
			m.body = unescape(f.value)
		}
	}
	return m
}

func appendRecipients(list []string, encoded string) ([]string, error) {
	if encoded == "" {
		return list, nil
	}
	for text := range strings.SplitSeq(encoded, ",") {
		address, err := parseAddress(unescape(text))
		if err != nil {
			return nil, err
		}
		list = append(list, address)
	}
	return list, nil
}

func parseMailto(uri string) (mailto, error) {
	fields, err := splitMailto(uri)
	if err != nil {
		return mailto{}, err
	}
	return newMailto(fields)
}

// hasFixedRecipients reports whether the variables of a URI are only in its subject and body.
func hasFixedRecipients(uri template) bool {
	if uri.isConstant() {
		return true
	}
	fields, err := splitMailto(uri.written)
	if err != nil {
		return false
	}
	for _, f := range fields {
		isText := f.name == "subject" || f.name == "body"
		if !isText && strings.Contains(f.name+f.value, "${") {
			return false
		}
	}
	return true
}
