package imapwire

import (
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// An IDField is one pair of the ID command (RFC 2971 §3.1).
type IDField struct {
	Name  string
	Value string
	Nil   bool // the value is NIL
}

// Limits of RFC 2971 §3.3.
const (
	maxIDFields = 30
	maxIDName   = 30
	maxIDValue  = 1024
)

// ID reads the arguments of ID; NIL gives no fields. The fields are only logged, so every readable
// form is accepted: atoms instead of strings, a missing value, no argument. Fields over the limits
// are ignored.
func (d *Decoder) ID() ([]IDField, error) {
	var fields []IDField
	switch {
	case !d.more():
	case d.peek() != '(':
		d.astring()
	default:
		d.list(true, func() {
			f := IDField{Name: d.astring(), Nil: true}
			if d.more() {
				isString := d.peek() == '"' || d.peek() == '{'
				f.Value = d.astring()
				f.Nil = !isString && strings.EqualFold(f.Value, "NIL")
				if f.Nil {
					f.Value = ""
				}
			}
			if len(f.Name) <= maxIDName && len(f.Value) <= maxIDValue && len(fields) < maxIDFields {
				fields = append(fields, f)
			}
		})
	}
	return fields, d.End()
}

// maxCaps limits the capabilities of one ENABLE.
const maxCaps = 64

// Enable reads the arguments of ENABLE and returns the capabilities in upper case (RFC 9051
// §6.3.1).
func (d *Decoder) Enable() (caps []string, err error) {
	d.sp()
	d.items(func() {
		d.needRoom(len(caps), maxCaps, "capabilities")
		caps = append(caps, d.keyword())
	})
	return caps, d.End()
}

// Compress reads the argument of COMPRESS and returns the algorithm in upper case (RFC 4978 §3).
func (d *Decoder) Compress() (string, error) {
	d.sp()
	name := d.keyword()
	return name, d.End()
}

// maxLanguages limits the language ranges of one LANGUAGE.
const maxLanguages = 64

// Language reads the arguments of LANGUAGE: language ranges such as "de-CH", in the order in which
// the client prefers them (RFC 5255 §3.5). Without arguments the client asks for the list of
// languages.
func (d *Decoder) Language() (ranges []string, err error) {
	for d.more() {
		r := d.astring()
		if !languageRange().MatchString(r) {
			d.syntax("not a language range")
		}
		d.needRoom(len(ranges), maxLanguages, "languages")
		ranges = append(ranges, r)
	}
	return ranges, d.End()
}

// languageRange is the form of a language range: subtags of up to eight letters and digits, or "*",
// with "-" between them (RFC 4647 §2).
var languageRange = lazy.Regexp(`^(\*|[A-Za-z]{1,8})(-(\*|[A-Za-z0-9]{1,8}))*$`)

// Languages appends a whole LANGUAGE response (RFC 5255 §3.3): the language in use, or the list of
// all languages.
func (e *Encoder) Languages(tags ...string) {
	e.Raw("* LANGUAGE ")
	writeList(e, tags, e.AString)
	e.CRLF()
}
