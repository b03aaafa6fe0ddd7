package imapwire

import "strings"

// take reads octets as long as ok accepts them. The result points into the line.
func (d *Decoder) take(ok func(byte) bool) []byte {
	start := d.pos
	for d.pos < len(d.seg) && ok(d.seg[d.pos]) {
		d.pos++
	}
	return d.seg[start:d.pos]
}

// peek returns the next octet of the line, or 0 at its end.
func (d *Decoder) peek() byte {
	if d.pos < len(d.seg) {
		return d.seg[d.pos]
	}
	return 0
}

// accept reads c if it is the next octet.
func (d *Decoder) accept(c byte) bool {
	if d.pos < len(d.seg) && d.seg[d.pos] == c {
		d.pos++
		return true
	}
	return false
}

// expect reads c, which must be the next octet.
func (d *Decoder) expect(c byte) {
	if !d.accept(c) {
		d.syntax("expected " + string(rune(c)))
	}
}

// more reads the spaces before an argument and reports whether an argument follows. Some clients
// send several spaces, or none after a string, a list or a literal.
func (d *Decoder) more() bool {
	apart := d.pos == 0 || strings.IndexByte(`"()`, d.seg[d.pos-1]) >= 0
	for d.accept(' ') {
		apart = true
	}
	follows := apart && d.pos < len(d.seg) && d.seg[d.pos] != ')'
	return follows && d.countArgument()
}

// sp reads the separator of two arguments: one space (RFC 9051 §9), several spaces, or none after a
// string, a list or a literal (see the method more).
func (d *Decoder) sp() {
	if !d.more() {
		d.syntax("expected a space and an argument")
	}
}

// atom reads an atom.
func (d *Decoder) atom() string {
	b := d.take(isAtomChar)
	if len(b) == 0 {
		d.syntax("expected an atom")
	}
	d.countString(len(b))
	return string(b)
}

// keyword reads an atom and returns it in upper case.
func (d *Decoder) keyword() string { return strings.ToUpper(d.atom()) }

// word reads the next atom if it is equal to name in any letter case, and reports whether it was.
func (d *Decoder) word(name string) bool {
	end := d.pos + len(name)
	if len(d.seg) < end || end < len(d.seg) && isAtomChar(d.seg[end]) ||
		!strings.EqualFold(string(d.seg[d.pos:end]), name) {
		return false
	}
	d.pos = end
	return true
}

// astring reads an astring: an atom, which may contain "]", a quoted string or a literal. Some
// clients leave out the quotes around "%", "*" and "\". An atom may contain these characters too,
// because they do not end an argument.
func (d *Decoder) astring() string {
	if c := d.peek(); c == '"' || c == '{' {
		return d.string()
	}
	b := d.take(isBareChar)
	if len(b) == 0 {
		d.syntax("expected an astring")
	}
	d.countString(len(b))
	return string(b)
}

// spAString reads a space and an astring.
func (d *Decoder) spAString() string {
	d.sp()
	return d.astring()
}

// string reads a quoted string or a literal. A literal may contain any octet except NUL. A quoted
// string may contain neither NUL nor a line end. The caller decides about octets above 127: clients
// send UTF-8 in quotes even if they have not enabled it.
func (d *Decoder) string() string {
	switch d.peek() {
	case '"':
		return d.quoted()
	case '{':
		return d.bufferedLiteral()
	}
	d.syntax("expected a string")
	return ""
}

// nstring reads a string or NIL; for NIL, ok is false.
func (d *Decoder) nstring() (s string, ok bool) {
	if c := d.peek(); c == '"' || c == '{' {
		return d.string(), true
	}
	if !d.word("NIL") {
		d.syntax("expected a string or NIL")
	}
	return "", false
}

// quoted reads a quoted string, from its first quote.
func (d *Decoder) quoted() string {
	d.pos++
	start, escaped := d.pos, false
	for ; d.pos < len(d.seg); d.pos++ {
		switch c := d.seg[d.pos]; {
		case c == '"':
			s := string(d.seg[start:d.pos])
			d.pos++
			d.countString(len(s))
			if escaped {
				return unescaper.Replace(s)
			}
			return s
		case c == '\\':
			d.pos++
			if next := d.peek(); next != '"' && next != '\\' {
				d.syntax("bad escape in a quoted string")
				return ""
			}
			escaped = true
		case c == 0 || c == '\r':
			d.syntax("control character in a quoted string")
			return ""
		}
	}
	d.syntax("quoted string has no closing quote")
	return ""
}

// unescaper removes the backslashes of a quoted string.
var unescaper = strings.NewReplacer(`\\`, `\`, `\"`, `"`)

// needRoom is called before an item is added to a list that has n items. It fails if the list is full.
func (d *Decoder) needRoom(n, limit int, items string) {
	if n == limit {
		d.syntax("too many " + items)
	}
}

// list reads "(" item *(SP item) ")", or "()" if empty is allowed.
func (d *Decoder) list(empty bool, item func()) {
	d.expect('(')
	for d.more() {
		item()
		empty = true
	}
	d.expect(')')
	if !empty {
		d.syntax("the list is empty")
	}
}

// items reads item *(SP item).
func (d *Decoder) items(item func()) {
	item()
	for d.more() {
		item()
	}
}

// itemOrList reads one item, or a list of items.
func (d *Decoder) itemOrList(item func()) {
	if d.peek() == '(' {
		d.list(false, item)
	} else {
		item()
	}
}
