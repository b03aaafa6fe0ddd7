package sieve

import (
	"bytes"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/message"
)

// A header has the fields of a mail or a MIME part, by their names in lower case.
type header map[string][]*field

// A field is decoded at most once in a run, however many tests read it.
type field struct {
	name      string // in lower case
	raw       string // unfolded
	decoded   []value
	addresses [addressParts][]value
	parsed    [addressParts]bool
}

// fieldMemory is the size of a field without its texts.
const fieldMemory = 256

func (r *run) parseHeader(text []byte) header {
	h := header{}
	r.willRead(int64(len(text)))
	r.allocate(len(text))
	// A tab that begins a folded line counts as a space, as in Pigeonhole, so that a phrase is
	// found wherever the sender has folded it.
	text = bytes.ReplaceAll(text, []byte("\n\t"), []byte("\n "))
	for name, raw := range message.Fields(text) {
		if !r.allocate(fieldMemory) {
			break
		}
		f := &field{name: lower(name), raw: raw}
		h[f.name] = append(h[f.name], f)
	}
	return h
}

// mailHeader returns the header of the mail itself.
func (r *run) mailHeader() header {
	if r.header == nil {
		r.header = r.parseHeader(r.mail.Header)
	}
	return r.header
}

// decodedValue returns the one value of a field, in UTF-8 (RFC 5228 §2.7.2).
func (r *run) decodedValue(f *field) []value {
	if f.decoded == nil {
		r.spend(len(f.raw))
		f.decoded = []value{r.newValue(strings.Trim(message.DecodeHeader(f.raw), " \t"))}
	}
	return f.decoded
}

// A selector chooses the fields that a test reads.
type selector struct {
	names []template
	index int64 // of the only field to read, from 1; 0 for all (RFC 5260 §6)
	last  bool  // index counts from the end
}

// selector takes the tags of a selector.
func (a *arguments) selector() selector {
	index := a.oneOf("index")
	s := selector{index: index.number, last: a.has("last")}
	if index.tag != "" && s.index == 0 {
		a.c.fail(":index counts from 1")
	}
	if index.tag == "" && s.last {
		a.c.fail(":last needs :index")
	}
	return s
}

// fieldNames takes a list of names, and puts the constant ones in lower case.
func (a *arguments) fieldNames(kind argumentKind) []template {
	names := a.c.templates(a.positional(kind, "header names").strings)
	for i := range names {
		names[i].written = lower(names[i].written)
	}
	return names
}

// named returns the fields with a name from fieldNames. Do not change the slice.
func (r *run) named(h header, name template) []*field {
	text := r.expand(name)
	if !name.isConstant() {
		text = lower(text)
	}
	r.spend(2 + len(h[text]))
	return h[text]
}

// fields returns the chosen fields. Do not change the slice.
func (s selector) fields(r *run, h header) []*field {
	var fields []*field
	for _, name := range s.names {
		fields = concat(r, fields, r.named(h, name))
	}
	switch count := int64(len(fields)); {
	case s.index == 0:
		return fields
	case s.index > count:
		return nil
	case s.last:
		return fields[count-s.index:][:1]
	default:
		return fields[s.index-1:][:1]
	}
}

// values returns the values that read finds in the chosen fields. Do not change the slice.
func (s selector) values(r *run, h header, read func(*run, *field) []value) []value {
	var values []value
	for _, f := range s.fields(r, h) {
		values = concat(r, values, read(r, f))
	}
	return values
}

// concat appends more to list. It copies nothing for the usual single list, and never writes to
// the array of more.
func concat[T any](r *run, list, more []T) []T {
	const maxElements = 1 << 18
	if len(list) == 0 {
		return slices.Clip(more)
	}
	if len(list)+len(more) > maxElements {
		r.fail("the test has more than %d values", maxElements)
	}
	if !r.spend(2 * len(more)) {
		return nil
	}
	return append(list, more...)
}

// header compiles the test of RFC 5228 §5.7.
func (c *compiler) header(a *arguments) test {
	m := a.matcher()
	s := a.selector()
	scope := a.scope()
	read := a.mimeOption(scope)
	s.names = a.fieldNames(listArgument)
	a.keys(m)
	return scope.test(func(r *run, h header) bool {
		return m.test(r, s.values(r, h, read))
	})
}

// exists compiles the test of RFC 5228 §5.5.
func (c *compiler) exists(a *arguments) test {
	scope := a.scope()
	names := a.fieldNames(listArgument)
	return scope.test(func(r *run, h header) bool {
		for _, name := range names {
			if len(r.named(h, name)) == 0 {
				return false
			}
		}
		return true
	})
}

// size compiles the test of RFC 5228 §5.9.
func (c *compiler) size(a *arguments) test {
	direction := a.oneOf("over", "under").tag
	limit := a.positional(numberArgument, "limit").number
	if direction == "" {
		c.fail("size needs :over or :under")
	}
	if direction == "over" {
		return func(r *run) bool { return r.mail.Size > limit }
	}
	return func(r *run) bool { return r.mail.Size < limit }
}
