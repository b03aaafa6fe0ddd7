package semantics

import (
	"bytes"
	"encoding/base64"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// filterDigestStart begins the result of FormatAnnotations if a script is active. Releases without
// Sieve keep the order of annotations, so their changes leave it in place.
const filterDigestStart = `[{"Name":"` + mailstore.FilterAnnotation + `","Value":"`

// FilterDigestEnd is the number of bytes that ParseFilterDigest needs. Base64 has four characters for
// three bytes.
const FilterDigestEnd = len(filterDigestStart) + (len(mailstore.FilterDigest{})+2)/3*4

func isFilterDigest(a mailbox.Annotation) bool { return a.Name == mailstore.FilterAnnotation }

// FindFilterDigest returns the digest among the annotations of an account, or zero.
func FindFilterDigest(list []mailbox.Annotation) (digest mailstore.FilterDigest) {
	if i := slices.IndexFunc(list, isFilterDigest); i >= 0 {
		copy(digest[:], list[i].Value)
	}
	return digest
}

// ParseFilterDigest is FindFilterDigest for the first FilterDigestEnd bytes of a result of
// FormatAnnotations. So a delivery never reads inactive scripts or other annotations.
func ParseFilterDigest(start []byte) (digest mailstore.FilterDigest) {
	encoded, isActive := bytes.CutPrefix(start[:min(len(start), FilterDigestEnd)], []byte(filterDigestStart))
	if !isActive {
		return digest
	}
	value, err := base64.StdEncoding.AppendDecode(nil, encoded)
	if err != nil {
		return mailstore.FilterDigest{1} // it identifies no scripts, so the caller reads all annotations
	}
	copy(digest[:], value)
	return digest
}
