package message

import (
	"github.com/starling-mail/starling/internal/base/defaults"
)

// Limits bound the memory that a Parser uses for one mail. A mail that exceeds them causes no
// error: further parts are not separated, but belong to the body of the innermost open part, and
// header text is cut or treated as missing. Zero or a negative number means the default.
type Limits struct {
	Depth  int // levels of nested parts, of which the mail itself is the first; default 100, at most 1000
	Parts  int // number of parts; default 10,000
	Field  int // octets kept of one header field; default 256 KiB
	Header int // octets kept of one header; default 512 KiB
	Total  int // octets of header text and envelopes kept of all parts together; default 4 MiB
}

// maxDepth is the greatest depth of any structure, whether parsed from a mail or decoded from its
// stored form.
const maxDepth = 1000

func (l Limits) withDefaults() Limits {
	or := func(v, def int) int {
		if v <= 0 {
			return def
		}
		return v
	}
	return Limits{
		Depth:  min(or(l.Depth, defaults.StoreMaxDepth), maxDepth),
		Parts:  or(l.Parts, defaults.StoreMaxParts),
		Field:  or(l.Field, 256<<10),
		Header: or(l.Header, 512<<10),
		Total:  or(l.Total, 4<<20),
	}
}
