package message

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// A section is one parameter in a form of RFC 2231. A long value has several sections, such as
// filename*0 and filename*1.
type section struct {
	name    string // of the whole parameter, in lower case
	number  int
	percent bool // the value has octets written as %C3
	value   string
}

// hasSections reports whether a header field may have parameters in a form of RFC 2231: an asterisk
// in their names.
func hasSections(field []byte) bool {
	for {
		i := bytes.IndexByte(field, '*')
		if i < 0 {
			return false
		}
		field = bytes.TrimLeft(field[i+1:], "*0123456789 \t\r\n")
		if len(field) > 0 && field[0] == '=' {
			return true
		}
	}
}

// sectionOf returns false if p has not a form of RFC 2231.
func sectionOf(p Param) (section, bool) {
	name, rest, ok := strings.Cut(p.Name, "*")
	s := section{name: strings.ToLower(name), value: p.Value}
	number, percent := strings.CutSuffix(rest, "*")
	s.percent = percent || rest == ""
	if number != "" {
		var err error
		s.number, err = strconv.Atoi(number)
		ok = ok && err == nil
	}
	return s, ok
}

// appendSections appends the values of all parameters that field has in a form of RFC 2231:
// decoded, in folded case, and each with a line end.
func appendSections(dst, field []byte) []byte {
	s := scanner{b: unfold(nil, field)}
	var list []section
	for _, p := range s.params() {
		if x, ok := sectionOf(p); ok {
			list = append(list, x)
		}
	}
	// RFC 2231 §3 allows any order.
	slices.SortStableFunc(list, func(a, b section) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.number, b.number)) })
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].name == list[0].name && list[n].number == list[n-1].number+1 {
			n++
		}
		dst = append(foldText(dst, joinSections(list[:n])), '\n')
		list = list[n:]
	}
	return dst
}

// joinSections returns the value of a parameter as UTF-8. The octets of all sections are joined
// before they are decoded, because a character may be divided between two sections.
func joinSections(list []section) string {
	var octets []byte
	label, percent := "", false
	for i, s := range list {
		if !s.percent {
			octets = append(octets, s.value...)
			continue
		}
		percent = true
		if i == 0 { // charset'language'text
			if parts := strings.SplitN(s.value, "'", 3); len(parts) == 3 {
				label, s.value = parts[0], parts[2]
			}
		}
		octets = appendUnescaped(octets, s.value, '%')
	}
	if !percent {
		return DecodeHeader(string(octets)) // some programs divide an encoded word
	}
	return charsetNamed(label).text(octets)
}

// appendUnescaped appends s, and decodes octets written as the mark and two hexadecimal digits.
func appendUnescaped(dst []byte, s string, mark byte) []byte {
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c == mark && i+2 < len(s) && isHex(s[i+1]) && isHex(s[i+2]) {
			c = unhex(s[i+1])<<4 | unhex(s[i+2])
			i += 2
		}
		dst = append(dst, c)
	}
	return dst
}
