package feedcodec

import (
	"errors"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// ErrEncoding reports bytes that this version does not understand.
var ErrEncoding = errors.New("bytes that this version does not understand")

// DecodeUIDs decodes a set of UIDs that uidset.AppendEncoded has encoded. If b is invalid, or has
// more bytes after the set, the error is ErrEncoding.
func DecodeUIDs(b []byte) (imap.UIDSet, error) {
	set, rest, ok := uidset.Decode(b)
	if !ok || len(rest) > 0 {
		return nil, ErrEncoding
	}
	return set, nil
}

// uids reads a set of UIDs; an empty set is nil.
func (d *decoder) uids() imap.UIDSet {
	set, rest, ok := uidset.Decode(d.b)
	d.b, d.failed = rest, d.failed || !ok
	return set
}
