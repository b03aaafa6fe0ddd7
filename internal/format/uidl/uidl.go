// Package uidl writes the unique IDs by which POP3 clients recognize messages (RFC 1939 §7), in the
// formats of Dovecot's setting pop3_uidl_format.
package uidl

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

const maxLength = 70 // RFC 1939 §7

// A Format says how an ID is made from the UID and the UIDVALIDITY of a message.
type Format []element

// An element is literal text or a number.
type element struct {
	text     string
	validity bool // the number is the UIDVALIDITY, not the UID
	hex      bool
}

func (e element) isUID() bool {
	return e.text == "" && !e.validity
}

var variables = map[string]element{
	"%u":    {},
	"%v":    {validity: true},
	"%08Xu": {hex: true},
	"%08Xv": {validity: true, hex: true},
	"%%":    {text: "%"},
}

// Parse reads a format: literal text with %u, %v, %08Xu and %08Xv. Each message of a mailbox gets
// a valid ID of its own.
func Parse(text string) (Format, error) {
	if strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return nil, errors.New("allowed: printable ASCII characters without spaces")
	}
	var f Format
	for text != "" {
		e, rest, ok := cutElement(text)
		if !ok {
			return nil, errors.New("allowed: text with the variables %u, %v, %08Xu and %08Xv")
		}
		f = append(f, e)
		text = rest
	}
	if !slices.ContainsFunc(f, element.isUID) {
		return nil, errors.New("it needs %u or %08Xu, or all messages would have the same UIDL")
	}
	if len(f.Append(nil, math.MaxUint32, math.MaxUint32)) > maxLength {
		return nil, fmt.Errorf("a UIDL could be longer than the %d characters that POP3 allows", maxLength)
	}
	return f, nil
}

func cutElement(text string) (e element, rest string, ok bool) {
	literal, _, _ := strings.Cut(text, "%")
	if literal != "" {
		return element{text: literal}, text[len(literal):], true
	}
	for name, variable := range variables {
		rest, found := strings.CutPrefix(text, name)
		if found {
			return variable, rest, true
		}
	}
	return element{}, "", false
}

// Append appends the ID of a message to dst. Hexadecimal digits are in lower case, as in Dovecot.
func (f Format) Append(dst []byte, uid, validity uint32) []byte {
	for _, e := range f {
		number := uid
		if e.validity {
			number = validity
		}
		switch {
		case e.text != "":
			dst = append(dst, e.text...)
		case e.hex:
			var octets [4]byte
			binary.BigEndian.PutUint32(octets[:], number)
			dst = hex.AppendEncode(dst, octets[:])
		default:
			dst = strconv.AppendUint(dst, uint64(number), 10)
		}
	}
	return dst
}
