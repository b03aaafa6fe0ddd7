package imapwire

import (
	"bufio"
	"bytes"
)

// A Value is a part of the arguments of a command that is passed on to another server without being
// understood.
type Value struct {
	Form Form
	Text string // for strings: the octets that the string stands for
}

// A Form says how a Value is written.
type Form uint8

const (
	Word          Form = iota // an atom or number: printable ASCII without spaces, parentheses, quotes and "{"
	Punctuation               // spaces and parentheses
	Quoted                    // a quoted string; it may contain any octet but NUL, CR and LF
	LiteralString             // a literal, which may contain any octet but NUL
	Literal8                  // a literal8, which may contain any octet
	Name                      // a mailbox name, in UTF-8; the Decoder returns none, because it does not know the command
)

// Words returns the arguments that consist of these words.
func Words(words ...string) []Value {
	var list []Value
	for i, word := range words {
		if i > 0 {
			list = append(list, Value{Punctuation, " "})
		}
		list = append(list, Value{Word, word})
	}
	return list
}

// maxValues limits the values of one command.
const maxValues = 10_000

// Arguments reads all arguments of a command, up to its end. They can be written again as they are:
// no Value can end the line or begin a literal, except those that are strings.
func (d *Decoder) Arguments() ([]Value, error) {
	if !d.more() {
		return nil, d.End()
	}
	var list []Value
	for v := d.value(); v != (Value{Form: Punctuation}); v = d.value() {
		d.needRoom(len(list), maxValues, "arguments")
		list = append(list, v)
	}
	return list, d.End()
}

// value reads one Value. At the end of the command it returns an empty one. Spaces at the end are
// left out, and several spaces become one.
func (d *Decoder) value() Value {
	switch c := d.peek(); {
	case c == ' ':
		for d.accept(' ') {
		}
		if d.pos == len(d.seg) {
			return Value{Form: Punctuation}
		}
		return Value{Punctuation, " "}
	case c == '(' || c == ')':
		d.pos++
		return Value{Punctuation, string(rune(c))}
	case c == '"':
		return Value{Quoted, d.quoted()}
	case c == '{':
		return Value{LiteralString, d.bufferedLiteral()}
	case c == '~' && d.pos+1 < len(d.seg) && d.seg[d.pos+1] == '{':
		return Value{Literal8, string(d.literalOctets())}
	case d.pos == len(d.seg):
		return Value{Form: Punctuation}
	}
	word := d.take(isBareChar)
	if len(word) == 0 {
		d.syntax("control character or text without quotes in an argument")
	}
	return Value{Word, string(word)}
}

// Reread returns a Decoder that reads a command with the given arguments. Its next method call must
// be one that reads arguments, such as List.
func Reread(list []Value, limits Limits, inUTF8 bool) (*Decoder, error) {
	e := Encoder{Buf: []byte("a X ")}
	for _, v := range list {
		switch v.Form {
		case Word, Punctuation:
			e.Raw(v.Text)
		default: // without waiting for a continuation request
			e.LiteralHeader(int64(len(v.Text)), v.Form == Literal8)
			e.Buf = append(e.Buf[:len(e.Buf)-len("}\r\n")], "+}\r\n"...)
			e.Raw(v.Text)
		}
	}
	e.CRLF()
	limits.Line, limits.Command = len(e.Buf), len(e.Buf) // the arguments have passed the limits before
	d := &Decoder{Limits: limits, UTF8: inUTF8}
	d.Reset(bufio.NewReader(bytes.NewReader(e.Buf)))
	_, err := d.Command()
	return d, err
}
